"""The HTTP API of a node: the server, the route table, the auth middleware and the handlers.

Handlers are in public/, admin/ and peer/, by audience; schemas/ has the bodies. They return data that managers have
prepared, or pass commands on to them, and decide nothing. node_facade.py is their view of the node.
Open first: routes.py, server.py.
"""
