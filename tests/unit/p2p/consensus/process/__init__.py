"""Tests of p2p/consensus/process."""
