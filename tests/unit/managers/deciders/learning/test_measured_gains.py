"""Which promotions are gains, and when a size has levelled off or a game has stalled."""

import pytest

from managers.deciders.learning.measured_gains import find_gains, find_stall_time, has_levelled_off
from managers.state.records.learners import NetStatus
from tests.support.builders.cluster_state import GAME, NETS, A, B
from tests.support.builders.learning_history import LearningHistory
from tests.support.builders.nights import HOUR_S, Night
from tests.unit.managers.deciders.snapshots import make_learner, make_net


@pytest.mark.parametrize(
    ("games", "elos", "gains"),
    [
        (800, [], 0),
        (800, [60], 1),
        (200, [60], 0),
        (20_000, [20], 0),  # significant, but too small
        (800, [20, 40, 60], 1),
        (800, [60, 80, 130], 2),
        (800, [30, -20, 25, 0, 30], 0),  # champions that beat each other in circles
        (800, [100, 0, None], 0),  # the gain stays lost under an unrated champion
        (800, [None], 0),
    ],
)
def test_a_gain_must_show_against_frozen_opponents(games, elos, gains):
    history = LearningHistory(games=games)
    for elo in elos:
        history.promote(elo)
    assert len(find_gains(history.learner)) == gains


def test_on_the_old_scale_the_gate_decides():
    learner = LearningHistory(start_elo=None).promote(None).learner
    assert not find_gains(learner)
    reigns = tuple(reign.model_copy(update={"elo": 1500}) for reign in learner.reigns)
    assert len(find_gains(learner.model_copy(update={"reigns": reigns}))) == 1


def find_gain_hours(night, began_h=None):
    began_at = 0.0 if began_h is None else night.start + began_h * HOUR_S
    return [round((gain.at - night.start) / HOUR_S) for gain in find_gains(night.learners[GAME], began_at)]


def test_a_rental_gets_no_credit_for_earlier_progress():
    night = Night()
    night.adopt(GAME)
    night.promote(GAME, 1, 115)
    night.promote(GAME, 3, 125)
    assert (find_gain_hours(night), find_gain_hours(night, began_h=2)) == ([3], [])


def test_a_gain_that_strangers_contradict_does_not_count():
    night = Night()
    night.adopt(GAME)
    night.promote(GAME, 1, 125, stranger_elo=8)
    night.promote(GAME, 2, 160, stranger_elo=30)
    assert find_gain_hours(night) == [1, 2]
    night.promote(GAME, 3, 190, stranger_elo=-40)
    assert find_gain_hours(night) == [1, 2]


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


def test_a_long_run_gets_more_patience():
    assert not find_stall_time(LearningHistory().fail(20).promote(100).fail(8).learner, can_grow=False)


@pytest.mark.parametrize(("step_elo", "has_stalled"), [(0, True), (10, False)])
def test_promotions_without_rising_ratings_are_a_stall(step_elo, has_stalled):
    history = LearningHistory()
    for step in range(12):
        history.promote(step * step_elo)
    assert bool(find_stall_time(history.learner, can_grow=False)) == has_stalled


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
