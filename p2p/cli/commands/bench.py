"""The commands `ringrift bench`: speed of the engine, the search, selfplay and training."""

import json
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from p2p.cli.shared_options import (
    SEED_MAX,
    BoardOption,
    GameOption,
    JsonOption,
    PlayersOption,
    compile_kernels,
    resolve_game,
)

bench = typer.Typer(help="Measure the speed of the engine, search, selfplay and training.", no_args_is_help=True)


class SearchPlacement(StrEnum):
    """Where selfplay searches."""

    AUTO = "auto"
    CUDA = "cuda"
    CORES = "cores"


@bench.command()
def engine(
    game: GameOption = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    games: Annotated[int | None, typer.Option(min=1, help="Games per run (default: about two seconds' worth).")] = None,
    seed: Annotated[int, typer.Option(min=0, help="Seed of the games.")] = 1,
    runs: Annotated[int, typer.Option(min=1, help="Number of runs, alternating between one core and all cores.")] = 5,
    as_json: JsonOption = False,
) -> None:
    """Measure random legal play: plies and games per second, on one core and on all."""
    from ringrift_core.commands.bench.engine import bench_engine, format_engine_report, report_to_dict
    from ringrift_core.game.config_key import ConfigKey

    compile_kernels()
    key = ConfigKey.parse(resolve_game(game, board_type, num_players))
    report = bench_engine(key, games=games, seed=seed, runs=runs)
    typer.echo(json.dumps(report_to_dict(report)) if as_json else format_engine_report(report))


@bench.command("search")
def bench_search(
    game: GameOption = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    model: Annotated[str, typer.Option(help="Position evaluator: heuristic, random, or a net (.pth).")] = "heuristic",
    sims: Annotated[list[int] | None, typer.Option(min=0, help="Simulations (repeatable).")] = None,
    slots: Annotated[int, typer.Option(min=1, max=65_536, help="Positions searched in parallel.")] = 128,
    seed: Annotated[int, typer.Option(min=0, help="Seed of the positions.")] = 1,
    as_json: JsonOption = False,
) -> None:
    """Measure what a search of n simulations costs: positions evaluated, cache hits, batch fill."""
    from ringrift_core.commands.bench.search import bench_search as run
    from ringrift_core.commands.bench.search import format_search_report

    compile_kernels()
    report = run(resolve_game(game, board_type, num_players), model, sims or [16, 64], slots, seed)
    typer.echo(json.dumps(report) if as_json else format_search_report(report))


@bench.command("selfplay")
def bench_selfplay(
    game: Annotated[
        str | None, typer.Option(help="Games, separated by commas, such as hex8_2p,square8_4p; or all.")
    ] = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    size: Annotated[list[str] | None, typer.Option(help="Net sizes (repeatable; default micro and nano).")] = None,
    sims: Annotated[int, typer.Option(min=0, max=100_000, help="Simulations per decision.")] = 16,
    search_version: Annotated[int, typer.Option(min=1, max=2, help="Version of the search.")] = 1,
    search_on: Annotated[
        list[SearchPlacement] | None,
        typer.Option(help="Where to search: cuda, cores, or auto as a job chooses (repeatable; default auto)."),
    ] = None,
    threads: Annotated[int, typer.Option(min=1, max=1024, help="Threads of a search on the cores.")] = 1,
    slots: Annotated[
        int | None, typer.Option(min=1, max=65_536, help="Games at once (default: as many as a job plays).")
    ] = None,
    may_compile: Annotated[
        bool, typer.Option("--compile", help="On a GPU, compile the net if that is faster, as a long job does.")
    ] = False,
    seconds: Annotated[float, typer.Option(min=0.1, help="Length of a run.")] = 8.0,
    runs: Annotated[int, typer.Option(min=1, help="Number of runs; each alternates with a run of the net alone.")] = 5,
    seed: Annotated[int, typer.Option(min=0, max=SEED_MAX, help="Seed for the weights and games.")] = 1,
    as_json: JsonOption = False,
) -> None:
    """Compare the speed of selfplay with that of its net alone, on the GPU if there is one."""
    from ringrift_core.commands.bench import selfplay

    games = resolve_games(game, board_type, num_players)
    compile_kernels()
    options = selfplay.SelfplayBenchOptions(
        sims=sims,
        search_version=search_version,
        seconds=seconds,
        runs=runs,
        threads=threads,
        slots=slots,
        seed=seed,
        may_compile=may_compile,
    )
    results = selfplay.bench_selfplay(games, size or ["micro", "nano"], search_on or [SearchPlacement.AUTO], options)
    if as_json:
        typer.echo(json.dumps(selfplay.build_selfplay_report(games, options, list(results))))
        return
    for line in selfplay.format_selfplay_table(options, results):
        typer.echo(line)


def resolve_games(games: str | None, board_type: str | None, num_players: int | None) -> list[str]:
    """Resolve options as `resolve_game` does, where --game may be a list with commas, or `all`."""
    from ringrift_core.game.config_key import CONFIG_KEYS

    if games is None:
        return [resolve_game(None, board_type, num_players)]
    names = map(str, CONFIG_KEYS) if games.lower() == "all" else games.split(",")
    return [resolve_game(name, board_type, num_players) for name in names]


@bench.command("train")
def bench_train(
    folder: Annotated[
        Path | None, typer.Argument(metavar="[FOLDER]", help="Folder of shards (default: games are generated).")
    ] = None,
    game: GameOption = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    size: Annotated[list[str] | None, typer.Option(help="Net sizes (repeatable; default nano and micro).")] = None,
    batch: Annotated[int, typer.Option(min=2, help="Rows per step.")] = 256,
    steps: Annotated[int, typer.Option(min=1, help="Steps of a run.")] = 40,
    runs: Annotated[
        int, typer.Option(min=1, help="Number of runs; each alternates with a run of a plain PyTorch training loop.")
    ] = 5,
    as_json: JsonOption = False,
) -> None:
    """Compare the speed of training with a bare PyTorch loop; measure each precision and number of threads."""
    from ringrift_core.config.environment import disable_openmp_spinning

    disable_openmp_spinning()  # as in a job; torch reads the setting when it is imported
    from ringrift_core.commands.bench.train import bench_train as run
    from ringrift_core.commands.bench.train import format_train_report

    compile_kernels()
    sizes = size or ["nano", "micro"]
    report = run(resolve_game(game, board_type, num_players), folder, sizes, batch=batch, steps=steps, runs=runs)
    typer.echo(json.dumps(report) if as_json else format_train_report(report))
