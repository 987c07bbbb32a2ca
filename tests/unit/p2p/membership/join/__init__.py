"""Tests of p2p/membership/join."""
