"""Tests of managers/state/reducers."""
