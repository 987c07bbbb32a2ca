"""Repeats a command at intervals, for `--every`."""

from collections.abc import Callable
from time import monotonic, sleep
from typing import Annotated

import typer

from ringrift_core.errors import RingriftError

EveryOption = Annotated[
    float | None,
    typer.Option(min=1, help="Repeat every N seconds until stopped, even after errors."),
]


def run_repeatedly(every_s: float | None, work: Callable[[], None]) -> None:
    """Work once; with an interval again and again, where errors become lines on standard error."""
    if every_s is None:
        work()
        return
    while True:
        started = monotonic()
        try:
            work()
        except (RingriftError, OSError) as error:
            typer.echo(f"error: {error}", err=True)
        sleep(max(0.0, started + every_s - monotonic()))
