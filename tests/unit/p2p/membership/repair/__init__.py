"""Tests of p2p/membership/repair."""
