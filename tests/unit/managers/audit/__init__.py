"""Tests of managers/audit."""
