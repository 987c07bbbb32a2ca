"""Starts the Python processes of tests as forks of one that has imported everything. Open first: plugin.py."""
