"""Limits the steps of a run by the amount of data: each sample is drawn a few times, then training waits for new ones.

The draws of a net's ancestors count too, so a chain of short runs cannot overfit the same data (KataGo's train bucket).
A run on folders counts the draws that were made on its shards (`ShardDraws`). A cluster deletes old shards, so its runs
compare totals (`spent_sample_budget`).
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Self

from ringrift_core.errors import PreconditionError

PASSES_MAX = 4.0
DEFAULT_PASSES = 2.0  # passes over the window when no number of steps is given
RECORDED_SHARDS_MAX = 500  # shards that a checkpoint names; all its metadata should fit in a ZIP comment


@dataclass(frozen=True, slots=True)
class ShardDraws:
    """How many samples a net and its ancestors have drawn from which shards.

    Of very many shards, only those with the lowest names are kept. Names are digests, so these are a uniform sample,
    and a shard that was dropped once never returns with too few draws (a bottom-k sketch).
    """

    total: int = 0
    by_shard: Mapping[str, int] = field(default_factory=dict)

    @classmethod
    def parse(cls, stored: object) -> Self:
        """Read the record in a checkpoint's metadata. A net without a valid record has drawn from no known shard."""
        match stored:
            case {"total": int(total), "by_shard": dict(by_shard)} if total > 0:
                return cls(total, {name: draws for name, draws in by_shard.items() if type(draws) is int and draws > 0})
        return cls()

    def add_run(self, draws: int, samples_by_shard: Mapping[str, int]) -> "ShardDraws":
        """Return the record after a run that has spread `draws` evenly over the samples of these shards."""
        window = sum(samples_by_shard.values())
        by_shard = dict(self.by_shard)
        for name, samples in samples_by_shard.items():
            by_shard[name] = by_shard.get(name, 0) + max(1, draws * samples // window)
        return ShardDraws(self.total + draws, dict(sorted(by_shard.items())[:RECORDED_SHARDS_MAX]))

    def count_from(self, shards: Collection[str]) -> int:
        """Return how many of the draws came from the shards with these names."""
        draws = sum(draws for name, draws in self.by_shard.items() if name in shards)
        return self.total * draws // max(1, sum(self.by_shard.values()))


def spent_sample_budget(samples: int, rows_total: int, passes: float) -> int:
    """Return how many of the `samples` that a net and its ancestors have seen count against the data here.

    None of them count if this data could never have supplied so many. The net then comes from elsewhere, and the data
    is new to it.
    """
    return samples if samples <= max(passes, PASSES_MAX) * rows_total else 0


def plan_training_steps(
    *, rows_total: int, window: int, samples_before: int, batch: int, passes: float, wanted: int
) -> int:
    """Return the number of steps for a run. Raises PreconditionError if the data allows too few.

    Args:
        rows_total: Samples ever generated.
        window: Samples in the replay window.
        samples_before: Samples that the net and its ancestors have drawn from this data.
        passes: How often each generated sample may be drawn, on average.
        wanted: The steps requested. 0 asks for DEFAULT_PASSES over the window, as far as the data allows.
    """
    steps_max = int((passes * rows_total - samples_before) // batch)
    if steps_max < max(1, wanted):
        raise PreconditionError(
            f"{rows_total} rows allow {max(0, steps_max)} more steps at batch size {batch}: this net and its "
            f"ancestors have already seen {samples_before} samples (limit: {passes:g} passes per row); play new "
            "games first, or raise --passes"
        )
    return wanted or min(steps_max, default_steps(window, batch))


def default_steps(window: int, batch: int) -> int:
    """Return the steps of a run over a window of so many samples, if neither the user nor the data limits them."""
    return max(1, int(DEFAULT_PASSES * window // batch))
