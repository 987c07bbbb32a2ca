"""Tests of ringrift_core/commands/verify."""
