"""Runs the services of a node: the Supervisor, periodic loops, time limits and circuit breakers.

Also holds the layout of the node's data folder and the local state that survives restarts. Nothing here decides about
jobs, nets or peers. Open first: supervisor.py, every.py.
"""

from managers.runtime.every import every

__all__ = ["every"]  # the function, which hides the module of that name
