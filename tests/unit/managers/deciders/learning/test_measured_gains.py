"""Which promotions are gains, and when a game has stalled."""

import pytest

from managers.deciders.learning.measured_gains import find_gains, find_stall_time
from tests.support.builders.cluster_state import GAME
from tests.support.builders.learning_history import LearningHistory
from tests.support.builders.nights import HOUR_S, Night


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
    night.promote(GAME, 1, 125, stranger_elo=30)
    night.promote(GAME, 2, 160, stranger_elo=60)
    assert find_gain_hours(night) == [1, 2]
    night.promote(GAME, 3, 190, stranger_elo=-40)
    assert find_gain_hours(night) == [1, 2]


def stalls(history, can_grow=True):
    return find_stall_time(history.learner, can_grow=can_grow) is not None


def test_a_game_stalls_after_enough_failed_tests_at_its_present_size():
    assert stalls(LearningHistory().fail(4, samples=1000))
    assert not stalls(LearningHistory().fail(3, samples=1000))
    assert not stalls(LearningHistory().fail(7, samples=1000, share=0.53))
    assert not stalls(LearningHistory().fail(4, samples=1000).fail(3, samples=1000, size="micro"))
    assert not stalls(LearningHistory().fail(4, samples=1000).promote(10))


def test_a_game_does_not_stall_if_its_net_will_soon_grow():
    assert not stalls(LearningHistory().fail(4, samples=3_000_000))
    assert stalls(LearningHistory().fail(4, samples=3_000_000), can_grow=False)


def test_a_long_run_gets_more_patience():
    history = LearningHistory().fail(20, size="small").promote(100)
    assert not stalls(history.fail(8, size="small"))
    assert stalls(history.fail(4, size="small"))


@pytest.mark.parametrize(("step_elo", "has_stalled"), [(0, True), (10, False)])
def test_promotions_without_rising_ratings_are_a_stall(step_elo, has_stalled):
    history = LearningHistory()
    for step in range(12):
        history.promote(step * step_elo)
    assert stalls(history) == has_stalled
