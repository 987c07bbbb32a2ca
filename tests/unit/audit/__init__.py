"""Tests of ringrift_core/audit."""
