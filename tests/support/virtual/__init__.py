"""Whole nodes in this process, on virtual time (CONTRIBUTING.md). Open cluster.py first."""
