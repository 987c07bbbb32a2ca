"""Limits the steps of a run by the number of rows: each row is used a few times, then training waits for new rows.

The samples of a net's ancestors count too, so a chain of short runs cannot overfit the same rows (KataGo's train
bucket).
"""

from ringrift_core.errors import PreconditionError

PASSES_MAX = 4.0
DEFAULT_PASSES = 2.0  # over the window, when no number of steps is given


def spent_sample_budget(samples: int, rows_total: int, passes: float) -> int:
    """How many of the samples that a net and its ancestors have seen count against the rows here.

    None, if there were never enough rows for them: then the net comes from elsewhere and begins with these rows.
    """
    return samples if samples <= max(passes, PASSES_MAX) * rows_total else 0


def plan_training_steps(
    *, rows_total: int, window: int, samples_before: int, batch: int, passes: float, wanted: int
) -> int:
    """The number of steps of a run: `wanted`, or when that is 0 as many as two passes over the window need.

    RulesError when the rows allow fewer steps than wanted, or none. `rows_total` rows have ever been made, `window` of
    them are in the window; the net's ancestors were trained on `samples_before` samples.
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
