"""Tests of managers/jobs/gpu."""
