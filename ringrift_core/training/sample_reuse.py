"""Limits the steps of a run by the amount of data: each sample is drawn a few times, then training waits for new ones.

The draws of a net's ancestors count too, so a chain of short runs cannot overfit the same data (KataGo's train bucket).
"""

from ringrift_core.errors import PreconditionError

PASSES_MAX = 4.0
DEFAULT_PASSES = 2.0  # passes over the window when no number of steps is given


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
        samples_before: Samples that the net and its ancestors have drawn so far.
        passes: How often each generated sample may be drawn, on average.
        wanted: The steps requested. 0 asks for DEFAULT_PASSES over the window, as far as the data allows.
    """
    samples_before = spent_sample_budget(samples_before, rows_total, passes)
    steps_max = int((passes * rows_total - samples_before) // batch)
    if steps_max < max(1, wanted):
        raise PreconditionError(
            f"{rows_total} rows allow {max(0, steps_max)} more steps at batch size {batch}: this net and its "
            f"ancestors have already seen {samples_before} samples (limit: {passes:g} passes per row); play new "
            "games first, or raise --passes"
        )
    default_steps = max(1, int(DEFAULT_PASSES * window // batch))
    return wanted or min(steps_max, default_steps)
