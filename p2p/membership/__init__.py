"""Cluster membership: joining (join/), addresses, liveness, the voters, repair of a stopped node, and upgrades.

A node that is not in a cluster joins one or founds one with its peers. join/found_or_join_decision.py decides, without I/O;
join/bootstrap_runner.py serves and sends the requests. Open first: join/found_or_join_decision.py, join/admission.py.
"""
