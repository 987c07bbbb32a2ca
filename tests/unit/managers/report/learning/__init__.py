"""Tests of managers/report/learning."""
