"""Moves and analyses for other programs."""
