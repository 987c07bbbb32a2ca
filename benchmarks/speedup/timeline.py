"""Describes one run as text, to find its bottleneck. Pure."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from statistics import fmean

from benchmarks.speedup.activities import ACTIVITIES
from benchmarks.speedup.records import MISSED, JobAttempt, NetRating, RunRecord, host_speed
from benchmarks.speedup.throughput import measure_rates

COLUMNS = 100
# The letter for each kind of job. Where jobs share a node, the timeline shows the kind that is listed first.
LETTERS = {"training": "T", "helper": "H", "gauntlet": "G", "part": "g", "rating": "R", "canary": "C", "selfplay": "s"}
STARVED_WARNING = "STARVED: the host did not deliver the nodes' CPU time; repeat the run with a lower --host-cores"


def format_table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Align rows below a header."""
    lines = [header, *([str(cell) for cell in row] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    return "\n".join("  ".join(map(str.rjust, line, widths, strict=True)) for line in lines)


def describe_run(record: RunRecord, ratings: Mapping[str, NetRating], *, list_jobs: bool = False) -> str:
    """Return the timeline of a run and its tables. Times are cluster minutes and seconds."""
    conditions = (
        f"{_format_time(condition.first_s)} to {_format_time(condition.last_s)} {name}: {condition.message}"
        for name, condition in record.conditions.items()
    )
    rates = measure_rates(record.progress, record.elapsed_s)
    sections = [
        "\n".join(_describe_sittings(record)),
        "\n".join(_draw_timeline(record)),
        _tabulate_time_shares(record),
        _tabulate_nets(record, ratings),
        "; ".join(f"{rate:,.0f} {name}" for name, rate in rates.items() if rate) or "No samples are counted yet.",
        _tabulate_jobs(record) if list_jobs else _tabulate_job_kinds(record),
        "\n".join(conditions) or "No conditions were seen.",
    ]
    return "\n\n".join(sections)


def _format_time(seconds: float | None) -> str:
    return "-" if seconds is None else f"{int(seconds // 60)}:{int(seconds % 60):02}"


def _end_s(record: RunRecord, job: JobAttempt) -> float:
    return record.elapsed_s if job.ended_s is None else job.ended_s


def _describe_sittings(record: RunRecord) -> Iterator[str]:
    yield f"{_format_time(record.elapsed_s)} of {record.spec}"
    for sitting in record.sittings:
        yield (
            f"from {_format_time(sitting.start_s)}: commit {sitting.commit}, factor {sitting.clock.factor:g}, "
            f"{sitting.cpu}, host speed {host_speed([sitting]):.1f}, overhead {sitting.benchmark_cpu_s:.1f} CPU s"
        )
    if record.is_starved:
        yield STARVED_WARNING


def _draw_timeline(record: RunRecord) -> Iterator[str]:
    column_s = record.elapsed_s / COLUMNS
    legend = ", ".join(f"{letter} {kind}" for kind, letter in LETTERS.items())
    yield f"{column_s:.1f} s per column; {legend}, . no job"
    yield " " * 8 + "".join(f"|{_format_time(column * column_s):9}" for column in range(0, COLUMNS, 10))
    for node in record.cpu_s:
        jobs = [job for job in record.jobs.values() if job.node == node]
        line = f"{node:8}"
        for column in range(COLUMNS):
            at_s = (column + 0.5) * column_s
            kinds = {job.kind for job in jobs if job.started_s <= at_s < _end_s(record, job)}
            line += next((letter for kind, letter in LETTERS.items() if kind in kinds), ".")
        yield line


def _tabulate_time_shares(record: RunRecord) -> str:
    columns = [*ACTIVITIES, "idle", MISSED]
    rows = [[node, *(f"{shares[name]:z.1%}" for name in columns)] for node, shares in record.time_shares.items()]
    return format_table(["node", *columns], rows)


def _tabulate_nets(record: RunRecord, ratings: Mapping[str, NetRating]) -> str:
    rows = []
    for sha256, net in record.nets.items():
        times = map(_format_time, (net.trained_s, net.current_s, net.champion_s))
        counts = (f"{count:,}" for count in (net.steps, net.batch, net.sims, net.samples_made, net.samples_trained))
        rating = ratings.get(sha256)
        elo = "-" if rating is None else f"{rating.elo:.0f} ± {rating.margin:.0f}"
        rows.append([sha256[:8], *times, net.size, *counts, elo])
    header = ["net", "trained", "current", "champion", "size", "steps", "batch", "sims"]
    return format_table([*header, "samples made", "samples trained", "Elo"], rows)


def _tabulate_job_kinds(record: RunRecord) -> str:
    rows = []
    for kind in sorted({job.kind for job in record.jobs.values()}):
        jobs = [job for job in record.jobs.values() if job.kind == kind]
        wait_s = fmean(job.started_s - job.queued_s for job in jobs)
        run_s = fmean(_end_s(record, job) - job.started_s for job in jobs)
        cores = fmean(job.cores for job in jobs)
        statuses = ", ".join(f"{count} {status}" for status, count in Counter(job.status for job in jobs).items())
        rows.append([kind, _format_time(wait_s), _format_time(run_s), f"{cores:.1f}", statuses])
    return format_table(["jobs", "mean wait", "mean run", "mean cores", "attempts"], rows)


def _tabulate_jobs(record: RunRecord) -> str:
    rows = []
    for name, job in record.jobs.items():
        times = map(_format_time, (job.queued_s, job.started_s, job.ended_s))
        rows.append([name, job.node, job.cores, *times, job.status, job.reason])
    return format_table(["job", "node", "cores", "queued", "started", "ended", "status", "reason"], rows)
