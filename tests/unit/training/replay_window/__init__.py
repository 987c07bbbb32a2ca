"""Tests of ringrift_core/training/replay_window."""
