"""Tests of p2p/rental/providers."""
