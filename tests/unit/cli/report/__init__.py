"""Tests of p2p/cli/report."""
