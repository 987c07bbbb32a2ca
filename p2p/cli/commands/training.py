"""`ringrift train`, `curve` and `shards`: commands that read stored games, from folders or from a node."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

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
from ringrift_core.nn.architecture_presets import ARCHS
from ringrift_core.system.wall_clock import wall_clock

if TYPE_CHECKING:
    from p2p.cli.cluster_lookup import ClusterLookup
    from ringrift_core.evaluation.ratings.learning_curve import LearningCurve

DataDirOption = Annotated[Path | None, typer.Option(help="Read from the data folder of a node, running or stopped.")]
ParentOption = Annotated[Path | None, typer.Option(help="Net to train from: a file, expert or a net of --data-dir.")]
SizeOption = Annotated[
    str | None,
    typer.Option(help=f"{', '.join(ARCHS)} or BLOCKSxCHANNELS: size of a new net, or size to grow --parent to first."),
]
StepsOption = Annotated[
    int, typer.Option(min=0, help="Training steps (0: two passes over the recent positions, limited by --passes).")
]
ThreadsOption = Annotated[
    int | None,
    typer.Option(min=1, help="Maximum threads per process; fewer where faster (default: half of the cores)."),
]
TrainingSetOption = Annotated[
    list[str] | None,
    typer.Option(
        "--set",
        metavar="PATH=VALUE",
        help="A training setting, such as training.weight_decay=0.001 (repeatable); overrides the other options.",
    ),
]

shards = typer.Typer(help="Inspect and check shards of selfplay games.", no_args_is_help=True)


def train(
    data: Annotated[list[Path] | None, typer.Argument(metavar="FOLDER...", help="Folders of shards.")] = None,
    data_dir: DataDirOption = None,
    game: GameOption = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    out: Annotated[Path, typer.Option(help="Run folder; an unfinished run in it is resumed.")] = Path("runs/1"),
    parent: ParentOption = None,
    size: SizeOption = None,
    steps: StepsOption = 0,
    batch: Annotated[int, typer.Option(min=2, help="Rows per step, summed over all processes.")] = 256,
    learning_rate: Annotated[float, typer.Option(help="Highest learning rate.")] = 2e-3,
    root_share: Annotated[float | None, typer.Option(help="Search weight in value targets (default: 0.05).")] = None,
    passes: Annotated[float, typer.Option(help="Average number of times a position may be used in training.")] = 4.0,
    max_age_hours: Annotated[
        float, typer.Option(help="Refuse to train if the newest shard is older than this many hours (0: no limit).")
    ] = 48.0,
    save_every: Annotated[int, typer.Option(min=1, help="Steps between saved states.")] = 500,
    precision: Annotated[
        str, typer.Option(help="auto, fp32 or bf16; auto uses the faster one, measured once on this machine.")
    ] = "auto",
    device: Annotated[str, typer.Option(help="auto, cpu or cuda.")] = "auto",
    processes: Annotated[
        int, typer.Option(min=1, max=64, help="Training processes (ranks), started by torchrun; one per GPU.")
    ] = 1,
    threads: ThreadsOption = None,
    assignments: TrainingSetOption = None,
    seed: Annotated[int | None, typer.Option(min=0, max=SEED_MAX, help="Seed (default: a new one).")] = None,
    as_json: JsonOption = False,
) -> None:
    """Train a net on shards; writes a candidate with its lineage."""
    from ringrift_core.commands.train import default_threads, parse_training_overrides, run_train_command
    from ringrift_core.training.run_files.run_folder import COMMAND_LOCK_FILE, lock_run_folder

    game = _choose_game(data_dir, game, board_type, num_players)
    options = {
        "game": game,
        "out": out,
        "parent": parent and _locate_parent(parent, data_dir, game),
        "size": size,
        "steps": steps,
        "batch": batch,
        "learning_rate": learning_rate,
        "passes": passes,
        "max_age_hours": max_age_hours,
        "save_every": save_every,
        "precision": precision,
        "device": device,
        "threads": threads or default_threads(processes),
    }
    if root_share is not None:
        options["root_share"] = root_share
    options |= parse_training_overrides(assignments or [])
    with lock_run_folder(out, COMMAND_LOCK_FILE), _open_training_shards(data, data_dir, game, out) as folders:
        compile_kernels()
        options["data"] = folders
        raise typer.Exit(run_train_command(options, seed=seed, processes=processes, as_json=as_json))


def curve(
    results: Annotated[list[Path] | None, typer.Argument(help="Folders of matches, or match files.")] = None,
    data_dir: DataDirOption = None,
    svg: Annotated[str | None, typer.Option(help="Write a picture to this file (- for standard output).")] = None,
    game: Annotated[
        str | None, typer.Option(help="Config key, such as hex8_2p (default: the only game found).")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Show how nets got stronger: win rates and Elo over a node's compute time, or over the selfplay behind them."""
    from managers.files.data_folders import list_match_folders
    from ringrift_core.commands.learning_curve import show_learning_curve

    _require_paths_or_data_dir(results, data_dir)
    if data_dir is None:
        typer.echo(show_learning_curve(results or [], svg, game, as_json=as_json))
        return
    game = game or _find_trained_game(data_dir, list_match_folders(data_dir))
    results = list_match_folders(data_dir, game and resolve_game(game, None, None))
    apply_ratings = partial(_apply_cluster_ratings, data_dir)
    typer.echo(show_learning_curve(results, svg, game, as_json=as_json, apply_ratings=apply_ratings))


def _apply_cluster_ratings(data_dir: Path, curve: "LearningCurve") -> "LearningCurve":
    from managers.audit.valid_ratings import with_valid_ratings
    from managers.machine.node_folder import NodeFolder
    from p2p.cli.stored_node import peek_stored_state
    from ringrift_core.evaluation.ratings.learning_curve import move_to_ladder

    learner = with_valid_ratings(peek_stored_state(NodeFolder(data_dir.absolute()))).learner(str(curve.tally.key))
    core_hours = {sha256: 0.0 for sha256, net in learner.nets.items() if net.job is None}  # not trained here
    core_hours |= {run.sha256: run.core_hours for run in learner.history if run.core_hours is not None}
    return move_to_ladder(curve, learner.ladder_ratings, core_hours)


@shards.command("stats")
def shards_stats(
    folder: Annotated[Path | None, typer.Argument(metavar="FOLDER", help="A folder of shards.")] = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Describe the games of a folder or a node: their lengths, wins by seat, endings and variety of openings."""
    from ringrift_core.commands.shard_statistics import describe_shards

    typer.echo(describe_shards(_find_shard_folders([folder] if folder else None, data_dir), as_json=as_json))


@shards.command("ls")
def shards_ls(
    folder: Annotated[Path | None, typer.Argument(metavar="FOLDER", help="A folder of shards.")] = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """List the shards of a folder or a node, damaged manifests included."""
    from ringrift_core.commands.inspect_shards import list_shards

    list_shards(_find_shard_folders([folder] if folder else None, data_dir), wall_clock(), typer.echo, as_json=as_json)


@shards.command("check")
def shards_check(
    paths: Annotated[list[Path] | None, typer.Argument(help="Files, or folders to search.")] = None,
    data_dir: DataDirOption = None,
    quarantine: Annotated[bool, typer.Option("--quarantine", help="Move faulty shards to quarantine/.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Check shards: digests, rules, every game replayed, duplicates within a folder."""
    from ringrift_core.commands.inspect_shards import check_shards

    paths = _find_shard_folders(paths, data_dir)
    compile_kernels()
    raise typer.Exit(check_shards(paths, wall_clock(), typer.echo, move=quarantine, as_json=as_json))


@shards.command("show")
def shards_show(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="A shard; with --data-dir, its name.")],
    game: Annotated[
        int | None, typer.Argument(metavar="[GAME]", help="Number of a game in the shard, starting at 0.")
    ] = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Show the manifest of a shard, or a game of it ply by ply with its policy targets."""
    from ringrift_core.commands.inspect_shards import show_shard

    if data_dir is not None:
        paths = [folder / f"{file.stem}.npz" for folder in _find_shard_folders(None, data_dir)]
        file = next(filter(Path.exists, paths), paths[0])
    compile_kernels()
    show_shard(file, game, typer.echo, as_json=as_json)


def _require_paths_or_data_dir(paths: object, data_dir: Path | None) -> None:
    if bool(paths) == (data_dir is not None):
        raise typer.BadParameter("specify either the folders to read, or a node's --data-dir")


def _find_shard_folders(paths: list[Path] | None, data_dir: Path | None, game: str | None = None) -> list[Path]:
    from managers.files.data_folders import list_shard_folders

    _require_paths_or_data_dir(paths, data_dir)
    return list_shard_folders(data_dir, game) if data_dir else paths or []


def _choose_game(data_dir: Path | None, game: str | None, board_type: str | None, num_players: int | None) -> str:
    from managers.files.data_folders import infer_game, list_shard_folders

    if data_dir is not None and (game, board_type, num_players) == (None, None, None):
        return _find_trained_game(data_dir, list_shard_folders(data_dir)) or infer_game(data_dir)
    return resolve_game(game, board_type, num_players)


def _find_trained_game(data_dir: Path, folders: list[Path]) -> str | None:
    """If the folders hold several games and the cluster still trains only one of them, return that game."""
    from managers.machine.node_folder import NodeFolder

    stored_games = {folder.name for folder in folders}
    if len(stored_games) < 2 or not NodeFolder(data_dir).node_state.exists():
        return None
    trained_games = stored_games.intersection(_look_up_cluster(data_dir).games)
    return trained_games.pop() if len(trained_games) == 1 else None


def _look_up_cluster(data_dir: Path) -> "ClusterLookup":
    from p2p.cli.cluster_lookup import ClusterLookup
    from p2p.cli.target_node import NodeTarget

    return ClusterLookup(NodeTarget(data_dir=data_dir))


def _locate_parent(parent: Path, data_dir: Path | None, game: str) -> Path:
    from ringrift_core.game.config_key import ConfigKey
    from ringrift_core.players.names import net_file_path

    if data_dir is not None:
        cluster = _look_up_cluster(data_dir)
        parent = Path(cluster.localize_player(str(parent), game))
    return net_file_path(parent, ConfigKey.parse(game))


@contextmanager
def _open_training_shards(
    paths: list[Path] | None, data_dir: Path | None, game: str, run: Path
) -> Iterator[tuple[Path, ...]]:
    from managers.machine.node_folder import NodeFolder
    from ringrift_core.commands.shard_links import hardlink_shards
    from ringrift_core.commands.train import expand_shard_folders

    folders = _find_shard_folders(paths, data_dir, game)
    if data_dir is not None:
        with hardlink_shards(folders, run, lambda text: typer.echo(text, err=True)) as snapshot:
            yield snapshot
        return

    # Tell a user who has named only a node's own shards that it also has those of other nodes.
    given_folders = {path.resolve() for path in expand_shard_folders(folders, game)}
    for node in {NodeFolder(parent) for path in given_folders for parent in path.parents}:
        fetched_folder = node.fetched_shards(game)
        if node.shards(game) in given_folders and fetched_folder not in given_folders and fetched_folder.is_dir():
            typer.echo(f"note: this leaves out the games of other nodes; --data-dir {node.root} uses all", err=True)
    yield tuple(folders)
