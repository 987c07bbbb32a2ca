"""The fleet follows gains: it grows with them, shrinks without them, and ends with a reason."""

from dataclasses import replace

import pytest

from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.rental.auto_scaling import AutoScaler, count_useful_machines
from managers.rental.cluster_view import ClusterView, GameProgress
from managers.rental.gain_tracking import count_earned_machines, follow_gains
from managers.rental.ledger import GainTracking, RentalEndCause, RentalPhase
from managers.rental.limits import SURPLUS_S, release_unneeded
from managers.rental.view_builder import RenterObservations, build_cluster_view
from managers.state.cluster_state import ClusterState
from managers.state.commands import SetRentalPauses
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME
from tests.support.builders.learning_history import LearningHistory
from tests.support.builders.rented_fleet import MeteredFleet
from tests.unit.managers.rental.ledger_harness import HOUR, LedgerHarness
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_rental, plan_with

GAMES = ("hex8_2p", "square8_2p")


class TrackedRental(LedgerHarness):
    """Working machines with a budget of 50 dollars."""

    def __init__(self, machines: int = 2) -> None:
        super().__init__()
        self.change_plan(max_nodes=100, max_dollars_per_hour=50, budget_dollars=50)
        for number in range(machines):
            self.join(f"m{number}")
        self.view = ClusterView(work="selfplay", progress=dict.fromkeys(GAMES, GameProgress()))
        self.poll()
        self.later(1)

    def change_plan(self, **values) -> None:
        self.ledger = self.ledger.model_copy(update={"plan": self.ledger.plan.model_copy(update=values)})

    def poll(self, after_s: float = 0, dollars: float = 0, **view_changes) -> None:
        self.later(after_s)
        self.view = replace(self.view, **view_changes)
        ledger = self.ledger.model_copy(update={"past_dollars": self.ledger.past_dollars + dollars})
        self.ledger = release_unneeded(follow_gains(ledger, self.view, self.now), self.view, self.now)

    def report(self, game: str, **progress) -> None:
        self.poll(progress=self.view.progress | {game: GameProgress(**progress)})

    @property
    def working_count(self) -> int:
        return sum(rental.phase is RentalPhase.JOINED for rental in self.ledger.rentals.values())


@pytest.mark.parametrize(("age_s", "useful"), [(0, 3), (HOUR, 2)])
def test_only_a_gain_of_this_rental_lets_the_fleet_grow(age_s, useful):
    rental = TrackedRental()
    rental.report(GAMES[0], gain_times=(rental.now - age_s,))
    assert count_useful_machines(rental.ledger, rental.view) == useful


@pytest.mark.parametrize(("gains", "other_champions", "counts"), [(1, 4, True), (1, 40, False), (2, 40, True)])
def test_a_single_gain_among_many_champions_is_taken_for_chance(gains, other_champions, counts):
    rental = TrackedRental()
    rental.report(GAMES[1], rated_champions=other_champions)
    rental.report(GAMES[0], gain_times=(rental.now,) * gains, rated_champions=gains)
    assert (rental.ledger.gains.renewed_at == rental.now) == counts
    assert (count_useful_machines(rental.ledger, rental.view) > 2) == counts


@pytest.mark.parametrize(("gains", "failed_tests", "earned"), [(2, 0, 4), (5, 0, 16), (3, 1, 4), (1, 1, 0)])
def test_a_game_earns_machines_by_its_gains_and_failed_tests(gains, failed_tests, earned):
    rental = TrackedRental()
    rental.poll(dollars=200)
    rental.report(GAMES[0], gain_times=(rental.now,) * gains, failed_tests=failed_tests)
    assert count_useful_machines(rental.ledger, rental.view) == 2 + earned


@pytest.mark.parametrize(("gaining_games", "useful"), [(GAMES[:1], 4), (GAMES, 9)])
def test_no_machines_are_ordered_that_would_soon_be_released(gaining_games, useful):
    rental = TrackedRental()
    for game in gaining_games:
        rental.report(game, gain_times=(rental.now,) * 3)
    assert count_useful_machines(rental.ledger, rental.view) == useful


@pytest.mark.parametrize(("failed_tests", "working"), [(1, 10), (2, 2)])
def test_the_fleet_outlasts_the_stake_while_most_games_are_gaining(failed_tests, working):
    rental = TrackedRental(10)
    for game in GAMES:
        rental.report(game, gain_times=(rental.now,), failed_tests=failed_tests)
    rental.poll(60, dollars=9)
    assert rental.working_count == working


@pytest.mark.parametrize(
    ("dollars", "has_stalled", "failed_tests", "has_ended"),
    [(9, True, 1, True), (7, True, 1, False), (9, False, 1, False), (9, True, 0.5, False)],
)
def test_renting_ends_when_the_stake_is_spent_and_all_games_have_failed(dollars, has_stalled, failed_tests, has_ended):
    rental = TrackedRental()
    rental.report(GAMES[0], failed_tests=8, stalled_since=rental.now if has_stalled else 0.0)
    rental.report(GAMES[1], failed_tests=failed_tests)
    rental.poll(dollars=dollars)
    assert (rental.ledger.end is not None) == has_ended


def test_without_any_tests_the_fleet_shrinks_and_renting_ends_after_two_stakes():
    rental = TrackedRental(10)
    rental.poll(600, dollars=1)
    assert rental.working_count == 10
    rental.poll(4 * HOUR, dollars=9)
    assert (rental.working_count, rental.ledger.end) == (2, None)
    rental.poll(dollars=7)
    assert rental.ledger.end.cause is RentalEndCause.NO_GAINS


def test_expensive_machines_get_time_for_their_tests():
    rental = TrackedRental()
    rental.poll(HOUR, dollars=20)
    assert rental.ledger.end is None


def test_the_proof_is_named_before_the_limit_of_gains():
    rental = TrackedRental()
    scaler = AutoScaler(Settings().rental)
    _, reason = scaler.count_rentable_machines(rental.ledger, rental.view, rental.now)
    assert reason.startswith("waiting for the first 2 machines")


def test_the_setting_turns_the_rules_off():
    rental = TrackedRental(10)
    rental.report(GAMES[0], stalled_since=rental.now)
    rental.poll(5 * HOUR, dollars=30, progress=None)
    assert (rental.working_count, rental.ledger.end, rental.ledger.paused_games) == (10, None, ())


@pytest.mark.parametrize(("event", "cause"), [("stalled_since", "no_gains"), ("failed_at", "learning_broken")])
def test_renting_ends_when_all_games_are_paused_and_resumes_afresh(event, cause):
    rental = TrackedRental()
    rental.report(GAMES[0], stalled_since=rental.now)
    assert (rental.ledger.paused_games, rental.ledger.end) == (GAMES[:1], None)
    rental.report(GAMES[1], **{event: rental.now})
    assert rental.ledger.end.cause == cause

    rental.ledger = rental.ledger.with_renting_resumed()
    rental.poll(1)
    assert (rental.ledger.paused_games, rental.ledger.end) == ((), None)


@pytest.mark.parametrize(("budget", "revision", "paused"), [(50, 0, GAMES[:1]), (60, 0, ()), (50, 1, ())])
def test_a_new_budget_or_changed_settings_end_a_pause(budget, revision, paused):
    rental = TrackedRental()
    rental.report(GAMES[0], stalled_since=rental.now)
    rental.change_plan(budget_dollars=budget)
    rental.poll(1, settings_revision=revision)
    assert rental.ledger.paused_games == paused


def test_machines_above_the_useful_number_are_drained_if_the_bottleneck_lasts():
    rental = TrackedRental(6)
    rental.poll(useful_machines=4)
    assert rental.working_count == 6
    rental.poll(SURPLUS_S)
    rental.poll(60, useful_machines=3)
    assert rental.working_count == 4


def test_a_pause_moves_only_rented_machines():
    cluster = MeteredFleet().start_all().cluster
    scheduler = SelfplayScheduler(Settings(games=GAMES))
    assert GAMES[:1] in scheduler.assign_games_to_rentals(cluster.state, cluster.now, ()).values()
    cluster.do(SetRentalPauses(games=GAMES[:1]))
    assert set(scheduler.assign_games_to_rentals(cluster.state, cluster.now, ()).values()) == {GAMES[1:]}
    assert scheduler.pick_weighted_config(cluster.state, cluster.now, resting=GAMES[1:]) == GAMES[0]


@pytest.mark.parametrize(("start_elo", "elo", "bought"), [(0, 80, 80), (-900, -100, 0), (-900, 30, 30), (200, 250, 50)])
def test_elo_that_the_owner_had_for_free_is_not_counted(start_elo, elo, bought):
    learner = LearningHistory(start_elo).promote(elo).learner
    state = ClusterState(learners={learner.game: learner})
    assert build_cluster_view(state, Settings(), RenterObservations()).trained_elo == bought


def follow_second_budget(dollars, spent, progress, **fields):
    """A budget of `dollars` was set four hours ago, when the cluster had already spent 100."""
    since = NOW - 4 * 3600
    gains = GainTracking(
        since=since,
        renewed_at=since,
        budget_dollars=100 + dollars,
        settings_revision=0,
        start_dollars=100,
        renewed_dollars=100,
        machines=2,
    )
    ledger = build_ledger(
        build_rental(), gains=gains, past_dollars=100 + spent, plan=plan_with(budget_dollars=100 + dollars), **fields
    )
    return follow_gains(ledger, ClusterView(progress=progress), NOW)


@pytest.mark.parametrize(
    ("dollars", "spent", "has_ended"), [(50, 15, False), (50, 16, True), (500, 39, False), (500, 40, True)]
)
def test_the_stake_depends_on_the_present_budget_and_not_on_earlier_spending(dollars, spent, has_ended):
    assert (follow_second_budget(dollars, spent, {}).end is not None) == has_ended
    assert follow_second_budget(dollars, spent, {}, end_all_at=NOW).end is None


def test_the_latest_gain_renews_the_stake_from_what_had_been_spent_at_its_promotion():
    gains = follow_second_budget(50, 4, {GAME: GameProgress(gain_times=(NOW - 9000, NOW - 7200, NOW - 3600))}).gains
    assert (gains.renewed_dollars, gains.gained_at) == (103, {GAME: NOW - 3600})
    assert gains.machines == 12  # 3 dollars as before and a stake of 8, for 1.75 hours at half a dollar


def test_gains_are_not_tracked_without_machines_or_a_budget():
    view = ClusterView(progress={})
    emptied = follow_second_budget(50, 4, {}).model_copy(update={"rentals": {}})
    assert follow_gains(emptied, view, NOW) == emptied
    assert count_earned_machines(emptied.with_renting_resumed(), view) == 2
    assert count_earned_machines(build_ledger(plan=plan_with(budget_dollars=0)), view) is None
