"""Tests of managers/deciders/audit."""
