"""Commits the window of a training run: the list of shards that it reads (docs/formats/training.md).

shard_selector.py chooses the shards. This module checks them, and replaces an unusable one with the next in order.
Samples played by the heuristic are used only until nets have generated NET_SAMPLES_MIN. The window lists its shards by
digest and a run reads exactly those, so the same window and seed give the same net.
"""

import hashlib
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import Annotated, Literal, NoReturn, Self

from pydantic import BaseModel, ConfigDict, Field, ValidationError, model_validator

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.selfplay.shard_io import Shard
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, GAMES_MAX, SAMPLES_MAX, STEM_DIGITS
from ringrift_core.storage import read_bounded
from ringrift_core.training.replay_window.manifest_scanner import ScannedShard, ShardScanner
from ringrift_core.training.replay_window.replay_cache import ReplayCache
from ringrift_core.training.replay_window.shard_selector import WHOLE_WINDOW, ShardSelector
from ringrift_core.training.replay_window.shard_validator import ShardValidator, read_first_intact_copy
from ringrift_core.training.run_files.run_folder import WINDOW_BYTES_MAX
from ringrift_core.training.sample_reuse import ShardDraws

# Once nets have made this many samples, a window leaves out those of the heuristic, which have less to teach.
NET_SAMPLES_MIN = 40_000

Digest = Annotated[str, Field(pattern="^[0-9a-f]{64}$")]
Count = Annotated[int, Field(ge=0, le=1 << 53)]  # exact as a float


class BaseWindowRecord(BaseModel):
    """Base of the records in a window's file."""

    model_config = ConfigDict(frozen=True, extra="forbid")


class WindowShard(BaseWindowRecord):
    """A shard of the window."""

    sha256: Digest  # digest of the `.npz` file
    games: Annotated[int, Field(ge=1, le=GAMES_MAX)]
    samples: Annotated[int, Field(ge=1, le=SAMPLES_MAX)]
    duplicates: tuple[Count, ...] = ()  # numbers of the games that are also earlier in this shard or in a newer one
    searched_by_net: bool  # False for the heuristic, whose root values say little about the winner

    @model_validator(mode="after")
    def _check_duplicate_indices(self) -> Self:
        if any(number >= self.games for number in self.duplicates):
            raise ValueError(f"duplicates: a game number is out of range; the shard has {self.games} games")
        return self

    @property
    def stem(self) -> str:
        """Its name."""
        return self.sha256[:STEM_DIGITS]

    @property
    def file_name(self) -> str:
        """Its file name."""
        return f"{self.stem}{ARRAYS_SUFFIX}"


class RejectedShard(BaseWindowRecord):
    """A shard that was left out, and why."""

    file: str
    reason: str


class ReplayWindow(BaseWindowRecord):
    """A committed window. Totals count all shards in the store that were not refused, also those outside the window."""

    form: Literal["ringrift.window/1", "ringrift.window/2"] = "ringrift.window/1"  # 2 has `spent_draws`
    config_key: str
    rules_digest: Digest
    shards: Annotated[tuple[WindowShard, ...], Field(min_length=1)]  # the newest first
    newest_at: datetime
    oldest_at: datetime
    games_total: Count
    rows_total: Count
    evaluations_total: Count  # positions that nets evaluated in selfplay
    refused: tuple[RejectedShard, ...] = ()
    # What the parent and its ancestors have drawn from the shards in the store. None if the store is not all the data.
    spent_draws: Annotated[Count | None, Field(exclude_if=lambda draws: draws is None)] = None

    @model_validator(mode="after")
    def _check_unique_shards(self) -> Self:
        if len({shard.sha256 for shard in self.shards}) < len(self.shards):
            raise ValueError("a shard is listed twice")
        return self

    @property
    def sample_count(self) -> int:
        """Samples in the window, duplicates included."""
        return sum(shard.samples for shard in self.shards)

    @property
    def distinct_sample_estimate(self) -> int:
        """Samples in the window without duplicates, if all games of a shard were equally long."""
        return sum(shard.samples * (shard.games - len(shard.duplicates)) // shard.games for shard in self.shards)

    @property
    def game_count(self) -> int:
        """Games in the window, duplicates included."""
        return sum(shard.games for shard in self.shards)

    def to_json(self) -> bytes:
        """The window as JSON."""
        return self.model_dump_json(indent=1).encode()

    @property
    def sha256(self) -> str:
        """The digest of its JSON, which identifies the window."""
        return hashlib.sha256(self.to_json()).hexdigest()


def read_window(path: Path) -> ReplayWindow:
    """Read a committed window. Raises StorageError if the file is not a window."""
    try:
        return ReplayWindow.model_validate_json(read_bounded(path, WINDOW_BYTES_MAX), strict=True)
    except ValidationError as error:
        first_error = error.errors()[0]
        detail = f"{'.'.join(map(str, first_error['loc']))}: {first_error['msg']}"
        raise StorageError(f"not a valid window (the list of shards to train on): {detail}", path=path) from None


@dataclass(frozen=True, slots=True)
class ShardReader:
    """Reads a window's shards from whichever folder has them."""

    folders: tuple[Path, ...]

    def read(self, wanted: WindowShard) -> Shard:
        """Read a shard of a window. Raises StorageError if it is missing or differs from the window's entry."""
        paths = [folder / wanted.file_name for folder in self.folders if (folder / wanted.file_name).exists()]
        if not paths:
            raise StorageError(
                f"{wanted.file_name} is part of this run's training data, but was not found in "
                f"{', '.join(map(str, self.folders))}; restore it, or start a new run"
            )
        shard = read_first_intact_copy(paths)
        counts = shard.manifest.counts
        if (shard.manifest.blob.sha256, counts.games, counts.samples) != (wanted.sha256, wanted.games, wanted.samples):
            raise StorageError(
                f"{paths[0]} differs from the shard listed in this run's training data; restore the original, or "
                "start a new run"
            )
        return shard


@dataclass(frozen=True, slots=True)
class GeneratedDataTotals:
    """How much data had been generated when a net was trained, according to its checkpoint."""

    samples: int = 0
    evaluations: int = 0
    draws: ShardDraws | None = None  # None: there is no such net


def build_replay_window(
    store: ShardReader,
    key: ConfigKey,
    now: datetime,
    age_max: timedelta | None,
    choice: ShardSelector = WHOLE_WINDOW,
    past: GeneratedDataTotals = GeneratedDataTotals(),
    cores: int = 1,
) -> ReplayWindow:
    """Select and validate the shards for a run. Raises StorageError if there is nothing to train on.

    Damaged or foreign shards are left out, and listed with the reason.

    Args:
        age_max: Limits the age of the newest shard. Data that no longer grows is treated as a fault.
        choice: Selects the shards. If its `rows_made` is 0, the samples in `store` are counted instead.
        past: The totals at the time when the parent net was trained.
        cores: The number of threads that replay games, which takes most of the time.
    """
    scanner = ShardScanner(store.folders, key, () if past.draws is None else past.draws.by_shard)
    rows_made = choice.rows_made
    if not rows_made:
        scanner.read_all_manifests()
        choice = replace(choice, rows_made=sum(shard.rows for shard in scanner.scanned_shards))

    chosen_shards, validator = _select_usable_shards(scanner, choice, ReplayCache(key), cores)
    refused = sorted([*((path.name, reason) for path, reason in scanner.refused.items()), *validator.refused.values()])
    if not chosen_shards:
        _raise_no_samples(store, key, refused)
    newest_at = chosen_shards[0].manifest.header.created_at
    if age_max is not None:
        _check_age(key, now - newest_at, age_max)

    # If samples were made beyond those scanned, extrapolate the totals from the chosen shards alone: how many
    # others were scanned depends on the number of cores.
    counted_shards = [shard for shard in scanner.scanned_shards if shard.sha256 not in validator.refused]
    rows_total = sum(shard.rows for shard in counted_shards)
    if rows_total < rows_made:
        rows_total = rows_made
        counted_shards = chosen_shards
    counted_games = sum(shard.manifest.counts.games for shard in counted_shards)
    counted_samples = sum(shard.rows for shard in counted_shards)
    spent_draws = None if rows_made or past.draws is None else past.draws.count_from(scanner.found)
    return ReplayWindow(
        form="ringrift.window/1" if spent_draws is None else "ringrift.window/2",
        spent_draws=spent_draws,
        config_key=str(key),
        rules_digest=RULES_DIGEST,
        shards=tuple(_to_window_shard(shard, validator.duplicates[shard.sha256]) for shard in chosen_shards),
        newest_at=newest_at,
        oldest_at=chosen_shards[-1].manifest.header.created_at,
        games_total=counted_games * rows_total // counted_samples,
        rows_total=rows_total,
        evaluations_total=_estimate_total_net_evals(counted_shards, rows_total, past),
        refused=tuple(RejectedShard(file=file, reason=reason) for file, reason in refused),
    )


def _select_usable_shards(
    scanner: ShardScanner, selector: ShardSelector, replays: ReplayCache, cores: int
) -> tuple[list[ScannedShard], ShardValidator]:
    """Return the selected shards, and the validator with its findings."""
    # This pipeline is lazy: scanning and replaying stop once enough samples are selected.
    with ThreadPoolExecutor(cores) as pool:
        validator = ShardValidator(pool, cores, replays)
        ordered = validator.iter_validating_ahead(_prefer_net_over_heuristic(scanner.iter_by_priority(selector)))
        chosen_shards = selector.select_shards(ordered, validator.is_usable)
        pool.shutdown(cancel_futures=True)
    replays.save()
    return chosen_shards, validator


def _raise_no_samples(store: ShardReader, key: ConfigKey, refused: list[tuple[str, str]]) -> NoReturn:
    problem = f"no rows of {key} to train on in {', '.join(map(str, store.folders))}"
    if not refused:
        raise StorageError(f"{problem}; create some with `ringrift selfplay`")
    file, reason = refused[0]
    raise StorageError(f"{problem}; {file}: {reason}")


def _check_age(key: ConfigKey, age: timedelta, age_max: timedelta) -> None:
    if age > age_max:
        hour = timedelta(hours=1)
        raise StorageError(
            f"the newest shard of {key} is {age / hour:.0f} hours old (limit: {age_max / hour:.0f}): "
            "play new games, or use --max-age-hours 0 to train on old ones"
        )


def _to_window_shard(shard: ScannedShard, duplicates: tuple[int, ...]) -> WindowShard:
    return WindowShard(
        sha256=shard.sha256,
        games=shard.manifest.counts.games,
        samples=shard.rows,
        duplicates=duplicates,
        searched_by_net=shard.manifest.searched_by_net,
    )


def _prefer_net_over_heuristic(shards: Iterable[ScannedShard]) -> Iterator[ScannedShard]:
    """Yield the shards that nets have made, then those of the heuristic if nets have made too few samples."""
    heuristic_shards = list[ScannedShard]()
    net_samples = 0
    for shard in shards:
        if shard.manifest.searched_by_net:
            net_samples += shard.rows
            yield shard
        else:
            heuristic_shards.append(shard)
    if net_samples < NET_SAMPLES_MIN:
        yield from heuristic_shards


def _estimate_total_net_evals(shards: list[ScannedShard], rows_total: int, past: GeneratedDataTotals) -> int:
    """Estimate how many positions nets have evaluated in all selfplay. It is exact if `shards` has all samples."""
    net_shards = [shard for shard in shards if shard.manifest.searched_by_net]
    evaluations = sum(shard.manifest.header.evaluations for shard in net_shards)
    if sum(shard.rows for shard in shards) >= rows_total:
        return evaluations

    # Assume that each sample since the parent's training took as many evaluations as a sample in `net_shards`.
    baseline = past if past.samples <= rows_total else GeneratedDataTotals()
    new_samples = rows_total - baseline.samples
    net_samples = sum(shard.rows for shard in net_shards)
    return baseline.evaluations + new_samples * evaluations // max(1, net_samples)
