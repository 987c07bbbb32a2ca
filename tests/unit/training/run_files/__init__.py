"""Tests of ringrift_core/training/run_files."""
