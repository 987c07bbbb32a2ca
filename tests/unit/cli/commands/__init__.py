"""Tests of p2p/cli/commands."""
