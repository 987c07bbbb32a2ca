"""Tests of managers/deciders/learning."""
