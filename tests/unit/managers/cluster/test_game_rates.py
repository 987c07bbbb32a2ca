"""The output of nodes, from their counts in the state."""

from managers.cluster.game_rates import IDLE_S, NodeThroughput, NodeThroughputMeter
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
