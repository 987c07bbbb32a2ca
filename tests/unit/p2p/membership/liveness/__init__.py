"""Tests of p2p/membership/liveness."""
