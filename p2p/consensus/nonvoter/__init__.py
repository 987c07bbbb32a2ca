"""Replication to non-voters: they long-poll a voter for log records and snapshots, and keep a copy on disk.

Open first: polling_replica.py.
"""
