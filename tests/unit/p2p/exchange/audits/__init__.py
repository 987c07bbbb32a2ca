"""Tests of p2p/exchange/audits."""
