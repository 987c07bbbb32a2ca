"""`ringrift-p2p probe`: the health check of a container."""

from typing import Annotated

import typer

from p2p.cli.node_target import FolderOption, UrlOption, call_node, choose_node
from ringrift_core.errors import RingriftError

LiveOption = Annotated[bool, typer.Option("--live", help="Check only that the node responds, even without a cluster.")]


def probe(url: UrlOption = None, data_dir: FolderOption = None, live: LiveOption = False) -> None:
    """Exit with code 0 if a node is ready for requests; otherwise print the reason and exit with code 1."""
    node = choose_node(url, data_dir)
    try:
        call_node(node, "/livez" if live else "/readyz")
    except RingriftError as error:
        typer.echo(error, err=True)
        raise typer.Exit(1) from None  # Docker reserves the usual code 2
    typer.echo("live" if live else "ready")
