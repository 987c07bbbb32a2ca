"""Cluster membership: joining (join/), addresses, liveness, the voters, repair of a stopped node, and upgrades.

A node that is not in a cluster joins one or founds one with its peers; join/bootstrap_runner.py does the I/O.
Open first: join/bootstrap.py (the decision, without I/O), join/admission.py.
"""
