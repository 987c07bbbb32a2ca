"""Computes how many of the newest samples a replay window holds."""

# KataGo's power law, with its settings for small runs. The window holds all samples up to WINDOW_MIN, and a shrinking
# share of them after that.
WINDOW_MIN = 250_000
WINDOW_EXPONENT = 0.65
WINDOW_SCALE = 0.4

RECENT_MIN = 50_000
RECENT_SHARE = 0.1  # share of all samples that is recent; from 48 million on, the whole window is smaller
WINDOW_RUNS = 2  # the window of a planned run holds at least this many times its new samples
PLANNED_WINDOW_MAX = 30_000_000  # but no more than this, so that a full disk can be cleared while training is stuck


def replay_window_size(total: int) -> int:
    """Return how many of the newest samples a window holds when `total` samples have been made."""
    if total <= WINDOW_MIN:
        return total

    # Dividing by the power law's slope at WINDOW_MIN makes the window grow by WINDOW_SCALE per sample there.
    slope = WINDOW_EXPONENT * WINDOW_MIN ** (WINDOW_EXPONENT - 1)
    growth = (total**WINDOW_EXPONENT - WINDOW_MIN**WINDOW_EXPONENT) / slope
    return int(WINDOW_MIN + WINDOW_SCALE * growth)


def recent_window_size(total: int, samples: int) -> int:
    """Return the window of a run that draws `samples` samples, when `total` samples have been made.

    Early in training the net improves so quickly that most of the full window comes from much weaker nets. With this
    smaller window, each sample is drawn just as often in total, but sooner after it was played.
    """
    full_size = replay_window_size(max(total, WINDOW_MIN))  # at least WINDOW_MIN, to include samples not yet counted
    return min(full_size, max(RECENT_MIN, samples, int(RECENT_SHARE * total)))


def planned_window_size(total: int, new: int) -> int:
    """Return the window of a planned run, which holds its `new` samples and the newest of the others."""
    return max(recent_window_size(total, 0), min(PLANNED_WINDOW_MAX, WINDOW_RUNS * new))


def reachable_samples(total: int, new: int) -> int:
    """Return how many of the newest samples a running or future run may read, if `new` have not been trained on."""
    return max(replay_window_size(total), planned_window_size(total, new))


def next_window_samples(total: int, new: int, expected_new: int) -> int:
    """Return how many of the present samples the next run reads, if its `new` ones grow to `expected_new` first."""
    coming = max(0, min(expected_new, PLANNED_WINDOW_MAX // WINDOW_RUNS) - new)
    return reachable_samples(total + coming, new + coming) - coming
