"""Measures how strong players are: matches, gauntlets, tournaments, Elo ratings and learning curves.

matches/ plays games in lockstep from the books of openings.py, and records them so that each can be replayed. gate/
decides from matches whether a candidate may be promoted, and ratings/ fits Elo ratings to them.

A block is one opening played once in every seat rotation; it is the unit of the statistics. A chunk is a range of
blocks that is played and saved together.

Open first: matches/runner.py.
"""
