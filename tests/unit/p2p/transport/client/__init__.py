"""Tests of p2p/transport/client."""
