"""Tests of p2p/membership/addresses."""
