"""The server for moves."""
