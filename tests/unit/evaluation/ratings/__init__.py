"""Tests of ringrift_core/evaluation/ratings."""
