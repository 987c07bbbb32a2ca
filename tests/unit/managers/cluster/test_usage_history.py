"""A day of machine usage, by the minute."""

from types import SimpleNamespace

from managers.cluster.usage_history import (
    CLUSTER,
    MINUTES_KEPT,
    UNKNOWN,
    UsageHistory,
    downsample,
    pack_heartbeat_usage,
    unpack_sample,
)
from managers.cluster.usage_records import POINTS_MAX, MachineUsage
from tests.unit.managers.cluster.test_heartbeat_table import MACHINE


def sample(cpu):
    return bytes([cpu, UNKNOWN, UNKNOWN, UNKNOWN])


def test_each_minute_keeps_its_latest_sample_and_former_members_are_forgotten():
    history = UsageHistory()
    history.record(600, {"a": sample(10), "b": sample(30)}, {"a", "b"})
    history.record(720, {"a": sample(1)}, {"a"})
    history.record(779, {"a": sample(50)}, {"a"})
    assert history.timeline("a", since=601) == [(720, sample(50))]
    assert history.timeline("b", since=0) == []
    assert history.timeline(CLUSTER, since=0) == [(600, sample(20)), (720, sample(50))]
    assert history.recent_minutes("a", 2) == {"cpu": [None, 50]}

    history.record(600 + 60 * MINUTES_KEPT, {}, {"a"})
    assert history.timeline("a", since=0) == [(720, sample(50))]


def test_a_heartbeat_gives_the_used_shares_and_the_mean_load_of_working_gpus():
    gpus = [
        SimpleNamespace(busy_percent=load, trouble=trouble)
        for load, trouble in ((20, ""), (60, ""), (None, ""), (0, "lost"))
    ]
    assert unpack_sample(pack_heartbeat_usage(MACHINE, gpus)) == MachineUsage(cpu=5, memory=50, disk=25, gpu=40)


def test_a_timeline_that_is_too_long_for_a_chart_is_averaged():
    series = downsample([(60_000, sample(10)), (60_060, sample(30)), (60_000 + 60 * POINTS_MAX, sample(7))])
    assert (series.step_s, series.samples[0].at) == (120, 60_000)
    assert [point.cpu for point in series.samples] == [20, 7]
