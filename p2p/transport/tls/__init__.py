"""TLS for nodes: server and client contexts, certificate files that are reloaded when they change, and pinned node
keys.

Open first: contexts.py.
"""
