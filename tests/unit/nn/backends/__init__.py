"""Tests of ringrift_core/nn/backends."""
