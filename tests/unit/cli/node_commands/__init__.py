"""Tests of p2p/cli/node_commands."""
