"""The situations in which further machines would add nothing."""

import pytest

from managers.cluster.usage_records import GpuEfficiency
from managers.rental.useful_machines import BOOTSTRAP_MAX, find_demand_limit
from managers.state.records.learners import SelfplayCount
from tests.support.builders.cluster_state import GAME, GAME_OF_THREE, OTHER_GAME, START
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    RENTAL_2,
    make_job,
    make_learner,
    make_member,
    make_net,
    make_run,
    make_state,
)


def count_useful(*records, counted=8, joined_ago_s=3600, efficiency=None, settings=None):
    """Eight rented machines are working, and so many of them have games that count."""
    rented = [make_member(f"guest.aaaaaaa{number}", gpus=1, joined_at=START - joined_ago_s) for number in range(8)]
    learner = make_learner(
        make_net(), data={member.node: SelfplayCount(games=1, rows=1) for member in rented[:counted]}
    )
    state = make_state(*rented, make_member(), make_member(RENTAL_2, draining=True), learner, *records)
    limit = find_demand_limit(state, settings or build_settings(), efficiency)
    return limit and limit.machines


@pytest.mark.parametrize(
    ("counted", "joined_ago_s", "useful"), [(4, 3600, None), (3, 3600, 3), (3, 910, None), (3, 911, 3)]
)
def test_renting_stops_if_most_machines_have_had_their_time_and_delivered_nothing(counted, joined_ago_s, useful):
    assert count_useful(counted=counted, joined_ago_s=joined_ago_s) == useful


@pytest.mark.parametrize(("needs_attention", "useful"), [(True, 4), (False, None)])
def test_a_shared_bottleneck_scales_the_fleet_by_its_own_waste_alone(needs_attention, useful):
    efficiency = GpuEfficiency(
        period_s=600, gpu_hours=1, share=0.25, wasted={"idle": 0.25}, bottleneck="idle", needs_attention=needs_attention
    )
    assert count_useful(efficiency=efficiency, settings=build_settings(GAME, OTHER_GAME, GAME_OF_THREE)) == useful


@pytest.mark.parametrize(("sections", "useful"), [({"paused_games": (GAME,)}, 0), ({"selfplay": {"sims": 1024}}, None)])
def test_paused_games_need_no_machines_and_a_fixed_deep_search_takes_any_number(sections, useful):
    assert count_useful(settings=build_settings(**sections)) == useful


@pytest.mark.parametrize(("ago_s", "useful"), [(60, BOOTSTRAP_MAX), (3600, 2)])
def test_a_late_first_run_stops_renting(ago_s, useful):
    assert count_useful(make_learner(), make_job(make_run(), ago_s=ago_s), joined_ago_s=0) == useful
