"""Tests of managers/machine."""
