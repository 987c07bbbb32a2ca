"""The progress of a job as all nodes know it: a short text from its latest reports, and its estimated metrics."""

from collections.abc import Mapping
from typing import Annotated

from pydantic import Field

from managers.state.printable_line import one_line
from managers.state.records.base import StateRecord
from managers.state.records.tasks import Share
from ringrift_core.evaluation.gate.roles import ABLATIONS, OpponentRole

NUMBER_MAX = 1e15  # larger values in reports are ignored
TEXT_CHARS_MAX = 200
QUIET_SHARE = 0.25  # share of the hang timeout after which a job's progress text mentions its silence
SILENT_S_MAX = 1e9
GAUGE_MAX = 1e8  # upper limit of every number in ProgressMetrics; in seconds, it is three years
Amount = Annotated[float, Field(ge=0, le=GAUGE_MAX)]


class RunTimeEstimate(StateRecord):
    """Seconds from a job's start to its expected end. Unlike the time left, they do not go stale in transit."""

    low_s: Amount
    likely_s: Amount
    high_s: Amount


class ProgressMetrics(StateRecord):
    """What a job's node has measured (progress_estimator.py). A field is None if it is unknown or does not apply."""

    share: Share | None = None  # how much of the job is done; never falls within an attempt
    per_s: Amount | None = None  # steps of a training run, games of other jobs
    run: RunTimeEstimate | None = None
    compiled: Share | None = None  # share of the kernels that are ready, while the job is waiting for them
    unsaved_games: Annotated[int, Field(ge=0, le=GAUGE_MAX)] = 0  # finished, and not in a shard yet
    loss: Amount | None = None
    heuristic_share: Share | None = None  # a gauntlet's win rate against the heuristic so far


class JobProgress(StateRecord):
    """The progress of a job, as its node reports it to the others."""

    progress: Annotated[str, Field(max_length=TEXT_CHARS_MAX)] = ""
    silent_s: Annotated[float, Field(ge=0, le=SILENT_S_MAX)] | None = None  # time since the job's last activity
    gauge: ProgressMetrics | None = Field(default=None, exclude_if=lambda metrics: metrics is None)


def build_job_progress(
    kind: str, report: Mapping[str, object], silent_s: float | None, hang_s: float, gauge: ProgressMetrics | None = None
) -> JobProgress:
    """Summarize a job's progress for other nodes.

    The text warns if the time without activity (`silent_s`) approaches the limit at which the job is stopped
    (`hang_s`).
    """
    compiled = None if gauge is None else gauge.compiled
    parts = [format_progress(kind, report) if compiled is None else format_compile_progress(compiled)]
    if silent_s is not None and silent_s > QUIET_SHARE * hang_s:
        parts.append(f"no activity for {silent_s:.0f} s; the job will be stopped after {hang_s:.0f} s")
    text = one_line("; ".join(part for part in parts if part), TEXT_CHARS_MAX)
    silent_s = None if silent_s is None else min(max(0.0, silent_s), SILENT_S_MAX)
    return JobProgress(progress=text, silent_s=silent_s, gauge=gauge)


def format_compile_progress(share: float) -> str:
    """Describe a job that is waiting for its kernels, of which `share` are ready."""
    return f"compiling the game engine (once per machine), {share:.0%} done"


def format_progress(kind: str, report: Mapping[str, object]) -> str:
    """Describe a job's progress from its latest report. Return "" if the report lacks the expected numbers."""
    if isinstance(stage := report.get("stage"), str):  # trials and ratings report their own text
        return stage
    match kind:
        case "selfplay":
            games = get_number(report, "games")
            net = report.get("model")
            now_with = f", now with {net[:16]}" if isinstance(net, str) else ""
            return "" if games is None else f"{games:.0f} games{now_with}"
        case "training":
            return _format_training_progress(report)
        case "helper":
            step = get_number(report, "step")
            return "" if step is None else f"step {step:.0f}"
        case "gauntlet":
            return _format_gauntlet_progress(report)
        case _:
            met = get_number(report, "met")
            opponents = get_number(report, "opponents")
            if met is None or opponents is None:
                return "playing" if "device" in report else ""
            return f"{met:.0f} of {opponents:.0f} opponents played"


def get_number(report: Mapping[str, object], name: str) -> float | None:
    """Return a number in a report.

    Returns None when it is missing, too large or not a number, because reports are not trusted.
    """
    value = report.get(name)
    if not isinstance(value, int | float) or isinstance(value, bool):
        return None
    return float(value) if abs(value) <= NUMBER_MAX else None


def _format_training_progress(report: Mapping[str, object]) -> str:
    step = get_number(report, "step")
    steps = get_number(report, "steps")
    loss = get_number(report, "total")
    if step is None or steps is None:
        return ""
    return f"step {step:.0f} of {steps:.0f}" + ("" if loss is None else f", loss {loss:.3f}")


def _format_gauntlet_progress(report: Mapping[str, object]) -> str:
    games, wins, cap = (get_number(report, name) for name in ("games", "wins", "cap"))
    opponent = report.get("opponent")
    if games is None or wins is None or cap is None or not isinstance(opponent, str):
        return "playing its first games" if "device" in report else ""
    parts = get_number(report, "parts")
    parts_text = f"; {parts:.0f} {'part' if parts == 1 else 'parts'} played by other nodes" if parts else ""
    if opponent in ABLATIONS:
        opponent = OpponentRole(opponent).label
    return f"won {wins:.0f} of {games:.0f} games against {opponent[:40]} (up to {cap:.0f} are played){parts_text}"
