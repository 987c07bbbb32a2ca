"""Starts jobs as forks of a process that has already imported PyTorch and loaded the kernels. Linux only.

client.py runs in the node, and __main__.py is the server. Open first: client.py.
"""
