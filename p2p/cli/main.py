"""`ringrift`: the entry point of all commands. Those that run or manage nodes come from node.py."""

import sys
from pathlib import Path
from textwrap import fill
from typing import Annotated, Any, NoReturn

import typer

from p2p.cli.command_groups import MAIN_COMMANDS, RUN_NODE, SectionedHelpGroup
from p2p.cli.commands.backup import backup, restore
from p2p.cli.commands.bench import bench
from p2p.cli.commands.daemons import daemons
from p2p.cli.commands.loop import loop
from p2p.cli.commands.old_names import old_names
from p2p.cli.commands.promote import promote
from p2p.cli.commands.publish import publish
from p2p.cli.commands.serve_moves import serve
from p2p.cli.commands.sync import sync
from p2p.cli.commands.tournament import tournament
from p2p.cli.commands.training import curve, shards, train
from p2p.cli.exit_codes import BAD_INPUT, run_and_exit
from p2p.cli.experiment.commands import experiment
from p2p.cli.report.command import report
from p2p.cli.shared_options import (
    SEED_MAX,
    BoardOption,
    GameOption,
    JsonOption,
    PathsArgument,
    PlayersOption,
    VersionOption,
    compile_kernels,
    resolve_game,
)
from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.nn.architecture_presets import ARCHS

SIZES = f"{', '.join(ARCHS)} or BLOCKSxCHANNELS"


class AllCommandsGroup(SectionedHelpGroup):
    """The top level of `ringrift`, which also offers the commands of `ringrift-p2p`."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401 - typer's Context class is private
        """Load the node commands only when they may be needed, because that slows the start of every other command."""
        # Scripts read the commands from `--help`, so only a terminal gets the short version.
        if args in ([], ["--help"]) and sys.stdout.isatty():
            typer.echo(self._format_short_help())
            raise typer.Exit(0 if args else BAD_INPUT)
        if not args or args[0] not in self.commands:
            self.add_node_commands()
        return super().parse_args(ctx, ["--help"] if args == ["--help-all"] else args)

    def _format_short_help(self) -> str:
        commands = "\n".join(f"  {name:10}{text}" for name, text in MAIN_COMMANDS.items())
        more = "`ringrift COMMAND --help` explains a command.\n`ringrift --help-all` lists all commands and options."
        return f"Usage: ringrift COMMAND [OPTIONS]\n\n{fill(self.help or '', 79)}\n\n{commands}\n\n{more}"

    def add_node_commands(self) -> None:
        """Add the commands of `ringrift-p2p`, and that program itself as `run-node`."""
        from p2p.cli import node

        run_node_app = typer.Typer()
        run_node_app.command(RUN_NODE, help="Run a node of a cluster until SIGTERM or Ctrl-C.")(node.ringrift_p2p)
        for node_app in (run_node_app, node.app):
            self.commands.update(typer.main.get_group(node_app).commands)


app = typer.Typer(name="ringrift", no_args_is_help=True, cls=AllCommandsGroup, pretty_exceptions_enable=False)
app.command()(loop)
app.add_typer(bench, name="bench")
app.add_typer(experiment, name="experiment")
app.command()(promote)
app.command()(report)
app.command()(publish)
app.command()(serve)
app.command()(daemons)
app.command()(sync)
app.command()(backup)
app.command()(restore)
app.command("old-names")(old_names)
net = typer.Typer(help="Create, inspect and export nets.", no_args_is_help=True)
app.add_typer(net, name="net")
app.add_typer(shards, name="shards")
results = typer.Typer(help="Check stored matches and gauntlets.", no_args_is_help=True)
app.add_typer(results, name="results")


@app.callback()
def ringrift(version: VersionOption = False) -> None:
    """RingRift: play the game, and train stronger players on your own or rented machines."""


@app.command()
def play(
    game: GameOption = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    agents: Annotated[
        str | None,
        typer.Option(
            help=(
                "Players in seat order: human, random, greedy, beginner, casual, heuristic, expert (a net that "
                "comes with RingRift) or the path of a net; heuristic:64 and PATH:64 search with 64 simulations, "
                "PATH:2s for two seconds, PATH:0 uses the policy without search. level:beginner, level:novice, "
                "level:intermediate and level:advanced are easier versions of expert-v1. "
                "Unlike expert, expert-v1 to expert-v4 never change. "
                "Unspecified seats play as random. Search options go last: expert:64:search=1, PATH:64:c_puct=0.8."
            ),
            show_default="you against beginner",
        ),
    ] = None,
    seed: Annotated[
        int | None,
        typer.Option(min=0, help="Seed for the computer players.", show_default="random if a person plays, else 0"),
    ] = None,
    swap: Annotated[bool, typer.Option(help="Let seat 2 swap sides on its first turn (two players only).")] = True,
    record: Annotated[Path | None, typer.Option(help="Write the game record to this file.")] = None,
) -> None:
    """Play a game in the terminal; ? explains every phase."""
    from rich.console import Console

    from ringrift_core.commands.play import parse_agent_names, play_in_terminal
    from ringrift_core.game import Game
    from ringrift_core.game.config_key import ConfigKey
    from ringrift_core.play.lessons import FIRST_OPPONENT

    compile_kernels()
    key = ConfigKey.parse(resolve_game(game, board_type, num_players))
    start = Game.start(key, swap=swap and key.players == 2)
    names = ["human"] + [FIRST_OPPONENT] * (key.players - 1) if agents is None else parse_agent_names(agents)
    play_in_terminal(start, names, seed, record, Console())


@app.command()
def learn(lesson: Annotated[str, typer.Argument(help="Number or name of the lesson to start with.")] = "1") -> None:
    """Learn the game in the terminal: short lessons with a move to find, then a game against the beginner."""
    from rich.console import Console

    from ringrift_core.commands.tutorial import run_tutorial
    from ringrift_core.play.lessons import find_lesson

    first_lesson = find_lesson(lesson)
    compile_kernels()
    run_tutorial(first_lesson, Console(), input)


@app.command()
def show(
    target: Annotated[
        str,
        typer.Argument(
            metavar="FILE[:GAME[:PLY]]",
            help="The recorded game or match game to show, and optionally the ply to show it at.",
        ),
    ],
    svg: Annotated[str | None, typer.Option(help="Write a picture to this file (- for standard output).")] = None,
) -> None:
    """Show a position of a recorded game, as text or as an SVG picture."""
    from ringrift_core.commands.show_position import show_position

    compile_kernels()
    typer.echo(show_position(target, svg))


@app.command("verify-traces")
def verify_traces(paths: PathsArgument) -> None:
    """Check the rules against recorded games of the reference engine, move by move."""
    from ringrift_core.commands.verify.traces import verify_traces as verify

    compile_kernels()
    raise typer.Exit(verify(paths, typer.echo))


@app.command("verify-vectors")
def verify_vectors(paths: PathsArgument) -> None:
    """Check the rules against the reference engine's test cases: a position, a move and its expected result."""
    from ringrift_core.commands.verify.vectors import verify_vectors as verify

    compile_kernels()
    raise typer.Exit(verify(paths, typer.echo))


@app.command()
def warmup(
    first: Annotated[
        bool,
        typer.Option(
            "--first", help="Compile only what is needed for games without nets; the rest is compiled on first use."
        ),
    ] = False,
) -> None:
    """Compile the rules ahead of time, once per machine and version."""
    from ringrift_core import kernel_cache

    if first:
        kernel_cache.ensure_compiled(kernel_cache.KernelSet.FIRST, typer.echo)
    else:
        kernel_cache.warmup(typer.echo)


EvaluatorOption = Annotated[
    str, typer.Option(help="Position evaluator: heuristic, random, expert, expert-v1 to expert-v4, or a net (.pth).")
]
SelfplaySimsOption = Annotated[
    int | None,
    typer.Option(min=0, help="Simulations per full search; 0: no search (default: 64 for a trained net, else 16)."),
]
SelfplaySearchOption = Annotated[
    int | None,
    typer.Option(min=1, max=2, help="Search version of nets (default: 2 for a trained net, 1 for a young one)."),
]


@app.command()
def selfplay(
    game: GameOption = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    games: Annotated[int, typer.Option(min=0, help="Games to play; 0 plays until you stop it with Ctrl-C.")] = 1000,
    model: EvaluatorOption = "heuristic",
    sims: SelfplaySimsOption = None,
    out: Annotated[Path, typer.Option(help="Folder of the shards.")] = Path("data/shards"),
    seed: Annotated[int | None, typer.Option(min=0, help="Seed of the run (default: a new one).")] = None,
    full_share: Annotated[
        float | None,
        typer.Option(help="Share of decisions with a full search (default: 1, or 0.3 with --sims 32 or more)."),
    ] = None,
    cheap_sims: Annotated[
        int | None, typer.Option(min=0, help="Simulations per fast search (default: a quarter of --sims).")
    ] = None,
    opening_max: Annotated[int, typer.Option(min=0, help="Each game starts with 0 to this many random decisions.")] = 6,
    search: SelfplaySearchOption = None,
    opponent: Annotated[
        list[str] | None, typer.Option(help="MODEL=SHARE: play this share of the games against MODEL (repeatable).")
    ] = None,
    processes: Annotated[
        int | None, typer.Option(min=1, max=1024, help="Worker processes (default: one per GPU, or else per core).")
    ] = None,
    slots: Annotated[
        int | None,
        typer.Option(min=1, help="Games played in parallel per process (default: chosen by measuring the speed)."),
    ] = None,
    device: Annotated[
        str, typer.Option(help="cpu, cuda (the processes are spread over all GPUs), cuda:1 (one GPU) or auto.")
    ] = "auto",
    deterministic: Annotated[
        bool, typer.Option(help="Make the shards reproducible: fp32, fixed games per shard, one process by default.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Play selfplay games and write them to shards."""
    from ringrift_core.commands.selfplay import run_selfplay_command

    compile_kernels()
    options = {
        "game": resolve_game(game, board_type, num_players),
        "games": games,
        "model": model,
        "sims": sims,
        "out": out,
        "full_share": full_share,
        "cheap_sims": cheap_sims,
        "opening_max": opening_max,
        "search_version": search,
        "slots": slots,
        "device": device,
        "deterministic": deterministic,
    }
    raise typer.Exit(
        run_selfplay_command(options, seed=seed, opponents=opponent or [], processes=processes, as_json=as_json)
    )


app.command()(train)


@app.command()
def match(
    agents: Annotated[str, typer.Argument(help="Two or more players, such as heuristic:64,greedy (see play).")],
    game: GameOption = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    games: Annotated[
        int, typer.Option(min=1, max=100_000, help="Number of games, rounded up to full seat rotations.")
    ] = 100,
    seed: Annotated[int, typer.Option(min=0, help="Seed for the openings and players.")] = 1,
    empty_board: Annotated[
        bool, typer.Option("--empty-board", help="Start from the empty board, as people do, instead of the book.")
    ] = False,
    variety: Annotated[
        list[int] | None,
        typer.Option(metavar="N", help="Let the Nth agent vary its opening, as it does against people. Repeatable."),
    ] = None,
    processes: Annotated[
        int | None, typer.Option(min=1, help="Most processes for searches on the CPU.", show_default="one per core")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Play a match in which every player takes every seat; prints the shares of first places with 95 % bounds."""
    from ringrift_core.commands.match import run_match_command

    compile_kernels()
    report = run_match_command(
        resolve_game(game, board_type, num_players),
        agents,
        games,
        seed,
        as_json=as_json,
        from_empty_board=empty_board,
        varied=variety or (),
        processes=processes,
    )
    typer.echo(report)


@app.command()
def gauntlet(
    candidate: Annotated[
        str | None,
        typer.Argument(
            metavar="[CANDIDATE]",
            help="The player to test: a net (.pth), or any agent such as heuristic:64 (see play).",
        ),
    ] = None,
    model: Annotated[Path | None, typer.Option(help="Path of the candidate net.")] = None,
    game: GameOption = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    champion: Annotated[str | None, typer.Option(help="The champion to beat, if there is one.")] = None,
    anchor: Annotated[
        list[str] | None,
        typer.Option(help="An additional opponent, such as the best net so far or a former champion (repeatable)."),
    ] = None,
    games: Annotated[int | None, typer.Option(min=1, help="Minimum number of games per opponent (default 50).")] = None,
    max_games: Annotated[
        int | None, typer.Option(min=1, help="Maximum number of games per opponent (default: the gate's limit).")
    ] = None,
    candidate_number: Annotated[
        int,
        typer.Option(
            min=1,
            help="Number of this candidate since the last promotion, starting at 1; later candidates "
            "face a stricter test.",
        ),
    ] = 1,
    sims: Annotated[
        int, typer.Option(min=0, max=100_000, help="Simulations for nets specified without a simulation count.")
    ] = 64,
    seed: Annotated[int, typer.Option(min=0, max=SEED_MAX, help="Seed for the openings and players.")] = 1,
    out: Annotated[Path, typer.Option(help="Folder for matches and results.")] = Path("results"),
    deterministic: Annotated[
        bool, typer.Option(help="Run nets in fp32, so that the same command plays the same games.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Test a candidate against random, heuristic, the champion and earlier ones, until it fails to beat one."""
    from ringrift_core.commands.gauntlet import GauntletArguments, run_gauntlet_command

    if (candidate is None) == (model is None):
        raise typer.BadParameter("specify exactly one candidate, as an argument or with --model")
    compile_kernels()
    arguments = GauntletArguments(
        game=resolve_game(game, board_type, num_players),
        candidate=candidate or str(model),
        champion=champion,
        anchors=tuple(anchor or ()),
        games=games,
        games_max=max_games,
        candidate_number=candidate_number,
        sims=sims,
        seed=seed,
        out=out,
        deterministic=deterministic,
    )
    raise typer.Exit(run_gauntlet_command(arguments, as_json=as_json))


@app.command()
def gate(
    mode: Annotated[str, typer.Option(help="ci (a minute on one core) or nightly (more games on more boards).")] = "ci",
    game: Annotated[
        str | None, typer.Option("--game", help="The game that the net plays; without a net, check only this game.")
    ] = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    model: Annotated[
        Path | None,
        typer.Option(
            help="Check this net against random and heuristic instead of checking the fixed reference players."
        ),
    ] = None,
    seed: Annotated[int, typer.Option(min=0, max=SEED_MAX, help="Seed for the openings and players.")] = 1,
    output_json: Annotated[Path | None, typer.Option(help="Write the report to this file.")] = None,
) -> None:
    """Strength regression gate: matches of fixed length, the same for the same seed."""
    from ringrift_core.commands.gate import run_gate_command

    has_game = any(value is not None for value in (game, board_type, num_players))
    key = resolve_game(game, board_type, num_players) if has_game or model else None
    compile_kernels()
    raise typer.Exit(run_gate_command(mode, key, model, seed, output_json))


@results.command("check")
def results_check(paths: PathsArgument, as_json: JsonOption = False) -> None:
    """Check stored matches and gauntlets: names, openings, every game replayed, every count and verdict."""
    from ringrift_core.commands.verify.results import check_results

    compile_kernels()
    raise typer.Exit(check_results(paths, typer.echo, as_json=as_json))


app.command()(tournament)
app.command()(curve)


@net.command("new")
def net_new(
    path: Annotated[Path, typer.Argument(metavar="FILE", help="The checkpoint to write.")],
    game: GameOption = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    size: Annotated[str | None, typer.Option(help=f"{SIZES} (default: the size of --from, otherwise nano).")] = None,
    seed: Annotated[int, typer.Option(min=0, max=SEED_MAX, help="Seed of the weights.")] = 0,
    start: Annotated[
        Path | None,
        typer.Option(
            "--from",
            metavar="NET",
            help="Start from the weights of this net, such as a smaller one or one for a smaller board.",
        ),
    ] = None,
    net_version: Annotated[
        int | None, typer.Option(min=1, max=NET_VERSION, help="Net version (default: the newest).")
    ] = None,
) -> None:
    """Create a net with random weights, or one that starts from the weights of another net."""
    from ringrift_core.commands.net import create_net_file

    key = resolve_game(game, board_type, num_players)
    typer.echo(create_net_file(path, key, size, seed, start, version=net_version))


@net.command("show")
def net_show(
    path: Annotated[Path, typer.Argument(metavar="FILE", help="A checkpoint.")], as_json: JsonOption = False
) -> None:
    """Show what a checkpoint contains, or why it is refused."""
    from ringrift_core.commands.net import describe_checkpoint

    typer.echo(describe_checkpoint(path, as_json=as_json))


@net.command("export")
def net_export(
    path: Annotated[Path, typer.Argument(metavar="FILE", help="The file to write: NAME.onnx or NAME.safetensors.")],
    source: Annotated[
        Path | None,
        typer.Option(
            "--from", metavar="NET", help="A checkpoint, expert, or expert-v1 to expert-v4 (default: expert)."
        ),
    ] = None,
    game: GameOption = None,
) -> None:
    """Write a net for programs that run it without RingRift."""
    from ringrift_core.commands.net import export_net_file

    typer.echo(export_net_file(path, source, game))


def main(*command: str) -> NoReturn:
    """Run a command. An expected error becomes one line on standard error, and an exit code.

    The aliases in scripts/ pass their `command`, which precedes the user's arguments.
    """
    if command:
        run_and_exit(lambda: app([*command, *sys.argv[1:]], prog_name="ringrift"))
    run_and_exit(app)
