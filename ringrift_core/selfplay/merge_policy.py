"""Decides which shards are merged, and when: shared by shard_merge.py and the node, which loads no numerical code.

A training run reads whole shards, chosen from its replay window (training/replay_window/shard_selector.py). Merged
shards stay small, so that the chosen ones come from many parts of the window. Shards that are already large, such as
those from GPUs, have a higher size limit and are merged only after a day. On machines that play so fast, they have left
the window by then.
"""

PARTS_MIN = 8  # merging fewer shards is not worth the copying
MERGED_SAMPLES_MAX = 60_000  # size limit of an ordinary merged shard
# A shard above this size counts as large: PARTS_MIN such shards do not fit in an ordinary merged shard.
LARGE_SAMPLES = MERGED_SAMPLES_MAX // PARTS_MIN
LARGE_SAMPLES_MAX = 500_000  # size limit of a shard that is merged from large shards
# Large shards are merged at this age. It is counted from the newest shard, because selfplay may be paused.
LARGE_AGE_S = 86_400.0


def merged_samples_max(samples: int) -> int:
    """Return the size limit of a merged shard whose first part has `samples` samples."""
    return LARGE_SAMPLES_MAX if samples > LARGE_SAMPLES else MERGED_SAMPLES_MAX


def is_merge_due(samples: int, at: float, newest: float, before: float) -> bool:
    """Whether a shard of this size, made at time `at`, may be merged with others that were made earlier than `before`.

    `newest` is when the newest shard of the folder was made. All times are in unix seconds.
    """
    return at < before and (samples <= LARGE_SAMPLES or at < newest - LARGE_AGE_S)
