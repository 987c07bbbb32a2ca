"""Kernels that compute the tactical fields of a position, on every board.

They import the rules' kernels and each other only. Open first: fields.py, then observe.py.
"""
