"""Kernels of the search: the trees and graphs of many games, in flat arrays. The parent package defines the terms.

* Version 1: tree_*.py and gumbel_selection.py. Open first: tree_arrays.py, then tree_simulations.py.
* Version 2: graph_*.py and puct_formulas.py. Open first: graph_arrays.py, then graph_simulations.py.
* The turn solver: turn_solver.py, which builds on solver_*.py and bitboard.py.

They import the rules' kernels and each other only; the cache of compiled code is keyed by the two folders.
"""
