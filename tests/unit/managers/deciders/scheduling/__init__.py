"""Tests of managers/deciders/scheduling."""
