"""Keeps a node's disk from filling up: deletes old shards and nets, and merges small shards into large ones.

Open first: shard_retention.py.
"""
