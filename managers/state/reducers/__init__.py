"""Applies commands to the whole state, with effects across subjects; pure and total. Open first: apply_command.py."""
