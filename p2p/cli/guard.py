"""`ringrift-p2p guard`: runs a node and keeps it running."""

import sys

import typer

PASS_ON = {"allow_extra_args": True, "ignore_unknown_options": True, "help_option_names": ["--help"]}


def guard(context: typer.Context) -> None:
    """Run a node, and restart it when it exits or hangs; takes all options of ringrift-p2p."""
    import asyncio

    from config.environment import process_environment
    from p2p.local_cluster.guard import guard as keep_running

    raise typer.Exit(asyncio.run(keep_running(context.args, process_environment(), LinePrinter())))


class LinePrinter:
    """Prints messages as lines."""

    def show_message(self, text: str) -> None:
        """Print a message."""
        typer.echo(text)
        sys.stdout.flush()
