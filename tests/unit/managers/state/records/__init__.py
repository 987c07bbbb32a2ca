"""Tests of managers/state/records."""
