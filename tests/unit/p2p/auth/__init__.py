"""Tests of p2p/auth."""
