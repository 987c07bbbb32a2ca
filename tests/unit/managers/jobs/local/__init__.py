"""Tests of managers/jobs/local."""
