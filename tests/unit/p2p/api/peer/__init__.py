"""Tests of p2p/api/peer."""
