"""Replication to nodes that do not vote: they long-poll a voter for log records and snapshots, and keep a copy on
disk.

Open first: replica.py.
"""
