"""Limits that the deciders share with the advice, which commands build without loading the deciders."""

CANDIDATES_STUCK = 5  # this many failed candidates in a row make the next training run urgent
