"""Tests of ringrift_core/system."""
