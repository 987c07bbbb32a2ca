"""Stored selfplay games as NumPy arrays."""

import os
import warnings
from collections.abc import Iterator, Sequence
from dataclasses import fields, replace
from itertools import groupby
from pathlib import Path
from typing import Any

import numpy as np

from managers.files.data_folders import infer_game, is_data_dir, list_shard_folders, resolve_data_dir
from ringrift_core.errors import InvalidArgumentError, StorageError
from ringrift_core.game.batch import RaggedIds
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.selfplay.samples import Samples
from ringrift_core.selfplay.shard_errors import ShardError
from ringrift_core.selfplay.shard_io import Shard
from ringrift_core.selfplay.shard_manifest import MANIFEST_SUFFIX
from ringrift_core.training.replay_window.manifest_scanner import ShardScanner
from ringrift_core.training.replay_window.shard_selector import newest_first_key
from ringrift_core.training.replay_window.shard_validator import read_first_intact_copy


def load_samples(folder: str | Path, game: str | None = None, *, max_games: int | None = None) -> Samples:
    """Load everything that `iter_samples` yields into one batch in memory."""
    return _concatenate(list(iter_samples(folder, game, max_games=max_games)))


def iter_samples(
    folder: str | Path, game: str | None = None, *, max_games: int | None = None, batch_games: int = 256
) -> Iterator[Samples]:
    """Yield the training samples in a node's data folder or a folder of shards, newest shard first.

    A batch has at most `batch_games` games. Each game occurs once, and `row_of[:, 0]` numbers the games across all
    batches. `game` is optional for a node that has only one. A damaged shard is skipped with a warning. Raises
    StorageError if there are no games.
    """
    if batch_games < 1 or (max_games is not None and max_games < 1):
        raise InvalidArgumentError("max_games and batch_games must be at least 1")
    root = resolve_data_dir(Path(folder).expanduser())
    if game is None and any(root.glob("*.npz")):
        raise InvalidArgumentError('a folder of shards may hold several games; specify one, such as game="hex8_2p"')
    key = ConfigKey.parse_typed(game or infer_game(root))
    folders = list_shard_folders(root, str(key)) if is_data_dir(root) else [root]

    seen_ids = set[str]()
    count = 0
    for shard in _read_shards(folders, key):
        for span in _unseen_game_ranges(shard, seen_ids, batch_games):
            games = span if max_games is None else span[: max_games - count]
            batch = shard.samples(games.start, games.stop)
            yield replace(batch, row_of=batch.row_of + np.array([count - games.start, 0]))
            count += len(games)
            if count == max_games:
                return
    if not count:
        raise StorageError(f"{root} has no games of {key}; use a node's data folder or a folder of shards")


def _read_shards(folders: Sequence[Path], key: ConfigKey) -> Iterator[Shard]:
    """Yield each intact shard once, newest first, and warn about damaged ones.

    If a shard has vanished, the folders are listed again, because a running node merges small shards into new ones.
    """
    visited_digests = set[str]()
    has_changed = True
    while has_changed:
        scanner = ShardScanner(folders, key)
        scanner.read_all_manifests()
        problems = dict(scanner.refused)
        for entry in sorted(scanner.scanned_shards, key=newest_first_key):
            if entry.sha256 not in visited_digests:
                visited_digests.add(entry.sha256)
                try:
                    yield read_first_intact_copy(entry.paths)
                except ShardError as error:
                    problems[entry.paths[-1]] = error.problem

        # A shard whose manifest is gone has vanished; the others are damaged.
        damaged_paths = [path for path in problems if os.path.lexists(path.with_suffix(MANIFEST_SUFFIX))]
        for path in damaged_paths:
            warnings.warn(f"skipped {path}: {problems[path]}", stacklevel=3)
        has_changed = len(damaged_paths) < len(problems)


def _unseen_game_ranges(shard: Shard, seen_ids: set[str], length_max: int) -> Iterator[range]:
    """Yield the ranges of consecutive games that are not in `seen_ids` yet, and add their ids to it."""
    flags = []
    for game_id in shard.game_ids():
        flags.append(game_id not in seen_ids)
        seen_ids.add(game_id)

    stop = 0
    for is_new, run in groupby(flags):
        start = stop
        stop = stop + len(list(run))
        if is_new:
            yield from (range(first, min(first + length_max, stop)) for first in range(start, stop, length_max))


def _concatenate(batches: Sequence[Samples]) -> Samples:
    names = [field.name for field in fields(Samples) if field.name != "legal"]
    arrays: dict[str, Any] = {name: np.concatenate([getattr(batch, name) for batch in batches]) for name in names}
    offsets = np.concatenate([[0], *(np.diff(batch.legal.offsets) for batch in batches)]).cumsum()
    return Samples(legal=RaggedIds(np.concatenate([batch.legal.ids for batch in batches]), offsets), **arrays)
