"""Tests of p2p/transport."""
