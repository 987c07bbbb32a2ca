"""Applies commands to the whole replicated state, with the effects that cross subjects; pure and total.

Open first: apply_command.py.
"""
