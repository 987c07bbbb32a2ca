"""Kernels of the players that score positions with heuristic features.

They import the rules' kernels and each other only; the cache of compiled code is keyed by the two folders.
Open first: lookahead.py.
"""
