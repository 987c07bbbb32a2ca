"""Makes `import config` and `import managers` find RingRift's packages, even if PYTHONPATH has others so named."""

import sys
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path

NAMES = frozenset({"config", "managers"})
FOLDER = str(Path(__file__).parents[1])  # a checkout, or site-packages


class OwnPackages(MetaPathFinder):
    """Looks for these packages next to this one first."""

    def find_spec(self, fullname: str, *_: object) -> ModuleSpec | None:
        """The spec of one of the packages; None for all other modules."""
        return PathFinder.find_spec(fullname, [FOLDER]) if fullname in NAMES else None


def install() -> None:
    """Put the finder before all others."""
    sys.meta_path.insert(0, OwnPackages())
