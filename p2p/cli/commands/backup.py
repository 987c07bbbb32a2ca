"""`ringrift backup` and `ringrift restore`: copy what a cluster has learned, and begin a new cluster with it."""

import math
import shlex
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p.cli.shared_options import JsonOption
from ringrift_core.system.wall_clock import wall_clock
from ringrift_core.units import GB

if TYPE_CHECKING:
    from managers.state.cluster_state import ClusterState
    from p2p.backup.restore import RestoreResult
    from p2p.backup.verify import BackupVerification

STATE_S = 60.0  # time that the node gets to send its state
DIGITS = 16  # messages show this many digits of a net's digest


def backup(
    context: typer.Context,
    target: Annotated[
        Path, typer.Argument(metavar="FOLDER", help="Backup folder: a new one, or one that holds an earlier backup.")
    ],
    data_dir: Annotated[Path, typer.Option(help="Data folder of any cluster node on this machine.")] = Path(),
    games_gb: Annotated[
        float | None,
        typer.Option(min=0, help="Back up only the newest games, up to this many GB (default: all games on the node)."),
    ] = None,
    verify: Annotated[
        bool,
        typer.Option(
            "--verify",
            help="Check every file of the backup; exit code 1 if any is damaged or missing. Writes nothing, unless "
            "--data-dir or --games-gb is given: then it backs up first.",
        ),
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Back up the state of the cluster, and the nets, results and games of a running or stopped node."""
    import json
    from dataclasses import asdict

    from p2p.backup.verify import verify_backup

    source = context.get_parameter_source("data_dir")
    has_data_dir = source is not None and source.name != "DEFAULT"
    result = dict[str, object]()
    if not verify or games_gb is not None or has_data_dir:
        result |= _run_backup(data_dir.absolute(), target.absolute(), games_gb, is_quiet=as_json)
    if verify:
        verification = verify_backup(target.absolute())
        result |= asdict(verification)
        if not as_json:
            _print_backup_check(verification)
    if as_json:
        typer.echo(json.dumps(result))
    if result.get("problems"):
        raise typer.Exit(1)


def restore(
    source: Annotated[Path, typer.Argument(metavar="FOLDER", help="Folder with a backup.")],
    data_dir: Annotated[Path, typer.Option(help="Data folder of the new node; must be empty or not exist yet.")],
    as_json: JsonOption = False,
) -> None:
    """Create the data folder of a new cluster from a backup; start a node there, and others can join it."""
    import json
    from dataclasses import asdict

    from managers.machine.node_folder import NodeFolder
    from p2p.backup.restore import restore as restore_folder

    folder = NodeFolder(data_dir.absolute())
    result = restore_folder(source.absolute(), folder, wall_clock())
    for text in result.damaged:
        typer.echo(f"left out: {text}", err=True)
    _print_restored_spending(result)
    if as_json:
        typer.echo(json.dumps(asdict(result)))
    else:
        typer.echo(f"copied {result.copied} files; this folder now holds the cluster {result.cluster_id}")
        games = ["--game", ",".join(result.games)] if result.games and not result.has_settings else []
        typer.echo(f"start it: {shlex.join(['ringrift', 'run-node', '--data-dir', str(folder.root), *games])}")


def _run_backup(root: Path, target: Path, games_gb: float | None, *, is_quiet: bool) -> dict[str, object]:
    from dataclasses import asdict

    from managers.machine.node_folder import NodeFolder
    from p2p.backup.writer import IncompleteBackupError, write_backup

    games_bytes = int(games_gb * GB) if games_gb is not None and math.isfinite(games_gb * GB) else None
    failure = None
    try:
        report = write_backup(NodeFolder(root), _read_cluster_state(root), target, wall_clock(), games_bytes)
    except IncompleteBackupError as error:
        failure = error
        report = error.report

    if not is_quiet:
        size = f"{report.copied_bytes / 1e6:.1f} MB"
        typer.echo(f"copied {report.copied} files ({size}); {report.present} were already in the backup")
    if report.missing:
        nets = ", ".join(sha256[:DIGITS] for sha256 in report.missing)
        typer.echo(f"warning: these nets are neither on this node nor in the backup: {nets}", err=True)
    for damage in report.damaged:
        typer.echo(f"warning: a file of this node cannot be restored: {damage}", err=True)
    if failure is None:
        return asdict(report)
    typer.echo(f"error: {failure}", err=True)
    return {**asdict(report), "problems": failure.problems}


def _print_restored_spending(restored: "RestoreResult") -> None:
    if restored.spent_dollars is None:
        return
    lines = [f"{restored.spent_dollars:.2f} dollars still count against the budget"]
    if restored.rented_machines:
        lines.append(f"machines that are assumed to have run on after the backup: {len(restored.rented_machines)}")
    lines += [
        "the old cluster's machines are left alone, and stop at their deadline if it is lost; `ringrift rent "
        "--end-all` in the new folder destroys them at once",
        "renting is off: check your provider's bill for later spending, then run `ringrift rent` with your plan file "
        "or with another --budget; the same amount as before counts as a restart, which allows no new money",
    ]
    typer.echo("\n".join(lines), err=True)


def _print_backup_check(verification: "BackupVerification") -> None:
    made_at = datetime.fromtimestamp(verification.at, UTC)
    contents = f"intact files: {verification.files}; games: {verification.games}"
    typer.echo(f"backup of {made_at:%Y-%m-%d %H:%M} UTC; {contents}")
    if not verification.has_inventory:
        typer.echo("this backup has no inventory, so deleted games and results cannot be detected")
    for problem in verification.problems:
        typer.echo(problem, err=True)
    if verification.problems:
        typer.echo("a restore would lack these: delete any damaged files, then back up again", err=True)
    else:
        typer.echo("no problems found")


def _read_cluster_state(root: Path) -> "ClusterState":
    """Return the replicated state as the node in a folder knows it, running or not."""
    from managers.files.data_folders import is_backup
    from managers.state.state_machine import StateMachine
    from p2p.transport.client.errors import NodeNotRunningError
    from p2p.transport.client.unix_socket import fetch_blocking
    from ringrift_core.errors import RingriftError

    if is_backup(root):
        raise RingriftError(f"{root} is itself a backup; to get a second one, copy the folder")
    try:
        return StateMachine().load(fetch_blocking(root, "GET", "/admin/state", timeout_s=STATE_S))
    except NodeNotRunningError:
        from p2p.cli.stored_node import load_stored_settings, read_stored_state

        return read_stored_state(load_stored_settings(root))[0]
