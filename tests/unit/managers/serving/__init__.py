"""Tests of managers/serving."""
