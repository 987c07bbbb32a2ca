"""Child processes that compute moves and play games for people, and the node's connection to them.

Open first: move_worker_pool.py.
"""
