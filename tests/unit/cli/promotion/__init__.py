"""Tests of `p2p.cli.promotion`."""
