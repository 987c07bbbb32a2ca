"""Tree search: the `Evaluator` interface, and PUCT and Gumbel search for 2 to 4 players (max-n: a value per agent).

The trees are flat arrays, processed in `kernels/`. Nothing here imports a net or a heuristic. Open first: gumbel.py.
"""
