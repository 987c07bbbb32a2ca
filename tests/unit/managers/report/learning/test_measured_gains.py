"""Null controls of the plateau signal: a change of the champion is not progress unless games show it."""

import pytest

from managers.report.diagnostics.advice import build_advice
from managers.runtime.condition import ConditionType
from tests.support.builders.champion_ratings import build_status, queue_rating
from tests.support.builders.cluster_state import (
    GAME,
    OTHER_GAME,
    A,
    B,
    C,
    StateBuilder,
    digest,
    rating_outcome,
    rollback,
    single_node,
)

HOUR_S = 3600


def rate_champion(cluster: StateBuilder, elo: float, **fields: object) -> None:
    """The nets are far below the bundled one, so only their Elo compares them."""
    cluster.complete(queue_rating(cluster), rating_outcome(elo, wins=10, **fields))


@pytest.fixture
def cluster() -> StateBuilder:
    """Its only champion has 1700 Elo and is seven hours old."""
    cluster = single_node()
    cluster.add_champion(A)
    rate_champion(cluster, 1700)
    cluster.advance(7 * HOUR_S)
    return cluster


def headline_id(cluster: StateBuilder) -> str:
    return build_advice(build_status(cluster, (GAME, OTHER_GAME))).headline.id


def condition_types(cluster: StateBuilder) -> set[ConditionType]:
    return {condition.type for condition in build_status(cluster).conditions}


def force_champions(cluster: StateBuilder, *elos: float | None) -> None:
    for number, elo in enumerate(elos):
        cluster.force_promote(digest(number))
        if elo is not None:
            rate_champion(cluster, elo)


@pytest.mark.parametrize("elos", [(None, None), (1730, 1660, 1750), (1400, 1700), (1900, 1700, 1700)])
def test_forced_promotions_without_a_lasting_gain_are_a_plateau(cluster, elos):
    force_champions(cluster, *elos)
    assert headline_id(cluster) == "standstill"


def test_an_upper_bound_proves_no_gain(cluster):
    cluster.force_promote(B)
    rate_champion(cluster, 1900, bound="upper")
    assert headline_id(cluster) == "standstill"


def test_a_rollback_undoes_all_gains_since_its_target(cluster):
    cluster.add_champion(B)
    cluster.add_champion(C)
    cluster.do(rollback(expected=C, to=A))
    assert ConditionType.NO_IMPROVEMENT in condition_types(cluster)


def test_a_net_is_a_gain_only_once(cluster):
    cluster.add_champion(B)
    rate_champion(cluster, 1900)
    cluster.advance(7 * HOUR_S)
    cluster.force_promote(A, B)
    assert headline_id(cluster) == "standstill"


def test_beating_a_weak_forced_champion_is_not_a_gain(cluster):
    force_champions(cluster, 1300)
    cluster.add_champion(B)
    rate_champion(cluster, 1450)
    assert headline_id(cluster) == "standstill"


def test_a_forced_first_champion_is_not_a_gain():
    cluster = single_node()
    cluster.force_promote(A)
    assert headline_id(cluster) == "training"


def test_a_forced_promotion_does_not_hide_rejected_candidates(cluster):
    for number in range(5):
        cluster.train_and_gate(digest(number), "failed")
    cluster.force_promote(B)
    assert ConditionType.CANDIDATES_REJECTED in condition_types(cluster)
    rate_champion(cluster, 1900)
    assert ConditionType.CANDIDATES_REJECTED not in condition_types(cluster)


def test_small_steps_without_a_gate_add_up_to_a_gain(cluster):
    force_champions(cluster, 1740, 1780, 1820)
    assert headline_id(cluster) == "stronger"


def test_passing_the_gate_alone_is_not_a_gain(cluster):
    cluster.add_champion(B)
    rate_champion(cluster, 1690)
    assert headline_id(cluster) == "standstill"
