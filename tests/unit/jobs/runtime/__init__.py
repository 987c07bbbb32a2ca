"""Tests of ringrift_core/jobs/runtime."""
