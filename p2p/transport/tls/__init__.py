"""TLS for nodes: server and client contexts, certificate files that are reloaded on change, and pinned node keys.

Open first: contexts.py.
"""
