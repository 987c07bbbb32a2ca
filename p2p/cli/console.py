"""The console on which commands print their tables, once or as a live view of a node."""

import time
from collections.abc import Callable
from typing import TYPE_CHECKING, NoReturn

import typer

from p2p.cli.target_node import NodeTarget, call_node

if TYPE_CHECKING:
    from rich.console import Console, RenderableType

NO_TERMINAL_WIDTH = 140  # columns


def make_console() -> "Console":
    """Return the console for tables. It is NO_TERMINAL_WIDTH columns wide if the output is not a terminal."""
    from rich.console import Console

    console = Console(highlight=False)
    return console if console.is_terminal else Console(width=NO_TERMINAL_WIDTH, highlight=False)


def watch_status(
    node: NodeTarget,
    view: Callable[[bytes], "RenderableType"],
    pause_s: float,
    *,
    as_json: bool,
    plain: bool = False,
    path: str = "/status",
) -> None:
    """Show each new status until Ctrl-C, in place on a terminal. Raises NodeUnreachable when the node stops."""
    from rich.live import Live
    from rich.text import Text

    def show_all(show: Callable[[bytes], None]) -> NoReturn:
        while True:
            show(call_node(node, path))
            time.sleep(pause_s)

    try:
        if as_json:
            show_all(typer.echo)
        if plain or not make_console().is_terminal:
            show_all(lambda content: make_console().print(view(content), ""))
        with Live(Text("connecting"), console=make_console(), auto_refresh=False) as live:
            show_all(lambda content: live.update(view(content), refresh=True))
    except KeyboardInterrupt:
        return
