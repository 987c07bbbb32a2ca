"""Tests of ringrift_core/training/loading."""
