"""Limits the steps of a run by the amount of data: each sample is drawn a few times, then training waits for new ones.

The draws of a net's ancestors count too, so a chain of short runs cannot overfit the same data (KataGo's train bucket).
"""

from ringrift_core.errors import PreconditionError

PASSES_MAX = 4.0
DEFAULT_PASSES = 2.0  # over the window, when no number of steps is given


def spent_sample_budget(samples: int, rows_total: int, passes: float) -> int:
    """How many of the samples that a net and its ancestors have seen count against the data here.

    0 if there was never enough data for them: then the net comes from elsewhere, and this data is new to it.
    """
    return samples if samples <= max(passes, PASSES_MAX) * rows_total else 0


def plan_training_steps(
    *, rows_total: int, window: int, samples_before: int, batch: int, passes: float, wanted: int
) -> int:
    """The number of steps of a run: `wanted`, or when that is 0 as many as two passes over the window need.

    PreconditionError when the data allows fewer steps than wanted, or none. `rows_total` samples have ever been
    generated, `window` of them are in the window; the net's ancestors have drawn `samples_before` for training.
    """
    samples_before = spent_sample_budget(samples_before, rows_total, passes)
    allowed = int((passes * rows_total - samples_before) // batch)
    if allowed < max(1, wanted):
        raise PreconditionError(
            f"{rows_total} rows allow {max(0, allowed)} more steps at batch size {batch}: this net and its "
            f"ancestors have already seen {samples_before} samples (limit: {passes:g} passes per row); play new "
            "games first, or raise --passes"
        )
    return wanted or min(allowed, max(1, int(DEFAULT_PASSES * window // batch)))
