"""Cluster membership: joining (join/), addresses, liveness, the voters, repair of a stopped node, and upgrades.

A node that is not in a cluster joins one or founds one with its peers. join/bootstrap.py decides, without I/O;
join/service.py serves and sends the requests. Open first: join/bootstrap.py, join/admission.py.
"""
