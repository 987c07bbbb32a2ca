"""Tests of ringrift_core/nn/autotune."""
