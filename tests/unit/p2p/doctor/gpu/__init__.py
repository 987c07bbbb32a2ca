"""Tests of p2p/doctor/gpu."""
