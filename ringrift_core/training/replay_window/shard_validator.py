"""Checks the shards of a window before a run begins: they are read, replayed and compared, on several cores.

`find_quality_problem` finds shards that are undamaged but unfit for training. It looks at all games of a shard
together; each check covers a fault of selfplay that is known from other projects and that no other check notices.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Executor, Future
from contextlib import suppress
from pathlib import Path

import numpy as np

from ringrift_core.errors import StorageError
from ringrift_core.selfplay.shard_arrays import counts_to_offsets
from ringrift_core.selfplay.shard_errors import ShardError
from ringrift_core.selfplay.shard_io import Shard, read_shard
from ringrift_core.training.replay_window.manifest_scanner import ScannedShard
from ringrift_core.training.replay_window.replay_cache import ReplayCache

GAMES_MIN = 50  # wins and lengths are checked only in shards with at least this many games
WIN_SHARE_MAX = 0.9  # no agent may win a larger share of the games
CHOICES_MIN = 10  # the median game must have at least this many choices
SAMPLES_MIN = 200  # policy targets are checked only in shards with at least this many
SOFT_SHARE_MIN = 0.05  # at least this share of the policy targets must cover more than one decision


class ShardValidator:
    """Decides which shards are fit to train on, and finds games that are in several of them."""

    def __init__(self, pool: Executor, cores: int, replays: ReplayCache | None = None) -> None:
        self.duplicates: dict[str, tuple[int, ...]] = {}  # indices of the repeated games in each fit shard, by digest
        self.refused: dict[str, tuple[str, str]] = {}  # file and reason of the unfit ones, by digest
        self._seen_games: set[str] = set()
        self._pool = pool
        self._cores = cores
        self._replays = replays
        self._checks: dict[str, Future[list[str]]] = {}

    def iter_validating_ahead(self, shards: Iterable[ScannedShard]) -> Iterator[ScannedShard]:
        """Yield shards, and let the other cores check the next ones meanwhile."""
        pending = deque[ScannedShard]()
        for shard in shards:
            self._checks[shard.sha256] = self._pool.submit(_verify_and_list_games, shard, self._replays)
            pending.append(shard)
            if len(pending) == self._cores:
                yield pending.popleft()
        yield from pending

    def is_usable(self, shard: ScannedShard) -> bool:
        """Whether a shard passed its checks and has at least one game that no previously checked shard has."""
        try:
            game_ids = self._checks.pop(shard.sha256).result()
            duplicates = tuple(number for number, game in enumerate(game_ids) if self._check_and_mark_seen(game))
            if len(duplicates) == len(game_ids):
                raise StorageError("all its games are also in newer shards")  # noqa: TRY301 - as the other faults
        except StorageError as error:
            self.refused[shard.sha256] = shard.paths[0].name, error.problem
            return False
        self.duplicates[shard.sha256] = duplicates
        return True

    def _check_and_mark_seen(self, game: str) -> bool:
        was_seen = game in self._seen_games
        self._seen_games.add(game)
        return was_seen


def _verify_and_list_games(scanned: ScannedShard, replays: ReplayCache | None) -> list[str]:
    """Replay a shard and return the ids of its games. Raises StorageError if it is unfit for training."""
    shard = read_first_intact_copy(scanned.paths)
    if replays is None:
        shard.replayer().check_all_games()
    else:
        replays.check_games(shard)
    if problem := find_quality_problem(shard):
        raise StorageError(problem)
    return shard.game_ids()


def find_quality_problem(shard: Shard) -> str:
    """Return why a shard is unfit for training, or "" if it is fit."""
    columns = shard.columns
    if len(shard) >= GAMES_MIN:
        wins = np.bincount(columns.winners, minlength=2)
        if wins.max() > WIN_SHARE_MAX * len(shard):
            return f"agent {wins.argmax()} wins {wins.max()} of {len(shard)} games"
        if np.median(columns.counts) < CHOICES_MIN:
            return f"its games are suspiciously short: a median of {np.median(columns.counts):.0f} choices per game"

    samples = len(columns.policy_counts)
    if samples >= SAMPLES_MIN:
        offsets = counts_to_offsets(columns.policy_counts)
        is_soft = np.add.reduceat((columns.policy > 0).astype(np.int64), offsets[:-1]) > 1
        share = is_soft.mean()
        if share < SOFT_SHARE_MIN:
            return f"its selfplay seems broken: only {share:.1%} of its policy targets cover more than one decision"
    return ""


def read_first_intact_copy(paths: Sequence[Path]) -> Shard:
    """Read the first undamaged copy of a shard. If all are damaged, raise the last one's ShardError."""
    for path in paths[:-1]:
        with suppress(ShardError):
            return read_shard(path)
    return read_shard(paths[-1])
