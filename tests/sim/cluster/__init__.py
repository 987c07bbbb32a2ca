"""The cluster simulator: the shipped deciders in virtual time, with models of nodes, nets, shards and GPUs.

Open first: simulator.py.
"""
