"""Tests of `p2p.cli.experiment`."""
