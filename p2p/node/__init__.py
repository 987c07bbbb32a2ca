"""Builds and runs a node: managers, consensus, file exchange and HTTP server. Open first: orchestrator.py."""
