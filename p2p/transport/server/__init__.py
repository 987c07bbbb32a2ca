"""What every HTTP server of a node shares: connection and rate limits, JSON bodies, error responses and origin checks.

Open first: connection_acceptor.py.
"""
