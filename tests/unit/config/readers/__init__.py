"""Tests of ringrift_core/config/readers."""
