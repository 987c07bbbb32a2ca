"""Measures how strong players are: matches, gauntlets, tournaments, Elo ratings and learning curves.

Games are played in lockstep and recorded so that each can be replayed. Open first: matches/runner.py.
"""
