"""The output of nodes, from their counts in the state."""

import pytest

from managers.cluster.game_rates import IDLE_S, GamesPerHourMeter, NodeThroughput, NodeThroughputMeter
from managers.state.commands import Join
from tests.support.builders.cluster_state import NODE, single_node


def test_each_node_has_the_rate_of_its_own_games_and_an_idle_one_has_none():
    loop, meter = single_node(), NodeThroughputMeter()
    loop.do(Join(node="idle", session=1, cores=1))
    loop.start_selfplay()
    meter.record(loop.now, loop.state)
    assert meter.by_node(loop.now) == {NODE: NodeThroughput(), "idle": NodeThroughput()}
    loop.advance(3 * IDLE_S - loop.tick_s)
    loop.count_games(100, 3000)
    meter.record(loop.now, loop.state)
    assert meter.by_node(loop.now) == {NODE: NodeThroughput(100 * 3600 / (3 * IDLE_S)), "idle": NodeThroughput(0.0)}


def meter_with(counts, *, is_playing=True):
    """A meter that has seen these totals, by seconds since the time 1000."""
    meter = GamesPerHourMeter()
    for at, games in counts.items():
        meter.record(1000 + at, games, is_playing=is_playing)
    return meter


@pytest.mark.parametrize(
    ("counts", "is_playing", "rate"),
    [
        pytest.param({0: 50, 10: 60}, True, None, id="too early"),
        pytest.param({0: 50, 60: 60, 120: 60}, True, 600, id="between two counts"),
        pytest.param({0: 50, 60: 60, 360: 60}, True, 100, id="a late count"),
        pytest.param({0: 50, 60: 9000, 420: 9010, 780: 9020}, True, 100, id="an old burst"),
        pytest.param({0: 50, 60: 60}, False, 600, id="counts without a job"),
    ],
)
def test_the_rate_spans_recent_counts_and_falls_when_the_next_is_late(counts, is_playing, rate):
    assert meter_with(counts, is_playing=is_playing).games_per_h(1000 + max(counts)) == rate


def test_a_pause_does_not_lower_the_rate_after_it():
    meter = meter_with({0: 0, 60: 10, 300: 10}, is_playing=False)
    assert meter.games_per_h(1300) == 0
    meter.record(1360, 30)
    assert meter.games_per_h(1360) == 1200


def test_the_range_is_that_of_the_slowest_and_the_fastest_third():
    meter = meter_with({0: 100, 30: 105, 60: 110, 90: 120, 120: 140, 150: 150})
    assert meter.range_per_h(1150) is None
    meter.record(1180, 160)
    assert meter.range_per_h(1180) == (600, 1800)
    assert meter.range_per_h(9000) is None
