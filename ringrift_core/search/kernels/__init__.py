"""Kernels of the search: the trees of many games, in flat arrays.

They import the rules' kernels and each other only; the cache of compiled code is keyed by the two folders.
Open first: graph_arrays.py (version 2), turn_solver.py (its solver), tree_arrays.py (version 1).
"""
