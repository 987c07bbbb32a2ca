"""Builds the data that tests need: cluster states, statuses, settings, positions, games and shards.

Open first: cluster_state.py.
"""
