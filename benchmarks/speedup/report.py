"""Compares groups of rated runs with the first one, the baseline."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from benchmarks.speedup.records import GAME, NetRating, RunFolder, RunRecord, RunSpec, Sitting, host_speed
from benchmarks.speedup.strength import Estimate, StrengthCurve, Target, fit_curve
from benchmarks.speedup.throughput import measure_rates
from benchmarks.speedup.timeline import STARVED_WARNING, format_table
from ringrift_core.errors import PreconditionError

RUN_COLUMNS = ("run", "host speed", "minutes", "final Elo", "minutes to target", "to champion", "speedup")


@dataclass(frozen=True, slots=True)
class RunResult:
    """The result of one seed. Figures are None where too few nets are rated."""

    spec: RunSpec
    minutes: float
    sittings: list[Sitting]
    is_starved: bool
    time_shares: dict[str, dict[str, float]]
    rates: dict[str, float | None]  # over the time that all runs on the same nodes have in common
    ratings: list[NetRating]
    curve: StrengthCurve | None
    minutes_to_target: Estimate | None
    champion_minutes: float | None  # the first promotion of a net that became current at or after that time
    speedup: Estimate | None


@dataclass(frozen=True, slots=True)
class GroupResult:
    """The runs of a group, and how they compare with the baseline's."""

    name: str
    runs: list[RunResult]
    speedup: Estimate | None
    elo_lead: Estimate | None  # at the target time


@dataclass(frozen=True, slots=True)
class SpeedupReport:
    """The result of the benchmark."""

    game: str
    target_minutes: float
    target_elo: float
    is_baseline_rising: bool
    groups: list[GroupResult]


def read_curve(folder: RunFolder) -> StrengthCurve | None:
    """Fit the ratings of a run. If its latest nets have no rating, the curve ends where they begin."""
    record = folder.read()
    ratings = folder.read_ratings().values()
    last_minutes = max((rating.minutes for rating in ratings if rating.bound is None), default=0)
    later_minutes = (minutes for minutes in record.current_minutes.values() if minutes > last_minutes)
    return fit_curve(ratings, min(later_minutes, default=record.elapsed_s / 60))


def read_target(baseline: Sequence[RunFolder], minutes: float) -> Target:
    """Return the baseline's strength at a time."""
    curves = []
    for folder in baseline:
        curve = read_curve(folder)
        if curve is None:
            raise PreconditionError(f"{folder.root} has fewer than two rated nets; extend the run, and use `rate`")
        curves.append(curve)
    return Target(curves, minutes)


def build_report(groups: Mapping[str, Sequence[RunFolder]], target_minutes: float) -> SpeedupReport:
    """Compare groups, which are given by name."""
    baseline = next(iter(groups.values()))
    target = read_target(baseline, target_minutes)
    records = [folder.read() for folders in groups.values() for folder in folders]
    results = []
    for name, folders in groups.items():
        runs = [_summarise_run(folder, target, records) for folder in folders]
        curves = [run.curve for run in runs if run.curve is not None]
        if folders is baseline or len(curves) < len(runs):
            results.append(GroupResult(name, runs, speedup=None, elo_lead=None))
        else:
            results.append(GroupResult(name, runs, target.speedup(curves), target.elo_lead(curves)))
    return SpeedupReport(GAME, target_minutes, target.elo, target.is_rising, results)


def describe_report(report: SpeedupReport) -> str:
    """Format a report as tables."""
    baseline, *others = report.groups
    runs = {f"{group.name}, seed {run.spec.seed}": run for group in report.groups for run in group.runs}
    group_rows = [[group.name, _format(group.speedup, ".2f"), _format(group.elo_lead, "+.0f")] for group in others]
    run_rows = [[name, *_format_run(run)] for name, run in runs.items()]
    rate_rows = [[name, *(_format(rate, ",.0f") for rate in run.rates.values())] for name, run in runs.items()]
    sections = [
        f"Target: {report.target_elo:.0f} Elo, the mean of {baseline.name} at minute {report.target_minutes:g}.",
        format_table(["group", "speedup (95 %)", "Elo lead at that minute (95 %)"], group_rows),
        format_table(RUN_COLUMNS, run_rows),
        format_table(["run", *baseline.runs[0].rates], rate_rows),
        *(f"{name}: {STARVED_WARNING}" for name, run in runs.items() if run.is_starved),
    ]
    if not report.is_baseline_rising:
        sections.append("The baseline's strength does not rise significantly, so no speedup can be measured.")
    return "\n\n".join(sections)


def _summarise_run(folder: RunFolder, target: Target, all_records: Sequence[RunRecord]) -> RunResult:
    record = folder.read()
    curve = read_curve(folder)
    crossing = None if curve is None else curve.minutes_to(target.elo)
    common_s = min(other.elapsed_s for other in all_records if other.spec.nodes == record.spec.nodes)
    return RunResult(
        spec=record.spec,
        minutes=record.elapsed_s / 60,
        sittings=record.sittings,
        is_starved=record.is_starved,
        time_shares=record.time_shares,
        rates=measure_rates(record.progress, common_s),
        ratings=sorted(folder.read_ratings().values(), key=lambda rating: rating.minutes),
        curve=curve,
        minutes_to_target=crossing,
        champion_minutes=_first_champion_minutes(record, crossing),
        speedup=None if curve is None else target.speedup([curve]),
    )


def _first_champion_minutes(record: RunRecord, crossing: Estimate | None) -> float | None:
    if crossing is None or crossing.bound == "lower":
        return None
    nets = [record.nets[sha256] for sha256, minutes in record.current_minutes.items() if minutes >= crossing.value]
    return min((net.champion_s / 60 for net in nets if net.champion_s is not None), default=None)


def _format_run(run: RunResult) -> list[str]:
    final_elo = None if run.curve is None else run.curve.elo_at(run.curve.end_minutes)
    return [
        _format(host_speed(run.sittings), ".1f"),
        _format(run.minutes, ".1f"),
        _format(final_elo, ".0f"),
        _format(run.minutes_to_target, ".1f"),
        _format(run.champion_minutes, ".1f"),
        _format(run.speedup, ".2f"),
    ]


def _format(value: Estimate | float | None, spec: str) -> str:
    return "-" if value is None else format(value, spec)
