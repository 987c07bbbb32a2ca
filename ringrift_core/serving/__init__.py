"""Moves and analyses for other programs: what `POST /move`, `/analysis` and `/position` compute.

`python -m ringrift_core.serving` is the child process that handles them, many at a time, for `ringrift serve` and for
nodes. It is stateless: each request contains the whole game. Open first: schemas.py, then __main__.py.
"""
