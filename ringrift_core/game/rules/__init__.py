"""The rules as kernels: plain scalar functions over flat integer arrays, compiled by numba or run uncompiled.

One file per subject: stacks, placement, movement (moves and captures), lines, territory, recovery, victory;
phase_transitions.py and decisions.py combine them. array_layout.py defines the arrays; Python calls
single_game.py, batch_ops.py and playout.py.
Numbers such as R070 name rules of the specification.
No kernel allocates, raises or touches a Python object; jit.py, jit_cache.py and numba_linking.py compile them.
A change to any file here makes `ringrift warmup` compile again. Open first: decisions.py.
"""
