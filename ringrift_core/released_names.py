"""Keeps the module paths, names and attributes of all releases working. They are never removed, so none warns.

    from managers.event_journal import EventJournal    # is managers.events.event_journal

released_names.txt is the one table of them; our own code uses none. When a released name moves, change its line there.
"""

import re
import sys
from collections.abc import Sequence
from functools import partial
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from operator import attrgetter
from pathlib import Path
from types import ModuleType

# Every process imports this file, so a module's lines are parsed only when they are needed.
ENTRIES: dict[str, str] = dict(
    re.findall(r"(?m)^([\w.]+)(.*(?:\n .*)*)", Path(__file__).with_suffix(".txt").read_text("ascii"))
)


def parse_entry(module: str) -> tuple[str, dict[str, tuple[str, str]]]:
    """Where a released module is now ("" if it has not moved), and the module and name of each changed name."""
    moved_to, *lines = map(str.strip, ENTRIES[module].split("\n"))
    targets = {old: new.rpartition(":") for old, new in map(str.split, lines) if "." not in old}
    return moved_to, {old: (home or moved_to or module, name) for old, (home, _, name) in targets.items()}


def parse_attributes(module: str) -> list[tuple[str, str, str]]:
    """The class, the released name and the present name of each renamed attribute in a module."""
    return re.findall(r"\n +(\w+)\.(\w+) (\S+)", ENTRIES[module])


def resolve_name(module: str, name: str) -> object:
    """Look up a released name at its present location. Serves as the `__getattr__` of each module in the table."""
    moved_to, names = parse_entry(module)
    if name in names:
        home, new_name = names[name]
        return getattr(import_module(home), new_name)
    if moved_to and name == "__all__":
        return [*names, *(other for other in vars(import_module(moved_to)) if not other.startswith("_"))]
    if moved_to and name != "__path__":
        return getattr(import_module(moved_to), name)
    raise AttributeError(f"module {module!r} has no attribute {name!r}")


class RenamedAttribute:
    """Reads a field, property or method under its released name."""

    def __init__(self, present_name: str) -> None:
        self._read = attrgetter(present_name)

    def __get__(self, instance: object, owner: type) -> object:
        return self._read(owner if instance is None else instance)


class ExistingModuleLoader(SourceFileLoader):
    """Loads a module that is still in its place, and adds its former names."""

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Create the empty module, with a `__getattr__` that resolves its former names."""
        module = ModuleType(spec.name)
        vars(module)["__getattr__"] = partial(resolve_name, spec.name)
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Run the module, then add the former attributes of its classes."""
        super().exec_module(module)
        for class_name, released_name, present_name in parse_attributes(module.__name__):
            setattr(vars(module)[class_name], released_name, RenamedAttribute(present_name))


class ReleasedNames(MetaPathFinder, Loader):
    """Finds the modules of the table below `packages`, and stands in for those that are gone."""

    def __init__(self) -> None:
        self.packages: set[str] = set()

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, _target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """The spec of a module in the table; None for all others."""
        if fullname not in ENTRIES or fullname.partition(".")[0] not in self.packages:
            return None
        spec = PathFinder.find_spec(fullname, path)
        if spec is None or spec.origin is None:  # git leaves the folder of a moved package if it holds bytecode
            return ModuleSpec(fullname, self, is_package=any(name.startswith(f"{fullname}.") for name in ENTRIES))
        if isinstance(spec.loader, SourceFileLoader):
            spec.loader = ExistingModuleLoader(fullname, spec.origin)
        return spec

    def exec_module(self, module: ModuleType) -> None:
        """Make the stand-in for a moved or removed module forward attribute lookups to their present locations."""
        name = module.__name__
        vars(module)["__getattr__"] = partial(resolve_name, name)
        if parse_entry(name)[0]:
            vars(module)["__dir__"] = partial(resolve_name, name, "__all__")


FINDER = ReleasedNames()


def install_released_names(*packages: str) -> None:
    """Enable the released names of these top-level packages.

    Each package opts in, so another program's package with the same name, such as `config`, is not affected.
    """
    FINDER.packages.update(packages)
    if FINDER not in sys.meta_path:
        sys.meta_path.insert(0, FINDER)
