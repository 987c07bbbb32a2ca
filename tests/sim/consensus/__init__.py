"""Simulated disks and networks for the durable log and Raft, and their fault scenarios.

Open first: raft_cluster.py.
"""
