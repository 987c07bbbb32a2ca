"""What this node knows about the other members, and what it reports about itself.

Gossip and heartbeats feed the tables here: who is in contact, their machines and versions, and the progress of their
jobs. Rates, GPU efficiency and stalls are measured from them. The network code is in p2p. Open first: membership.py.
"""
