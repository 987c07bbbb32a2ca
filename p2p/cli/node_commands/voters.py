"""The commands `ringrift voters`: show the voters, and repair the folder of a stopped node by hand."""

import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from p2p.cli.target_node import (
    FolderOption,
    RawJsonOption,
    UrlOption,
    call_node,
    parse_response,
    resolve_node_target,
)

ID_CHARS = 8  # how many characters of a cluster id a user types to confirm

voters = typer.Typer(
    help="Show the nodes that vote on the replicated state; recover a cluster, or take a stopped node out of one.",
    invoke_without_command=True,
)

StoppedNodeOption = Annotated[Path, typer.Option("--data-dir", help="Data folder of a stopped node.")]
YesOption = Annotated[bool, typer.Option("--yes", help="Do not ask for confirmation.")]


@voters.callback()
def _list_voters_by_default(
    context: typer.Context, url: UrlOption = None, data_dir: FolderOption = None, as_json: RawJsonOption = False
) -> None:
    if context.invoked_subcommand is None:
        _print_voters(url, data_dir, as_json=as_json)
    elif url is not None or data_dir is not None or as_json:
        raise typer.BadParameter(f"put options after {context.invoked_subcommand}")


@voters.command("list")
def list_voters(url: UrlOption = None, data_dir: FolderOption = None, as_json: RawJsonOption = False) -> None:
    """Show the voters, the leader, who is missing, and what a change of voters is waiting for (the default)."""
    _print_voters(url, data_dir, as_json=as_json)


@voters.command()
def recover(data_dir: StoppedNodeOption = Path(), yes: YesOption = False) -> None:
    """Start a new cluster from the state of this stopped node, when most voters are permanently lost."""
    from p2p.membership.repair.quorum_recovery import lock_and_plan_recovery, recover_as_new_cluster

    root = data_dir.absolute()
    with lock_and_plan_recovery(root) as plan:
        typer.echo("\n".join(plan.summary_lines()))
        _require_confirmation(plan.node, yes=yes, what="the name of this node")
        recovery = recover_as_new_cluster(plan, datetime.now(UTC))
    typer.echo(
        f"this node now forms the new cluster {recovery.cluster_id} by itself; "
        f"its old data is kept in {recovery.archived}"
    )
    typer.echo(f"start it: ringrift run-node --data-dir {root}, with --port and your other options")
    typer.echo(
        "for every other node of the old cluster that still exists: stop it, run ringrift voters leave --data-dir "
        "FOLDER, then start it with --peers and the address of this one"
    )


@voters.command()
def leave(data_dir: StoppedNodeOption = Path(), yes: YesOption = False) -> None:
    """Take a stopped node out of its cluster and set its log aside; it can then join a cluster with --peers."""
    from p2p.membership.repair.leave_cluster import leave_cluster, lock_and_plan_leave

    with lock_and_plan_leave(data_dir.absolute()) as plan:
        typer.echo("\n".join(plan.summary_lines()))
        _require_confirmation(plan.node, yes=yes, what="the name of this node")
        archived = leave_cluster(plan, datetime.now(UTC))
    typer.echo("this node has left its cluster; its key, nets and games are unchanged")
    if archived is not None:
        typer.echo(f"its old log is kept in {archived}")


@voters.command("forget-id")
def forget_id(data_dir: StoppedNodeOption = Path(), yes: YesOption = False) -> None:
    """Make a stopped node forget a cluster id that it adopted and that was never founded; refused if it has a log."""
    from p2p.membership.repair.leave_cluster import forget_cluster_id, lock_adopted_id

    with lock_adopted_id(data_dir.absolute()) as adopted_id:
        if adopted_id is None:
            typer.echo("this node has not adopted a cluster id, so there is nothing to forget")
            return
        cluster_id = adopted_id.adoption.cluster_id
        typer.echo(f"this node has adopted the cluster id {cluster_id}, proposed by {adopted_id.adoption.proposer}")
        skip_prompt = yes or not _has_terminal()
        _require_confirmation(cluster_id[:ID_CHARS], yes=skip_prompt, what="the first digits of the cluster id")
        forget_cluster_id(adopted_id)
    typer.echo(f"the node has forgotten the cluster id {cluster_id}; it will adopt another one the next time it starts")


def _print_voters(url: str | None, data_dir: Path | None, *, as_json: bool) -> None:
    from p2p.cli.console import make_console
    from p2p.cli.views.cluster_tables import format_voters_summary, voters_table
    from p2p.membership.voters.records import VotersResponse

    content = call_node(resolve_node_target(url, data_dir), "/cluster/voters")
    if as_json:
        typer.echo(content)
        return
    voters = parse_response(VotersResponse, content)
    typer.echo("\n".join(format_voters_summary(voters)))
    if voters.voters:
        make_console().print(voters_table(voters.voters))


def _has_terminal() -> bool:
    return sys.stdin.isatty()


def _require_confirmation(expected: str, *, yes: bool, what: str) -> None:
    """Ask the user to confirm by typing a word. Raises RingriftError if they type anything else."""
    from ringrift_core.errors import RingriftError

    if yes:
        return
    if typer.prompt(f"type {what} ({expected}) to continue", default="", show_default=False) != expected:
        raise RingriftError("nothing was changed")
