"""`ringrift sync`: makes a node fetch its missing files from other nodes immediately."""

from typing import Annotated

import typer

from p2p.cli.shared_options import EveryOption, run_once_or_every
from p2p.cli.target_node import (
    FolderOption,
    NodeTarget,
    RawJsonOption,
    UrlOption,
    call_node,
    parse_response,
    resolve_node_target,
)

SYNC_TARGETS = ("games", "models", "all")


def sync(
    what: Annotated[str, typer.Argument(help="games, models or all.")] = "all",
    url: UrlOption = None,
    data_dir: FolderOption = None,
    every: EveryOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Make a node fetch its missing shards, champions and gauntlets from other nodes now."""
    if what not in SYNC_TARGETS:
        raise typer.BadParameter(f"cannot sync {what!r}; choose from {', '.join(SYNC_TARGETS)}")
    run_once_or_every(every, lambda: request_sync_and_print(resolve_node_target(url, data_dir), what, as_json=as_json))


def request_sync_and_print(node: NodeTarget, what: str, *, as_json: bool) -> None:
    """Request one sync, and print what the node has received."""
    content = call_node(node, "/admin/sync", "POST", {"what": what})
    if as_json:
        typer.echo(content)
        return
    from managers.state.printable_line import one_line
    from p2p.api.schemas.responses import SyncResponse

    response = parse_response(SyncResponse, content)
    remark = "" if response.done else "; the node is still fetching more"
    summary = f"asked {len(response.nodes)} other nodes and received {response.files} files{remark}"
    typer.echo(summary if response.nodes else "this cluster has no other nodes")
    for problem in response.problems:
        typer.echo(one_line(problem))
