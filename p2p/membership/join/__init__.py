"""How a node founds a cluster or is admitted to one: bootstrap with its peers, signed join requests, and join tokens
for guests.

Open first: found_or_join_decision.py.
"""
