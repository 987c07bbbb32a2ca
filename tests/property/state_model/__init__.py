"""A slow and obvious model of the replicated state, and the invariants that hold after every command.

Open first: plain_cluster.py.
"""
