"""Tests of p2p/serve, the move server."""
