"""What a data folder means to commands and scripts: that of a node, of `ringrift up`, or a backup."""

import os
from itertools import count
from pathlib import Path

from managers.machine.node_folder import NodeFolder
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS

GAMES = tuple(map(str, CONFIG_KEYS))
BACKUP_HEADER = "backup.json"

# `os.path` is used below, because the tests of Path raise an error in a folder of another user.


def local_node_name(number: int) -> str:
    """Return the name of a node of `ringrift up`, which is also that of its subfolder. The first `number` is 1."""
    return f"node-{number}"


def resolve_data_dir(path: Path) -> Path:
    """Return the folder of the first node if `path` is that of `ringrift up`, and otherwise `path` itself."""
    first_node = path / local_node_name(1)
    return first_node if is_data_dir(first_node) and not is_data_dir(path) else path


def count_local_nodes(data_dir: Path) -> int:
    """Return the size of the cluster of `ringrift up` whose first node has this folder, or 0 for any other folder."""
    if resolve_data_dir(data_dir.parent) != data_dir:
        return 0
    return next(number for number in count(1) if not is_data_dir(data_dir.parent / local_node_name(number + 1)))


def is_data_dir(path: Path) -> bool:
    """Return whether a folder belongs to a node or is a backup of one."""
    folder = NodeFolder(path)
    return os.path.isdir(folder.log) or os.path.isdir(folder.fetched) or is_backup(path)


def is_backup(path: Path) -> bool:
    """Return whether a folder is a backup in which no node has run."""
    return os.path.isfile(path / BACKUP_HEADER) and not os.path.isdir(NodeFolder(path).log)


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
        raise StorageError(f"{data_dir} is not the data folder of a node; use the --data-dir with which it was started")
    in_use = [path for path in paths if any(path.glob("*.json"))]
    if not in_use:
        raise StorageError(f"{data_dir} has no {content} yet")
    games = sorted({path.name for path in in_use})
    if game is not None and game not in games:
        raise StorageError(f"{data_dir} has no {content} of {game}, only of {', '.join(games)}")
    return [path for path in in_use if game in {None, path.name}]
