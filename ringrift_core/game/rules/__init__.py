"""The rules as kernels: plain scalar functions over flat integer arrays, compiled by numba or run as they are.

One file per noun: stacks, placement, movement (moves and captures), lines, territory, recovery, outcome; turn.py and
phases.py put them together. array_layout.py says where everything is in the arrays; entry_points.py, batch_ops.py and playout.py
are what Python calls. Nothing here allocates, raises or touches a Python object, except for those who call from Python.
A change of any file here makes `ringrift warmup` compile again. Open first: phases.py.
"""
