"""`ringrift backup` and `ringrift restore`: copy what a cluster has learned, and begin a new cluster with it."""

import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p.cli.options import JsonOption, now_s

if TYPE_CHECKING:
    from managers.state.cluster_state import ClusterState

GB = 1_000_000_000
STATE_S = 60.0  # for the node to send its state
DIGITS = 16  # of a net's digest


def backup(
    target: Annotated[
        Path, typer.Argument(metavar="FOLDER", help="Backup folder: a new one, or one that holds an earlier backup.")
    ],
    data_dir: Annotated[Path, typer.Option(help="Data folder of any cluster node on this machine.")] = Path(),
    games_gb: Annotated[
        float | None,
        typer.Option(min=0, help="Back up only the newest games, up to this many GB (default: all games on the node)."),
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Back up the state of the cluster, and the nets, results and games of a running or stopped node."""
    import json
    from dataclasses import asdict

    from managers.runtime.node_folder import NodeFolder
    from p2p.backup.backup import write_backup

    folder = NodeFolder(data_dir.absolute())
    games_bytes = None if games_gb is None else int(games_gb * GB)
    done = write_backup(folder, _state_of(folder.root), target.absolute(), now_s(), games_bytes)
    if as_json:
        typer.echo(json.dumps(asdict(done)))
    else:
        typer.echo(
            f"copied {done.copied} files ({done.copied_bytes / 1e6:.1f} MB); {done.present} were already in the backup"
        )
    for sha256 in done.missing:
        typer.echo(f"the net {sha256[:DIGITS]} is not on this node yet: run the backup again later", err=True)


def restore(
    source: Annotated[Path, typer.Argument(metavar="FOLDER", help="Folder with a backup.")],
    data_dir: Annotated[Path, typer.Option(help="Data folder of the new node; must be empty or not exist yet.")],
    as_json: JsonOption = False,
) -> None:
    """Create the data folder of a new cluster from a backup; start a node there, and others can join it."""
    import json
    from dataclasses import asdict

    from managers.runtime.node_folder import NodeFolder
    from p2p.backup.restore import restore as fill

    folder = NodeFolder(data_dir.absolute())
    done = fill(source.absolute(), folder)
    for text in done.damaged:
        typer.echo(f"left out: {text}", err=True)
    if as_json:
        typer.echo(json.dumps(asdict(done)))
    else:
        typer.echo(f"copied {done.copied} files; this folder now holds the cluster {done.cluster_id}")
        games = ["--game", ",".join(done.games)] if done.games and not done.has_settings else []
        typer.echo(f"start it: {shlex.join(['ringrift-p2p', '--data-dir', str(folder.root), *games])}")


def _state_of(root: Path) -> "ClusterState":
    """The replicated state as the node in a folder knows it, running or not."""
    from managers.state.machine import StateMachine
    from p2p.cli.loop import answer_of, refuse_stranger, settings_of
    from p2p.net.node_client import NotRunning, fetch
    from p2p.node.data_folder import opened_state

    try:
        return StateMachine().load(fetch(root, "GET", "/admin/state", timeout_s=STATE_S))
    except NotRunning:
        settings = settings_of(None, None, [], {"node.data_dir": str(root)}, None).settings
        refuse_stranger(settings)

    async def read() -> "ClusterState":
        async with opened_state(settings) as consensus:
            return consensus.state

    return answer_of(read())
