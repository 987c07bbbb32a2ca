"""Tests of p2p/api/admin."""
