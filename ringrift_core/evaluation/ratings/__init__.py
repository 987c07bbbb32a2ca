"""Elo ratings, fitted to all stored matches of a configuration, and the leaderboards and learning curves they give.

Open first: joint_fit.py.
"""
