"""Renders statuses and responses for a terminal, as tables, lines or a live display; commands import these late.

Open first: status.py.
"""
