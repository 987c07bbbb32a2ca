"""Tests of p2p/file_services."""
