"""Runs in every Python that a test starts, because tests/conftest.py puts this folder on PYTHONPATH.

Python looks for garbage many times while it imports a large package and several times while it exits. Each takes about
a fifth of the time of a short job or command.
"""

import atexit
import gc
import sys

LARGE_PACKAGES = frozenset({"torch", "sympy", "numba", "scipy"})


class ImportPromoter:
    """An import hook that finds nothing; it moves new objects to the oldest generation, where they stay collectable."""

    has_frozen_objects = False  # which the program has frozen itself, and which must stay so

    def find_spec(self, name, _path=None, _target=None):
        if name.partition(".")[0] in LARGE_PACKAGES and not self.has_frozen_objects:
            self.has_frozen_objects = gc.get_freeze_count() > 0
            if not self.has_frozen_objects:
                gc.freeze()
                gc.unfreeze()


sys.meta_path.insert(0, ImportPromoter())
atexit.register(gc.freeze)
