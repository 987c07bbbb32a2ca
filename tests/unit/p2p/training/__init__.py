"""Tests of p2p/training."""
