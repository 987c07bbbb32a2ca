"""The adapter for the web game."""
