"""Tests of ringrift_core/evaluation/matches."""
