"""Allocates this node's GPUs to its jobs by their memory and load, and reports how the jobs use them.

Open first: allocator.py.
"""
