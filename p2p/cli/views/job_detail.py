"""Renders one job, and the saved logs of its attempts, for a terminal."""

import re
from collections.abc import Iterator, Mapping

from managers.jobs.log_tails import LogTail
from managers.report.job_records import JobDetail
from managers.report.text_format import format_short_duration
from managers.state.printable_line import one_line
from p2p.cli.views.cluster_tables import DIGEST_CHARS
from p2p.cli.views.values import LINE_CHARS_MAX, format_time
from ringrift_core.units import MIB

DIGEST = re.compile("[0-9a-f]{64}")
INDENT = "  "
HISTORY_MAX = 20  # how many of a job's latest events are shown


def format_job(job: JobDetail) -> list[str]:
    """Format the output of `ringrift jobs ID`, without the fields that are unknown or do not apply."""
    lines = list(_format_fields(_build_summary_fields(job)))
    task = dict(job.spec)
    if job.kind == "selfplay" and task.get("games") == 0:
        task["games"] = "until stopped"
    for title, record in (("Task", task), ("Result", job.outcome or {})):
        fields = {name: value for name, value in record.items() if name not in {"kind", "game"}}
        if section := list(_format_fields(fields, INDENT)):
            lines += ["", title, *section]

    if events := job.history[-HISTORY_MAX:]:
        lines += ["", "History" if events == job.history else f"History (the last {HISTORY_MAX} events)"]
        lines += [f"{INDENT}{format_time(event.timestamp)}  {one_line(event.text or event.type)}" for event in events]
    if job.fence:
        lines += ["", one_line(f"Output: ringrift jobs log {job.id}")]
    if job.attempts or job.losses:
        lines.append(one_line(f"Output of failed or lost attempts: ringrift jobs log {job.id} --previous"))
    return lines


def format_log_tail(tail: LogTail) -> list[str]:
    """Return the saved lines of an attempt under a heading."""
    moment = "while it was running" if tail.failure is None else f"when it failed: {tail.failure}"
    return [f"--- attempt on {tail.node}, saved at {format_time(tail.saved_at)} {moment}", *tail.lines]


def _build_summary_fields(job: JobDetail) -> dict[str, object]:
    speed = None
    if job.per_s is not None:
        is_training = job.kind in {"training", "helper"}
        speed = f"{job.per_s:,.2f} steps per second" if is_training else f"{3600 * job.per_s:,.0f} games per hour"
    return {
        "Job": job.id,
        "Kind": f"{job.kind} of {job.game}",
        "Status": f"{job.status}: {job.why}" if job.status in {"queued", "leased", "succeeded"} else job.why,
        "Node": job.node,
        "Net": job.net,
        "Progress": job.progress,
        "Done": None if job.share is None else f"{job.share:.0%}",
        "Time left": None if job.left_s is None else f"about {format_short_duration(job.left_s)}",
        "Speed": speed,
        "Queued": format_time(job.queued_at),
        "Started": job.started_at and format_time(job.started_at),
        "Ended": job.ended_at and format_time(job.ended_at),
        "Ran for": job.ended_at and job.started_at and format_short_duration(job.ended_at - job.started_at),
        "Last activity": None if job.silent_s is None else f"{format_short_duration(job.silent_s)} ago",
        "Failed attempts": f"{job.attempts} of {job.attempts_max}" if job.attempts else None,
        "Machines lost": job.losses or None,
        "Priority": job.priority,
        "Cores": job.cores,
        "Device": job.device,
        "CPU time": None if job.cpu_s is None else format_short_duration(job.cpu_s),
        "Memory": None if job.rss_bytes is None else f"{job.rss_bytes / MIB:,.0f} MiB",
    }


def _format_fields(fields: Mapping[str, object], indent: str = "") -> Iterator[str]:
    """Format names and values in two columns. A nested record is indented, and each record of a list gets a line."""
    filled_fields = _drop_empty_fields(fields)
    width = max(map(len, filled_fields), default=0)
    for name, value in filled_fields.items():
        if isinstance(value, dict):
            yield f"{indent}{name}"
            yield from _format_fields(value, indent + INDENT)
        elif isinstance(value, list) and isinstance(value[0], dict):
            yield f"{indent}{name}"
            yield from (f"{indent}{INDENT}{_format_value(item)}" for item in value)
        else:
            is_seed = name == "seed" and type(value) is int  # a seed must not be rounded
            yield f"{indent}{name:<{width}}  {value if is_seed else _format_value(value)}"


def _drop_empty_fields(fields: Mapping[str, object]) -> dict[str, object]:
    empty: tuple[object, ...] = (None, "", [], {})
    return {one_line(name).replace("_", " "): value for name, value in fields.items() if value not in empty}


def _format_value(value: object) -> str:
    match value:
        case bool():
            return "yes" if value else "no"
        case int() | float():
            return f"{value:,.0f}" if abs(value) >= 1000 else f"{value:.4g}"
        case list():
            return " ".join(map(_format_value, value))
        case dict():
            return ", ".join(f"{name} {_format_value(item)}" for name, item in _drop_empty_fields(value).items())
        case _:
            text = str(value)
            return text[:DIGEST_CHARS] if DIGEST.fullmatch(text) else one_line(text, LINE_CHARS_MAX)
