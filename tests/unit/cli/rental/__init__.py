"""Tests of p2p.cli.rental."""
