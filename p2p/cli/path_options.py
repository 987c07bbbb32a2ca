"""Checks the paths in the options and arguments of all commands, and resolves `--data-dir`, as they are parsed."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import typer

# These commands create their folder, or repair exactly the node that they are given.
LITERAL_DATA_DIR = frozenset({"ringrift-p2p", "run-node", "up", "restore", "use", "recover", "leave", "forget-id"})

ParameterCallback = Callable[[Any, Any, Any], Any]  # of a context, a parameter and its value; typer's types are private


def with_path_checks(callback: ParameterCallback | None) -> ParameterCallback:
    """Return a parameter callback that checks any paths in the value, and then calls `callback`."""

    def check(context: Any, parameter: Any, value: Any) -> Any:  # noqa: ANN401
        for path in value if isinstance(value, list | tuple) else [value]:
            if isinstance(path, Path):
                _require_local(path)
        if parameter.name == "data_dir" and isinstance(value, Path) and context.command.name not in LITERAL_DATA_DIR:
            from managers.files.data_folders import resolve_data_dir

            value = resolve_data_dir(value)
        return value if callback is None else callback(context, parameter, value)

    return check


def _require_local(path: Path) -> None:
    from ringrift_core.config.address_parsing import refuse_remote_path

    try:
        refuse_remote_path(path)
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None
