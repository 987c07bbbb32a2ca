"""Kernels that compute the tactical fields of a position, on every board.

They import the rules' kernels and each other only. Open first: cell_flags.py, then features.py.
"""
