"""The HTTP API of a node: the server, the table of routes, the guard that checks requests, and the handlers.

Handlers return data that managers have prepared, or pass commands on to them; they make no decisions of their own.
Open first: routes.py, server.py; node_facade.py is what handlers see of the node.
"""
