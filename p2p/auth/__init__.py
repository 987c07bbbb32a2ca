"""Authentication and authorization: node keys, request signatures, tokens, browser sessions, principals and their
rights. Opens no sockets and never imports p2p/transport.

Open first: request_signatures.py.
"""
