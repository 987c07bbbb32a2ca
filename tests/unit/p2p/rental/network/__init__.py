"""Tests of p2p.rental.network."""
