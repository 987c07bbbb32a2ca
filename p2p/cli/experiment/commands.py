"""The commands `ringrift experiment`: test an idea on a cluster or on this machine, and get a verdict."""

from pathlib import Path
from typing import Annotated

import typer

from p2p.cli.shared_options import JsonOption
from p2p.cli.target_node import UrlOption

experiment = typer.Typer(help="Test an idea on a cluster or on this machine, and get a verdict.", no_args_is_help=True)

IdArgument = Annotated[int, typer.Argument(metavar="ID", help="Number of the experiment.")]
DataDirOption = Annotated[
    Path | None,
    typer.Option("--data-dir", help="Use the node in this data folder; if none is running, work on this machine."),
]
GameOption = Annotated[str | None, typer.Option(help="Config key (default: the cluster's first game).")]
NameOption = Annotated[str | None, typer.Option(help="A name for the list of experiments.")]
SimsOption = Annotated[int | None, typer.Option(help="Simulations per decision (default: 64).")]
SecondsOption = Annotated[float | None, typer.Option(help="Play at equal time instead: seconds per decision.")]
ShareOption = Annotated[
    str | None, typer.Option(help="Part of the cluster to use (default: 25%; 100% if no node is running).")
]
BudgetOption = Annotated[
    str | None, typer.Option(help="GPU time to spend, or core time without GPUs, such as 90m or 10h.")
]
DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Show the cost and the detectable difference only.")]
WaitOption = Annotated[bool, typer.Option("--wait", help="Wait for the verdict; exit with 1 if there is none.")]


@experiment.command()
def train(
    assignments: Annotated[
        list[str],
        typer.Option(
            "--set",
            metavar="KEY=VALUE",
            help="A setting to test (repeatable). KEY=A,B tests several values; each combination is a variant.",
        ),
    ],
    parent: Annotated[
        str | None, typer.Option(help="Net to train from, or none for random weights (default: the current net).")
    ] = None,
    steps: Annotated[int | None, typer.Option(help="Training steps of the base (default: as in the loop).")] = None,
    seeds: Annotated[int | None, typer.Option(help="Repetitions (default: 8, or what the budget buys).")] = None,
    games: Annotated[int | None, typer.Option(help="Games for each variant and seed (default: 400).")] = None,
    sims: SimsOption = None,
    seconds: SecondsOption = None,
    share: ShareOption = None,
    budget: BudgetOption = None,
    game: GameOption = None,
    name: NameOption = None,
    dry_run: DryRunOption = False,
    wait: WaitOption = False,
    url: UrlOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Train nets with other settings and with the cluster's, then play them against each other."""
    from p2p.cli.experiment.node_connection import connect_or_start_node
    from p2p.cli.experiment.request import build_request, expand_variants

    request = build_request(
        share, budget, variants=expand_variants(assignments), parent=parent, steps=steps, seeds=seeds, games=games,
        sims=sims, seconds=seconds, game=game, name=name, dry_run=dry_run,
    )  # fmt: skip
    with connect_or_start_node(url, data_dir, as_json=as_json, computes=not dry_run) as session:
        session.start_experiment(request, wait=wait)


@experiment.command()
def match(
    players: Annotated[
        list[str],
        typer.Argument(
            metavar="PLAYER... BASE",
            help="champion, current, a net's name, version, digest or file, or a built-in player; NAME:16 searches "
            "with 16 simulations.",
        ),
    ],
    games: Annotated[
        int | None, typer.Option(help="Games for each player (default: 1,000, or what the budget buys).")
    ] = None,
    sims: SimsOption = None,
    seconds: SecondsOption = None,
    share: ShareOption = None,
    budget: BudgetOption = None,
    game: GameOption = None,
    name: NameOption = None,
    dry_run: DryRunOption = False,
    wait: WaitOption = False,
    url: UrlOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Compare nets or search settings: each player plays the last one."""
    from p2p.cli.experiment.node_connection import connect_or_start_node
    from p2p.cli.experiment.request import build_request

    request = build_request(
        share, budget, games=games, sims=sims, seconds=seconds, game=game, name=name, dry_run=dry_run,
        players=players[0].split(",") if len(players) == 1 else players,  # as in `ringrift match`
    )  # fmt: skip
    with connect_or_start_node(url, data_dir, as_json=as_json, computes=not dry_run, may_create=True) as session:
        session.start_experiment(request, wait=wait)


@experiment.command("list")
def list_all(url: UrlOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """List the experiments, newest first."""
    from p2p.cli.experiment.node_connection import connect_or_start_node

    with connect_or_start_node(url, data_dir, as_json=as_json, only_reads=True) as session:
        session.print_experiments()


@experiment.command()
def show(
    number: IdArgument,
    wait: WaitOption = False,
    url: UrlOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Show the plan, the progress or verdict, and the cost of an experiment."""
    from p2p.cli.experiment.node_connection import connect_or_start_node

    with connect_or_start_node(url, data_dir, as_json=as_json, computes=wait, only_reads=not wait) as session:
        session.print_report(session.client.get(number), wait=wait)


@experiment.command()
def cancel(
    number: IdArgument, url: UrlOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False
) -> None:
    """End an experiment without a verdict; its results so far are kept."""
    from p2p.cli.experiment.node_connection import connect_or_start_node

    with connect_or_start_node(url, data_dir, as_json=as_json) as session:
        session.print_report(session.client.cancel(number))


@experiment.command()
def adopt(
    number: IdArgument,
    variant: Annotated[int | None, typer.Option(help="Number of the variant (default: the winner).")] = None,
    force: Annotated[
        bool, typer.Option("--force", help="Adopt it even if outdated or not shown to be better.")
    ] = False,
    url: UrlOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Make the winner's settings those of the cluster."""
    from p2p.cli.experiment.node_connection import connect_or_start_node

    with connect_or_start_node(url, data_dir, as_json=as_json) as session:
        session.adopt_variant(number, variant, force=force)


@experiment.command()
def undo(
    number: IdArgument, url: UrlOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False
) -> None:
    """Restore the settings from before `adopt`."""
    from p2p.cli.experiment.node_connection import connect_or_start_node

    with connect_or_start_node(url, data_dir, as_json=as_json) as session:
        session.print_settings_change(session.client.undo(number))
