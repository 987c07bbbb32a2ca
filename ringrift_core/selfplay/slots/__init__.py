"""The slots in which selfplay games run, on CPU threads or on a GPU (docs/design/selfplay.md).

A slot holds one game, its record and its search. kernels/ plays it up to the next position that needs an evaluation.
A runner calls that kernel and the evaluators. No code here runs once per game or per decision, except for the one game
that a spectator watches.

Open first: kernels/game_loop.py.
"""
