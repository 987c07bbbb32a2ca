"""Chooses the shards that a training run reads: all of its replay window, or a part of it. Pure.

The selection runs twice. The training node selects among all shards of the cluster, and fetches the result. The run
then selects among the shards in its folders, and gets the same ones. This works because a shard's priority depends only
on the shard itself, the seed and the number of samples ever made, so extra shards do not reorder the others.
"""

import hashlib
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Protocol

from ringrift_core.selfplay.shard_manifest import STEM_DIGITS
from ringrift_core.training.replay_window.window_size import WINDOW_MIN, recent_window_size, replay_window_size

# A run reads at least this many samples, if its window has them. They come from eight merged shards or more, so that no
# single net's games make up most of them.
SAMPLES_READ_MIN = 500_000
STEM_BITS = 4 * STEM_DIGITS


class SelectableShard(Protocol):
    """What the selector needs to know of a shard."""

    @property
    def sha256(self) -> str:
        """The digest of its content."""

    @property
    def at(self) -> int:
        """When it was made, in unix seconds."""

    @property
    def rows(self) -> int:
        """Its number of samples."""

    @property
    def parts(self) -> Collection[str]:
        """For a merged shard, the names of the shards that it was made from."""


class SamplingSettings(Protocol):
    """The settings of a run that the selector needs. Both a training task and a training spec provide them."""

    @property
    def seed(self) -> int:
        """The seed of the run."""

    @property
    def steps(self) -> int:
        """The number of steps, or 0 for as many as the samples allow."""

    @property
    def batch(self) -> int:
        """How many samples it draws for a step."""

    @property
    def rows_made(self) -> int:
        """The number of samples ever made in the cluster, or 0 to count those in the run's folders."""

    @property
    def recent_window(self) -> bool:
        """Whether the run draws only from the newest samples. Repeated runs on fixed games would overfit those."""

    @property
    def window(self) -> int:
        """The number of newest samples from which the run draws, or 0 to derive it from the other settings."""


@dataclass(frozen=True)
class ShardSelector:
    """Selects the shards that a run reads from its replay window."""

    rows_made: int  # samples ever made in the whole cluster
    samples_drawn: int = 0  # steps times batch size; with 0 the run reads the whole window
    seed: int = 0
    recent_window: bool = False
    window: int = 0

    @staticmethod
    def from_run(run: SamplingSettings) -> "ShardSelector":
        """The selector of a run."""
        return ShardSelector(run.rows_made, run.steps * run.batch, run.seed, run.recent_window, run.window)

    @cached_property
    def samples_to_read(self) -> int:
        """The number of samples that the run reads, in whole shards."""
        if not self.samples_drawn:
            return self.window_samples
        return min(self.window_samples, max(SAMPLES_READ_MIN, self.samples_drawn))

    @cached_property
    def window_samples(self) -> int:
        """The size of the window. It assumes at least WINDOW_MIN samples, to include those not yet counted."""
        if self.window:
            return self.window
        if self.recent_window and self.samples_drawn:
            return recent_window_size(self.rows_made, self.samples_drawn)
        return replay_window_size(max(self.rows_made, WINDOW_MIN))

    @cached_property
    def _seed_hash(self) -> int:
        return int(hashlib.sha256(str(self.seed).encode()).hexdigest()[:STEM_DIGITS], 16)

    @cached_property
    def _sampling_hash_threshold(self) -> int:
        """The hash below which a shard is sampled. Its share of all hashes is the share of the window to read."""
        return (self.samples_to_read << STEM_BITS) // self.window_samples

    def is_shard_sampled(self, stem: str) -> bool:
        """Whether the seed picks the shard with this name. Others are used only if these have too few samples."""
        shard_hash = int(stem, 16) ^ self._seed_hash
        return shard_hash < self._sampling_hash_threshold

    def order_by_priority[Shard: SelectableShard](self, shards: Collection[Shard]) -> Iterator[Shard]:
        """Yield shards in the order in which a run takes them: sampled ones, then the others, each newest first."""
        for is_sampled in (True, False):
            group = (shard for shard in shards if self.is_shard_sampled(shard.sha256[:STEM_DIGITS]) is is_sampled)
            yield from sorted(group, key=newest_first_key)

    def select_shards[Shard: SelectableShard](
        self, ordered: Iterable[Shard], is_sound: Callable[[Shard], bool] = lambda _: True
    ) -> list[Shard]:
        """Take shards, as from `order_by_priority`, until they have enough samples; the result has the newest first.

        Skips shards that fail `is_sound`, and the parts of a merged shard that is already selected.
        """
        selection = list[Shard]()
        samples = 0
        merged_stems = set[str]()
        for shard in ordered:
            if shard.sha256[:STEM_DIGITS] in merged_stems or not is_sound(shard):
                continue
            selection.append(shard)
            merged_stems.update(shard.parts)
            samples += shard.rows
            if samples >= self.samples_to_read:
                break
        return sorted(selection, key=newest_first_key)


WHOLE_WINDOW = ShardSelector(rows_made=0)


def newest_first_key(shard: SelectableShard) -> tuple[int, bool, str]:
    """Return the key that sorts shards newest first. At equal times, a merged shard comes before its parts."""
    return -shard.at, not shard.parts, shard.sha256
