"""Makes `import config` and `import managers` find RingRift's packages, even if PYTHONPATH has others so named."""

import sys
from importlib import import_module
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path

NAMES = frozenset({"config", "managers"})
FOLDER = str(Path(__file__).parents[1])  # a checkout, or site-packages


class OwnPackages(MetaPathFinder):
    """Looks for these packages next to this one first."""

    def __init__(self) -> None:
        self.names = set(NAMES)

    def find_spec(self, fullname: str, *_: object) -> ModuleSpec | None:
        """The spec of one of the packages; None for all other modules."""
        return PathFinder.find_spec(fullname, [FOLDER]) if fullname in self.names else None


FINDER = OwnPackages()


def install() -> None:
    """Put the finder before all others."""
    sys.meta_path.insert(0, FINDER)


def release_config_name() -> None:
    """Leave the name `config` to the running program, if it has a module of that name.

    All our `config.*` modules are loaded first: `from config.x import y` then finds them without their package.
    """
    spec = getattr(sys.modules.get("config"), "__spec__", None) or PathFinder.find_spec("config")
    package = Path(FOLDER, "config")
    if spec is None or spec.origin is None or Path(spec.origin).parent.resolve() == package.resolve():
        return
    theirs = sys.modules.pop("config", None)
    for path in sorted(package.glob("[!_]*.py")):
        import_module(f"config.{path.stem}")
    FINDER.names.discard("config")
    sys.modules.pop("config", None)
    if theirs is not None:
        sys.modules["config"] = theirs
