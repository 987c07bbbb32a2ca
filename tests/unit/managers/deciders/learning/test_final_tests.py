"""A game on a large board has its last test in time, and is not trained on rented machines after it."""

from math import inf

import pytest

from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.learning.final_tests import find_cutoff
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from ringrift_core.units import HOUR_S, MINUTE_S
from tests.support.builders.cluster_state import GAME, START, A, B, C
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    RENTAL_1,
    make_ended_job,
    make_gauntlet,
    make_learner,
    make_member,
    make_net,
    make_state,
)

LARGE_GAME = "hexagonal_2p"


def make_rental(left_min, *, game=LARGE_GAME, rental_h=10, size="nano", new_draws=1000):
    """The last gauntlet took 20 minutes, and the newest net is untested."""
    tested = make_net(B, samples_total=10**6, status="not passed", gauntlet="e" * 16)
    newest = make_net(C, parent=B, samples_total=10**6 + new_draws, at=START - HOUR_S, arch=size, status="unjudged")
    ends_at = START + left_min * MINUTE_S
    return make_state(
        make_member(RENTAL_1, gpus=1),
        make_learner(tested, newest, champions=(A,), game=game),
        make_ended_job(make_gauntlet(game=game), took_s=20 * MINUTE_S, ago_s=HOUR_S),
        rental_began_at=ends_at - rental_h * HOUR_S,
        rental_ends_at=ends_at,
    )


def test_the_cutoff_leaves_time_for_a_test_of_the_present_net_but_not_most_of_a_rental():
    assert find_cutoff(make_rental(50), LARGE_GAME) == START
    assert find_cutoff(make_rental(50, size="micro"), LARGE_GAME) < START - HOUR_S
    assert find_cutoff(make_rental(15, rental_h=1), LARGE_GAME) == START


def test_small_boards_and_rentals_without_an_end_have_no_cutoff():
    assert find_cutoff(make_rental(1, game=GAME), GAME) == inf
    assert find_cutoff(make_rental(1).model_copy(update={"rental_ends_at": 0.0}), LARGE_GAME) == inf


@pytest.mark.parametrize(
    ("left_min", "new_draws", "is_tested"),
    [(101, 10**6, True), (99, 10**6, False), (51, 1000, False), (49, 1000, True)],
)
def test_the_last_test_begins_at_the_cutoff_and_none_shortly_before(left_min, new_draws, is_tested):
    decision = FeedbackLoopController(build_settings(LARGE_GAME)).decide(
        make_rental(left_min, new_draws=new_draws), START
    )
    assert [command.candidate for command in decision.commands] == ([C] if is_tested else [])


@pytest.mark.parametrize(
    ("left_min", "games", "played"),
    [
        (51, (LARGE_GAME, GAME), {LARGE_GAME, GAME}),
        (49, (LARGE_GAME, GAME), {GAME}),
        (1, (LARGE_GAME, "square19_2p"), {LARGE_GAME, "square19_2p"}),
    ],
)
def test_rented_machines_leave_a_game_at_its_cutoff_if_another_can_be_tested(left_min, games, played):
    assigned = SelfplayScheduler(build_settings(*games)).assign_games_to_rentals(make_rental(left_min), START, ())
    assert set(assigned[RENTAL_1]) == played
