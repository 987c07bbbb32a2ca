"""Tests of managers/report/diagnostics."""
