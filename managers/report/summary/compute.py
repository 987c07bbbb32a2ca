"""Says how the cluster's compute time was split between selfplay, training and tests."""

from collections import Counter

from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.records import ComputeSummary
from managers.state.reducers.compute_time import WORK_BY_JOB_KIND, measure_core_seconds
from ringrift_core.units import HOUR_S


def summarize_compute(inputs: SummaryInputs) -> ComputeSummary | None:
    """Add up the jobs of all time. Return None if none has run."""
    state = inputs.state
    core_seconds = Counter[str]()
    for learner in state.learners.values():
        core_seconds.update(learner.core_seconds)
    # On a stopped node, nothing is known about the time after the last command.
    now = inputs.status.at if inputs.status.running else state.now
    for job in state.jobs.active.values():
        core_seconds[WORK_BY_JOB_KIND[job.kind]] += measure_core_seconds(job, now)
    total_s = core_seconds.total()
    if not total_s:
        return None

    kinds = [work for work in dict.fromkeys(WORK_BY_JOB_KIND.values()) if core_seconds[work]]
    shares = ", ".join(f"{100 * core_seconds[work] / total_s:.0f} % {work}" for work in kinds)
    amount = f"{total_s / 60:.1f} core-minutes" if total_s < HOUR_S else f"{total_s / HOUR_S:,.1f} core-hours"
    core_hours = {work: round(core_seconds[work] / HOUR_S, 4) for work in kinds}
    return ComputeSummary(text=f"{amount} reserved so far: {shares}.", core_hours=core_hours)
