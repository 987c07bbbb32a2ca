"""Tests of p2p/cli/views."""
