"""Grants this node's GPUs to its jobs, one job for each, and reports their use. Open first: allocator.py."""
