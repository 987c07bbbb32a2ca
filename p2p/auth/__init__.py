"""Authentication and authorization: node keys, request signatures, tokens, browser sessions and principals.

This package opens no sockets and never imports p2p/transport.

Open first: request_signatures.py.
"""
