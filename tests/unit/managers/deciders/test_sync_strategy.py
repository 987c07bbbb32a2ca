"""By which strategy a node gets a net."""

import pytest

from managers.deciders.sync_strategy import choose_net_strategy
from managers.state.records.learners import NetSyncStrategyOverride
from managers.state.records.members import LEADER, RoleLease
from tests.support.builders.cluster_state import GAME, START, A, B, C
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import RENTAL_1, make_learner, make_member, make_state


@pytest.mark.parametrize(
    ("strategy", "node", "others", "net", "chosen"),
    [
        ("auto", "a", 0, A, "hybrid"),
        ("auto", "spot", 20, A, "ephemeral"),
        ("auto", RENTAL_1, 0, A, "ephemeral"),
        ("auto", RENTAL_1, 20, A, "hybrid"),
        ("broadcast", "spot", 0, A, "broadcast"),
        ("broadcast", "a", 0, A, "hybrid"),
        ("broadcast", "spot", 0, B, "hybrid"),
        ("broadcast", "a", 0, C, "ephemeral"),
    ],
)
def test_the_strategy_depends_on_the_kind_of_node_and_the_role_of_the_net(strategy, node, others, net, chosen):
    override = NetSyncStrategyOverride(sha256=C, strategy="ephemeral")
    members = [make_member(name, spot=name == "spot") for name in ("a", "spot", RENTAL_1, *map(str, range(others)))]
    roles = {LEADER: RoleLease(name=LEADER, node="a", session=1, seq=1, until=START)}
    state = make_state(*members, make_learner(champions=[A], sync_override=override), roles=roles)
    assert choose_net_strategy(build_settings(exchange={"strategy": strategy}), state, node, GAME, net) == chosen
