"""Tests of p2p/consensus/raft."""
