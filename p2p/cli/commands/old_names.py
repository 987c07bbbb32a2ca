"""`ringrift old-names`: shows what replaces the documented names of the original service."""

from typing import Annotated

import typer

from p2p.cli.shared_options import JsonOption


def old_names(
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="NAME", help="A script, module or class, or part of its name (default: all deprecated names)."
        ),
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Show what replaces an older name, script or module."""
    import json

    from managers.events.base import DataEventType
    from p2p.client.documented import CLASSES, DEPRECATED, IMPORTS, MODULES, SCRIPTS, NameMapping
    from ringrift_core.config.environment import VARIABLES
    from ringrift_core.errors import InvalidArgumentError

    deprecated_names = {row.documented_name for row in DEPRECATED}
    variables = (
        NameMapping(variable, f"the same variable: {VARIABLES[variable].meaning}")
        for variable in VARIABLES
        if variable not in deprecated_names
    )
    events = (
        NameMapping(event, f"the event {kind}")
        for event, kind in DataEventType.__members__.items()
        if event not in deprecated_names
    )
    table = (*DEPRECATED, *SCRIPTS, *MODULES, *IMPORTS, *CLASSES, *variables, *events)

    matches = (
        DEPRECATED if name is None else tuple(row for row in table if contains_name_loosely(name, row.documented_name))
    )
    if name is not None and not matches:  # the name may be a method, which is listed under its class
        matches = tuple(row for row in table if contains_name_loosely(name, row.replacement))
    if not matches:
        raise InvalidArgumentError(
            f"{str(name)[:100]!r} is not a documented name; see docs/guide/migration.md for the list"
        )

    def describe(row: NameMapping) -> str:
        module = f" ({row.target.partition(':')[0]})" if row.target else ""
        replacement = row.replacement.replace("`", "")
        return f"{replacement}{module}" if row.available else f"not in this version; {replacement}"

    if as_json:
        rows = [{"name": row.documented_name, "now": row.available, "use": describe(row)} for row in matches]
        typer.echo(json.dumps({"names": rows}))
        return
    width = max(len(row.documented_name) for row in matches)
    for row in matches:
        typer.echo(f"{row.documented_name:<{width}}  {describe(row)}")


def contains_name_loosely(query: str, text: str) -> bool:
    """Whether a string contains a name or a part of it; case, `/` or `.`, and a final `.py` do not matter."""
    needle = query.strip().lower().replace("/", ".")
    return bool(needle) and needle.removesuffix(".py") in text.lower().replace("/", ".")
