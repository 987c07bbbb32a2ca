"""`ringrift guard`: runs a node and keeps it running."""

import argparse
import sys
from pathlib import Path

import typer

PASS_THROUGH_ARGS = {"allow_extra_args": True, "ignore_unknown_options": True, "help_option_names": ["--help"]}


def guard(context: typer.Context) -> None:
    """Run a node, and restart it when it exits or hangs; takes all options of ringrift run-node."""
    import asyncio

    from p2p.local_cluster.watchdog import run_with_watchdog
    from ringrift_core.config.environment import copy_environment, ensure_temporary_folder

    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--data-dir", type=Path, default=Path())
    options, _node_options = parser.parse_known_args(context.args)
    ensure_temporary_folder(options.data_dir)
    raise typer.Exit(asyncio.run(run_with_watchdog(context.args, copy_environment(), LinePrinter())))


class LinePrinter:
    """Prints messages as lines."""

    def show_message(self, text: str) -> None:
        """Print a message."""
        typer.echo(text)
        sys.stdout.flush()
