"""Shards, windows and runs for tests of the training."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np

from managers.machine.node_folder import NodeFolder
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.spec import TrainingSpec
from ringrift_core.jobs.training import run_training
from ringrift_core.selfplay.played_game import PlayedGame
from ringrift_core.selfplay.shard_io import read_manifest, write_shard
from ringrift_core.training.loading.batch_stream import SampleStream, TrainingSamples
from ringrift_core.training.replay_window.window_builder import ReplayWindow, ShardReader, build_replay_window
from tests.support.builders.played_games import played_games, shard_metadata

KEY = "hex8_2p"
NOON = datetime(2026, 1, 31, 12, 0, 0, tzinfo=UTC)
GAMES = 24  # about 500 rows


@cache
def games(key: str = KEY, count: int = GAMES, seed: int = 1) -> tuple[PlayedGame, ...]:
    """Random games; the same ones for the same arguments."""
    return tuple(played_games(key, count, seed))


def shard(folder: Path, played: Sequence[PlayedGame] | None = None, *, key: str = KEY, **head: Any) -> Path:
    """A shard of some games in a folder; `hour` dates it."""
    hour = head.pop("hour", 0)
    head = {"created_at": NOON + timedelta(hours=hour), **head}
    return write_shard(folder, games(key) if played is None else played, shard_metadata(key, **head))


def give_games(data_dir: Path, count: int) -> Path:
    """Put games into the folder of a node before it starts, as if it had just played them."""
    return shard(NodeFolder(data_dir).shards(KEY), games(count=count), created_at=datetime.now(UTC))


def count_samples(*paths: Path) -> int:
    """Rows of shards, by their manifests."""
    return sum(read_manifest(path).counts.samples for path in paths)


def build_window(*folders: Path, key: str = KEY) -> ReplayWindow:
    """The window of some folders, of any age."""
    return build_replay_window(ShardReader(folders), ConfigKey.parse(key), NOON, None)


def build_stream(*folders: Path, key: str = KEY, **changes: Any) -> SampleStream:
    """The stream of the window of some folders."""
    given: dict[str, Any] = {"batch": 32, "seed": 5, "root_share": 0.2, **changes}
    return SampleStream(ShardReader(folders), build_window(*folders, key=key), **given)


def all_samples(*folders: Path, key: str = KEY) -> TrainingSamples:
    """A whole pass over the rows for training, each once and in no drawn order."""
    stream = build_stream(*folders, key=key)
    return stream._load_training_samples(stream._segments)


def spec(data: Path, out: Path, **changes: Any) -> TrainingSpec:
    """A short run of a nano net."""
    given: dict[str, Any] = {
        "game": KEY,
        "data": (data,),
        "out": out,
        "size": "nano",
        "seed": 3,
        "steps": 6,
        "batch": 16,
        "max_age_hours": 0,
        "save_every": 2,
        "device": "cpu",
        "precision": "fp32",
    }
    given |= {"size": None} if "parent" in changes else {}
    return TrainingSpec(**{**given, **changes})


def train(asked: TrainingSpec, stop_at: int | None = None) -> list[dict[str, Any]]:
    """The reports of a run; `stop_at`: asked to stop after so many steps of it."""
    reports: list[dict[str, Any]] = []
    steps = iter(range(1, 1 << 30))
    run_training(asked, reports.append, lambda: next(steps) == stop_at)
    return reports


def strip_policy_targets(game: PlayedGame) -> PlayedGame:
    """A game without policy targets."""
    seats = game.root_values.shape[1]
    no_rows: dict[str, Any] = {"root_values": np.zeros((0, seats), np.float32), "surprise": np.zeros(0, np.float32)}
    return replace(game, flags=game.flags & ~np.uint8(1), targets=(), **no_rows)
