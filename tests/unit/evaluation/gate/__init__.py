"""Tests of ringrift_core/evaluation/gate."""
