"""Tests of p2p/node/monitoring."""
