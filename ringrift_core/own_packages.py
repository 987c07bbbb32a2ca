"""Makes `import managers` find RingRift's package, even if PYTHONPATH has another of that name."""

import sys
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path

FOLDER = str(Path(__file__).parents[1])  # a checkout, or site-packages


class OwnPackageFinder(MetaPathFinder):
    """Looks for `managers` next to this package first."""

    def find_spec(self, fullname: str, *_: object) -> ModuleSpec | None:
        """The spec of that package; None for all other modules."""
        return PathFinder.find_spec(fullname, [FOLDER]) if fullname == "managers" else None


def install() -> None:
    """Put the finder before all others."""
    sys.meta_path.insert(0, OwnPackageFinder())
