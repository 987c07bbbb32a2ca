"""Moves bytes between nodes and to users: HTTP client and server, TLS, TCP sockets and relays.

Routes belong in p2p/api/. Open first: client/signed_calls.py.
"""
