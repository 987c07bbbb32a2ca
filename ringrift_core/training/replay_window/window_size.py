"""Computes how many of the newest samples a replay window holds."""

# KataGo's power law with its settings for small runs: all samples up to WINDOW_MIN, then a share that shrinks
WINDOW_MIN = 250_000
WINDOW_EXPONENT = 0.65
WINDOW_SCALE = 0.4

RECENT_MIN = 100_000
RECENT_SHARE = 0.1  # of all samples; the window is smaller than this from 48 million samples on


def replay_window_size(total: int) -> int:
    """The number of samples, the newest of `total`, that a window holds."""
    if total <= WINDOW_MIN:
        return total
    slope = WINDOW_EXPONENT * WINDOW_MIN ** (WINDOW_EXPONENT - 1)
    grown = (total**WINDOW_EXPONENT - WINDOW_MIN**WINDOW_EXPONENT) / slope
    return int(WINDOW_MIN + WINDOW_SCALE * grown)


def recent_window_size(total: int, samples: int) -> int:
    """The most samples, the newest of `total`, from which a run of the loop draws its `samples`.

    A young net improves so quickly that most of the window comes from much weaker nets. Each sample is drawn as often
    as with the whole window, but sooner.
    """
    return max(RECENT_MIN, samples, int(RECENT_SHARE * total))
