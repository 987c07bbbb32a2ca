"""How a node joins a cluster, and how the leader knows that it is online.

A node that is not in a cluster joins one or founds one with its peers. join/bootstrap.py decides, without I/O;
join/service.py listens and asks. Open first: join/bootstrap.py, join/admission.py.
"""
