"""Runs in every Python that a test starts, because tests/conftest.py puts this folder on PYTHONPATH.

Python looks for garbage several times while it exits, which takes a fifth of the time of a short job or command.
"""

import atexit
import gc

atexit.register(gc.freeze)
