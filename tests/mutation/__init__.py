"""Mutation testing: which small bugs the tests would miss. Open first: plugin.py."""
