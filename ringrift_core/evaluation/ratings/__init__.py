"""Elo ratings, leaderboards and learning curves.

There are two kinds of rating. performance.py rates one net against opponents of known Elo, such as the ladder.
joint_fit.py rates all agents of a set of matches together: outcomes.py counts their games, plackett_luce.py fits the
model, and goodness_of_fit.py checks it.

Open first: joint_fit.py.
"""
