"""Allocates this node's GPUs to its jobs by memory and load, and reports their use. Open first: allocator.py."""
