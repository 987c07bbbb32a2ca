"""Tests of p2p/consensus/nonvoter."""
