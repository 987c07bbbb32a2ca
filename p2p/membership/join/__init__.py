"""How a node founds a cluster or joins one: bootstrap with its peers, signed join requests, and tokens for guests.

Open first: bootstrap.py.
"""
