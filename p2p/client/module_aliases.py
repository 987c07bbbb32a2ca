"""Makes the modules in documented.py importable, such as `app.training.rollback_manager`, as views of `p2p.client`.

The packages `app` and `scripts` of a checkout install this import hook. Real files would repeat the table, and a folder
`scripts/p2p` would shadow our package `p2p` in every script beside it.
"""

import sys
import warnings
from collections.abc import Iterable, Sequence
from functools import partial
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType

from p2p import client
from p2p.client.documented import CLASSES, DEPRECATED, EXPORTS, IMPORTS, MODULES, NameMapping


def _index_by_module(rows: Iterable[NameMapping]) -> dict[str, NameMapping]:
    """Return the rows that are files in `app/`, by dotted name."""
    files = (row for row in rows if row.documented_name.startswith("app/"))
    return {row.documented_name.removesuffix(".py").replace("/", "."): row for row in files}


MODULE_ROWS = _index_by_module((*MODULES, *DEPRECATED))
ALIASES = frozenset({*MODULE_ROWS, *(row.documented_name.rpartition(".")[0] for row in IMPORTS)} - {""})


class AliasImporter(MetaPathFinder, Loader):
    """Finds and loads the aliases below one top-level package."""

    def __init__(self, package: str) -> None:
        self._prefix = f"{package}."

    def find_spec(
        self, fullname: str, _path: Sequence[str] | None, _target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the spec of an alias or of a package above one. Returns None for all other modules."""
        if not fullname.startswith(self._prefix):
            return None
        is_package = any(alias.startswith(f"{fullname}.") for alias in ALIASES)
        return ModuleSpec(fullname, self, is_package=is_package) if is_package or fullname in ALIASES else None

    def exec_module(self, module: ModuleType) -> None:
        """Fill an alias module. Warns if it is deprecated, and raises ImportError if it has no equivalent."""
        name = module.__name__
        if row := MODULE_ROWS.get(name):
            if not row.available:
                raise ImportError(f"{name} has no equivalent in this version: {row.replacement}", name=name)
            if row in DEPRECATED:
                warnings.warn(f"{name} is deprecated; use {row.replacement}", DeprecationWarning, stacklevel=2)
        names = [entry.short_name for entry in IMPORTS if entry.documented_name == f"{name}.{entry.short_name}"]
        resolve = partial(_resolve_alias_attribute, name)
        vars(module).update(__all__=names, __getattr__=resolve, __dir__=names.copy)


def install_alias_import_hook(package: str) -> None:
    """Make the aliases below `package` importable. Real files in the package take precedence."""
    sys.meta_path.append(AliasImporter(package))


def _resolve_alias_attribute(module: str, name: str) -> object:
    """Look up a name in `p2p.client`. Every alias has all names, because the original modules re-export many."""
    if name in EXPORTS or any(row.short_name == name for row in IMPORTS):
        return getattr(client, name)
    for row in CLASSES:
        if row.short_name == name and name[0].isupper():
            # An import statement would discard the message of an AttributeError.
            raise ImportError(f"cannot import {name} from {module}; its replacement: {row.replacement}", name=module)
    raise AttributeError(f"module {module!r} has no attribute {name!r}; docs/guide/migration.md lists the names")
