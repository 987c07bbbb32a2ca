"""Elo ratings that are fitted to all stored matches of a configuration, and the leaderboards and learning curves made
from them.

Open first: elo.py.
"""
