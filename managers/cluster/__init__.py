"""What this node knows of the other nodes: their versions, machines, jobs, and last contact.

Open first: membership.py, heartbeats.py.
"""
