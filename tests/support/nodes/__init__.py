"""Nodes and clusters to test against, from fakes behind real handlers to real processes on loopback.

Open first: process_cluster.py.
"""
