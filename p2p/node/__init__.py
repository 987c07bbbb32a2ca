"""Builds a node from the managers, the consensus, the file exchange and the HTTP server, and runs it.

Open first: orchestrator.py.
"""
