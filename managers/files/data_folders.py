"""Finds the games and matches in the data folder of a node, running or stopped, for commands and scripts."""

from pathlib import Path

from managers.machine.node_folder import NodeFolder
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS

GAMES = tuple(map(str, CONFIG_KEYS))


def is_data_dir(path: Path) -> bool:
    """Return whether a folder belongs to a node or is a backup of one."""
    folder = NodeFolder(path)
    return folder.log.is_dir() or folder.fetched.is_dir()


def list_shard_folders(data_dir: Path, game: str | None = None) -> list[Path]:
    """Return the folders with the games that a node has played or fetched. Raises StorageError if there are none."""
    folder = NodeFolder(data_dir)
    paths = [path for name in GAMES for path in (folder.shards(name), folder.fetched_shards(name))]
    return _select_nonempty(data_dir, paths, game, "games")


def list_match_folders(data_dir: Path, game: str | None = None) -> list[Path]:
    """Return the folders with a node's matches. Raises StorageError if there are none."""
    return _select_nonempty(data_dir, list(map(NodeFolder(data_dir).results, GAMES)), game, "matches")


def infer_game(data_dir: Path) -> str:
    """Return the only game of which a node has shards. Raises StorageError if it has none or several."""
    games = sorted({path.name for path in list_shard_folders(data_dir)})
    if len(games) > 1:
        raise StorageError(f"{data_dir} has games of {', '.join(games)}; specify which game to use")
    return games[0]


def _select_nonempty(data_dir: Path, paths: list[Path], game: str | None, content: str) -> list[Path]:
    if not is_data_dir(data_dir):
        node = next(filter(is_data_dir, sorted(data_dir.glob("node-*"))), None)
        advice = f"use {node}" if node else "use the --data-dir with which the node was started"
        raise StorageError(f"{data_dir} is not the data folder of a node; {advice}")
    in_use = [path for path in paths if any(path.glob("*.json"))]
    if not in_use:
        raise StorageError(f"{data_dir} has no {content} yet")
    games = sorted({path.name for path in in_use})
    if game is not None and game not in games:
        raise StorageError(f"{data_dir} has no {content} of {game}, only of {', '.join(games)}")
    return [path for path in in_use if game in {None, path.name}]
