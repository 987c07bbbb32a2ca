"""Tests of ringrift_core/config/compat."""
