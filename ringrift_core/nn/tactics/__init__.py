"""Tactical inputs of nets from version 2 on: what a few 3x3 convolutions cannot work out for themselves.

They are hints about the present board, not rules: docs/formats/exported-net.md defines them. A change makes every
stored net play differently, so it needs a new net version. Open first: kernels/cell_flags.py.
"""
