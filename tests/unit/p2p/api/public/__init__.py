"""Tests of p2p/api/public."""
