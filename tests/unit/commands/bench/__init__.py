"""Tests of ringrift_core/commands/bench."""
