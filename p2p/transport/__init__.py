"""Moves bytes between nodes and to users: HTTP client and server, TLS, TCP sockets, DNS and relays. Contains no
routes: those are in p2p/api/.

Open first: client/signed_calls.py.
"""
