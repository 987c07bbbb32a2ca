"""Tests of ringrift_core/nn/formats."""
