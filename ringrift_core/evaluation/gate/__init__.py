"""The promotion gate: gauntlets, their thresholds and sequential test, chunks that other nodes play, and the
regression gate for CI.

Open first: gauntlet.py.
"""
