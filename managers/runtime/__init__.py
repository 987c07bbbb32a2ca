"""Runs the services of a node: the Supervisor, periodic loops, time limits and circuit breakers.

Also holds conditions, duties and health, the node's clock and its live settings. Nothing here decides about jobs, nets
or peers. Open first: supervisor.py, every.py.
"""

from managers.runtime.every import every

__all__ = ["every"]  # exports the function `every`, which shadows the module of the same name
