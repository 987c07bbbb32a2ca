"""Tests of whole nodes on virtual time (CONTRIBUTING.md)."""
