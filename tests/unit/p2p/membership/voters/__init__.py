"""Tests of p2p/membership/voters."""
