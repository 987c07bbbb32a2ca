"""Null controls: each statistic that decides something gets a worthless net, in real games, and must reject it."""
