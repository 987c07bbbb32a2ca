"""Tests of p2p/exchange/transfer."""
