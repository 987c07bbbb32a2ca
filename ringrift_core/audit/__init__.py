"""Checks the work of untrusted machines: recomputes decisions of their gauntlets and selfplay shards, and tests the
differences.

Open first: shard_search.py.
"""
