"""Which promotions are gains, and when a size has levelled off or a game has stalled."""

import pytest

from managers.deciders.learning.measured_gains import (
    count_plateau_tests,
    find_confirmed_gains,
    find_gains,
    find_stall_time,
    has_levelled_off,
    is_stronger,
)
from managers.state.records.learners import NetStatus
from tests.support.builders.cluster_state import NETS, A, B
from tests.support.builders.learning_history import LearningHistory
from tests.unit.managers.deciders.snapshots import make_learner, make_net, make_rating


@pytest.mark.parametrize(
    ("games", "elos", "gains"),
    [
        (200, [], 0),
        (200, [50], 1),
        (64, [50], 0),
        (2000, [20], 0),  # significant, but too small
        (200, [20, 35, 50], 1),
        (200, [30, -20, 25, 0, 30], 0),  # champions that beat each other in circles
        (200, [None], 0),
    ],
)
def test_a_gain_must_show_against_frozen_opponents(games, elos, gains):
    history = LearningHistory(games=games)
    for elo in elos:
        history.promote(elo)
    assert len(find_confirmed_gains(history.learner)) == gains


def test_without_ratings_the_gate_decides():
    history = LearningHistory(start_elo=None)
    assert not find_confirmed_gains(history.learner)
    assert find_confirmed_gains(history.promote(None).learner)


def test_a_size_levels_off_after_enough_tests_and_samples():
    assert has_levelled_off(LearningHistory().fail(4).learner)
    assert not has_levelled_off(LearningHistory().fail(3).learner)
    assert not has_levelled_off(LearningHistory().fail(20, samples=1000).learner)
    assert not has_levelled_off(LearningHistory().fail(7, share=0.53).learner)
    assert not has_levelled_off(LearningHistory().fail(4).fail(1, size="micro").learner)
    assert not has_levelled_off(LearningHistory().fail(4).promote(10).learner)


def test_a_game_stalls_only_after_a_larger_net_has_failed_too():
    history = LearningHistory().fail(8)
    assert find_stall_time(history.learner, can_grow=False)
    assert not find_stall_time(history.learner, can_grow=True)
    assert not find_stall_time(history.fail(3, size="micro").learner, can_grow=False)
    assert find_stall_time(history.fail(1, size="micro").learner, can_grow=True)


def test_a_plateau_counts_the_failures_and_near_misses_since_the_last_promotion():
    history = LearningHistory().fail(3).promote(10).fail(1).fail(1, share=0.53)
    assert count_plateau_tests(history.learner) == 1.5


def test_a_long_run_gets_more_patience():
    assert not find_stall_time(LearningHistory().fail(20).promote(100).fail(8).learner, can_grow=False)


@pytest.mark.parametrize(("step_elo", "has_stalled"), [(0, True), (10, False)])
def test_promotions_without_rising_ratings_are_a_stall(step_elo, has_stalled):
    history = LearningHistory()
    for step in range(12):
        history.promote(step * step_elo)
    assert bool(find_stall_time(history.learner, can_grow=False)) == has_stalled


@pytest.mark.parametrize(("elos", "gains"), [((1000, 1100, 1110), [B]), ((1000, 1100, 1000, None), [])])
def test_a_gain_counts_once_and_stays_lost_under_an_unrated_champion(elos, gains):
    ratings = {net: make_rating(elo) for net, elo in zip(NETS, elos, strict=False) if elo}
    learner = make_learner(champions=NETS[: len(elos)], how="manual", ladder_ratings=ratings)
    assert [reign.sha256 for reign in find_gains(learner)] == gains


def test_the_gate_confirms_gains_of_nets_that_are_too_weak_for_their_ratings():
    learner = make_learner(champions=[A, B], ladder_ratings=dict.fromkeys((A, B), make_rating(500, share=0.01)))
    assert len(find_confirmed_gains(learner)) == 2


def test_no_net_is_clearly_stronger_than_a_lower_bound():
    assert not is_stronger(make_rating(2000), make_rating(1000, bound="lower"))


@pytest.mark.parametrize(
    ("arch", "earlier_samples", "run_samples", "verdict", "expected"),
    [
        ("nano", 0, 2_000_000, NetStatus.NOT_PASSED, False),
        ("2x32", 0, 2_000_000, NetStatus.NOT_PASSED, True),
        ("nano", 0, 3_000_000, NetStatus.NOT_PASSED, True),
        ("nano", 10**9, 3_000_000, NetStatus.NOT_PASSED, False),
        ("nano", 0, 3_000_000, NetStatus.PASSED, False),
    ],
)
def test_a_plateau_takes_more_samples_for_a_larger_net_or_after_longer_training(
    arch, earlier_samples, run_samples, verdict, expected
):
    champion = make_net(B, parent=A, samples_total=earlier_samples)
    tested = [
        make_net(
            net,
            parent=B,
            at=1,
            arch=arch,
            status=verdict,
            gauntlet="e" * 16,
            samples_total=earlier_samples + run_samples,
        )
        for net in NETS[2:]
    ]
    assert (
        has_levelled_off(
            make_learner(make_net(A), champion, *tested, champions=[B]).model_copy(update={"current": NETS[-1]})
        )
        == expected
    )
