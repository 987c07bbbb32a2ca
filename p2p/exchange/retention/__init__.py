"""Frees disk space: deletes old shards and nets, and merges small shards. Open first: shard_retention.py."""
