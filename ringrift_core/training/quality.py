"""Finds shards that are undamaged but unfit for training, because the selfplay that made them seems broken.

Digests and replay are checked elsewhere. The checks here look at all games of a shard together; each one covers a fault
of selfplay that is known from other projects and that no other check notices.
"""

import numpy as np

from ringrift_core.selfplay.shard import Shard
from ringrift_core.selfplay.shard_columns import counts_to_offsets

GAMES_MIN = 50  # fewer games show no pattern
WIN_SHARE_MAX = 0.9  # of one agent
CHOICES_MIN = 10  # choices in the median game
SAMPLES_MIN = 200  # fewer policy targets are not checked
SOFT_SHARE_MIN = 0.05  # of policy targets that give weight to more than one decision


def find_quality_problem(shard: Shard) -> str:
    """The reason why a shard is unfit for training; "" when it is fit."""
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
        soft = np.add.reduceat((columns.policy > 0).astype(np.int64), offsets[:-1]) > 1
        if soft.mean() < SOFT_SHARE_MIN:
            return (
                f"its selfplay seems broken: only {soft.mean():.1%} of its policy targets cover more than one decision"
            )
    return ""
