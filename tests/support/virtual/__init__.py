"""Whole nodes in this process, on virtual time (docs/design/virtual-cluster.md). Open cluster.py first."""
