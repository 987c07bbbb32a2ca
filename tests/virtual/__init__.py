"""Tests of whole nodes on virtual time (docs/design/virtual-cluster.md)."""
