"""From the records of runs with known learning curves to speedups."""

import xml.etree.ElementTree as ET
from math import log

import pytest

from benchmarks.speedup.chart import render_chart
from benchmarks.speedup.rating import rate_groups
from benchmarks.speedup.records import NetRating, RunFolder, RunRecord, RunSpec, TrainedNet
from benchmarks.speedup.report import build_report, describe_report
from benchmarks.speedup.strength import Estimate, Target, fit_curve
from ringrift_core.errors import PreconditionError


def true_rating(minutes, speed, slope=150):
    return NetRating(minutes, 1700 + slope * log(speed * minutes / 60), margin=60)


def curves(speed, end_minutes, slope=150):
    """Return the curves of three seeds, whose speeds are 10 % apart."""
    times = [end_minutes / 4, end_minutes / 2, end_minutes]
    speeds = (speed / 1.1, speed, speed * 1.1)
    return [fit_curve([true_rating(at, seed_speed, slope) for at in times], end_minutes) for seed_speed in speeds]


def write_run(root, cores, minutes, seed=1):
    """Write a run with 20 nets, of which every fifth becomes champion a minute later."""
    record = RunRecord(RunSpec((cores,), seed, {}, None), port=1, elapsed_s=60 * minutes)
    for number in range(1, 21):
        at_s = record.elapsed_s * number / 20
        champion_s = None if number % 5 else at_s + 60
        record.nets[str(number)] = TrainedNet(str(number), at_s, "nano", 1, 1, 1, 1, 16, at_s, champion_s)
    (root / "nets").mkdir(parents=True)
    folder = RunFolder(root)
    folder.write(record)
    return folder


@pytest.mark.parametrize("speed", [1, 3])
def test_the_speedup_is_the_ratio_of_speeds_with_the_spread_of_both_sides(speed):
    target = Target(curves(1, 90), 60)
    speedup = target.speedup(curves(speed, 70))
    error_factor = 1.1 ** (2.776 * (2 / 3) ** 0.5)  # Student's t with four degrees of freedom
    assert speedup.value == pytest.approx(speed)
    assert speedup.interval == pytest.approx((speed / error_factor, speed * error_factor), rel=1e-3)
    assert target.elo_lead(curves(speed, 70)).value == pytest.approx(150 * log(speed), abs=1e-6)


def test_flat_curves_give_no_speedup():
    assert Target(curves(1, 90, slope=0), 60).speedup(curves(7, 10, slope=0)) is None


def test_nothing_is_extrapolated():
    target = Target(curves(1, 90), 60)
    assert target.speedup(curves(2, 10)) == Estimate(pytest.approx(6), "upper")
    assert target.speedup(curves(100, 10)) == Estimate(pytest.approx(24), "lower")
    assert target.speedup(curves(2, 10) + curves(100, 10)) is None
    assert target.elo_lead(curves(2, 10)) is None
    with pytest.raises(PreconditionError, match="do not span minute 60"):
        Target(curves(1, 50), 60)


def test_one_lucky_rating_does_not_set_the_crossing():
    ratings = [true_rating(minutes, 1) for minutes in (20, 45, 55, 65, 90)]
    assert fit_curve([*ratings, NetRating(30, 1710, 60)], 90).minutes_to(1700).value > 50


def test_nets_near_the_target_are_rated_once_and_reported(tmp_path):
    groups = {"one": [write_run(tmp_path / "one", 1, 80)], "four": [write_run(tmp_path / "four", 4, 40)]}
    rated_minutes = {1: [], 4: []}

    def rate(folder, sha256):
        record = folder.read()
        [cores] = record.spec.nodes
        rated_minutes[cores].append(record.current_minutes[sha256])
        return true_rating(record.current_minutes[sha256], speed=cores)

    for nets in (4, 5):
        rate_groups(list(groups.values()), 60, nets, rate)
    assert rated_minutes == {1: [80, 40, 20, 60, 64], 4: [40, 20, 10, 16, 14]}

    report = build_report(groups, 60)
    [run] = report.groups[1].runs
    assert run.minutes_to_target.value == pytest.approx(15)
    assert run.champion_minutes == 21
    assert "4.00" in describe_report(report)
    assert "speedup 4.0" in ET.fromstring(render_chart(report)).itertext()
