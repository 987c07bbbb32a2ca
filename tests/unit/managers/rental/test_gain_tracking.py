"""The fleet follows gains: it grows with them, shrinks without them, and ends with a reason."""

from dataclasses import replace

import pytest

from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.rental.auto_scaling import AutoScaler, count_useful_machines
from managers.rental.cluster_view import ClusterView, GameProgress
from managers.rental.gain_tracking import count_allowed_machines, follow_gains, hourly_dollars_max, needs_final_tests
from managers.rental.ledger import RentalEndCause, RentalPhase
from managers.rental.limits import SURPLUS_S, release_over_limits, release_unneeded
from managers.rental.offer_ranking import MatchedOffer
from managers.rental.plan_edits import grant_allowance
from managers.rental.view_builder import RenterObservations, build_cluster_view
from managers.state.cluster_state import ClusterState
from managers.state.commands import SetRentalPauses
from ringrift_core.config.schema import Settings
from tests.support.builders.learning_history import LearningHistory
from tests.support.builders.rented_fleet import MeteredFleet
from tests.unit.managers.rental.ledger_harness import HOUR, WISH, LedgerHarness
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, plan_with

GAMES = ("hex8_2p", "square8_2p")


class TrackedRental(LedgerHarness):
    """Working machines with a budget of 50 dollars."""

    def __init__(self, machines: int = 2) -> None:
        super().__init__()
        self.change_plan(max_nodes=100, max_dollars_per_hour=50, budget_dollars=50)
        self.add_machines(machines)
        self.view = ClusterView(work="selfplay", progress=dict.fromkeys(GAMES, GameProgress()))
        self.poll()
        self.later(1)

    def add_machines(self, count: int) -> None:
        for _ in range(count):
            self.join(f"m{len(self.ledger.rentals)}")

    def gain(self, game: str) -> None:
        self.poll(1)
        self.later(1)
        self.report(game, gain_times=(self.now,))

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


@pytest.mark.parametrize(("age_s", "useful"), [(0, 16), (HOUR, 2)])
def test_only_a_gain_of_this_rental_lets_the_fleet_grow(age_s, useful):
    rental = TrackedRental()
    rental.report(GAMES[0], gain_times=(rental.now - age_s,))
    assert count_useful_machines(rental.ledger, rental.view) == useful


def test_each_game_has_sixteen_machines_for_three_hours_after_its_gain():
    rental = TrackedRental()
    rental.gain(GAMES[0])
    rental.poll(2 * HOUR)
    rental.gain(GAMES[1])
    assert count_useful_machines(rental.ledger, rental.view) == 32
    rental.poll(HOUR)
    assert count_useful_machines(rental.ledger, rental.view) == 16


def test_a_gain_that_is_taken_back_earns_nothing():
    rental = TrackedRental()
    rental.gain(GAMES[0])
    rental.report(GAMES[0])
    assert count_useful_machines(rental.ledger, rental.view) == 2


@pytest.mark.parametrize(("budget", "machines"), [(5, 2), (50, 10), (500, 16)])
def test_a_rental_spends_a_tenth_of_its_allowance_per_hour_but_has_two_machines(budget, machines):
    rental = TrackedRental(1)
    rental.poll(dollars=100)
    rental.change_plan(budget_dollars=rental.ledger.spent_dollars + budget)
    rental.gain(GAMES[0])
    rental.list("m0")
    offers = [MatchedOffer(WISH, rental.offer(is_pool=True))]
    count = count_useful_machines(rental.ledger, rental.view) - 1
    assert 1 + len(AutoScaler(rental.settings).select_offers(rental.ledger, offers, count, rental.now)[0]) == machines


@pytest.mark.parametrize(("budget", "revision", "working"), [(50, 1, 10), (100, 0, 10), (21, 0, 4)])
def test_a_gaining_fleet_outlasts_new_terms_as_far_as_the_allowance_pays(budget, revision, working):
    rental = TrackedRental()
    rental.gain(GAMES[0])
    rental.add_machines(8)
    rental.change_plan(budget_dollars=budget)
    rental.poll(1, settings_revision=revision)
    rental.ledger = release_over_limits(rental.ledger, rental.settings, rental.now)
    assert rental.working_count == working


def test_without_a_gain_two_machines_work_for_ten_hours_even_if_every_game_has_stalled():
    rental = TrackedRental()
    for game in GAMES:
        rental.report(game, stalled_since=rental.now, untested_since=rental.now)
    rental.poll(9.9 * HOUR)
    assert (rental.working_count, rental.ledger.end, rental.ledger.paused_games) == (2, None, ())
    rental.poll(0.1 * HOUR)
    assert rental.ledger.end.cause is RentalEndCause.NO_GAINS


def test_time_without_machines_does_not_count():
    rental = TrackedRental()
    rental.ledger = rental.ledger.with_rentals_closed(*rental.ledger.rentals.values())
    rental.later(12 * HOUR)
    rental.look()
    rental.add_machines(1)
    rental.poll()
    assert rental.ledger.end is None


@pytest.fixture
def finishing():
    """The only gain is three hours old, and a test is pending."""
    rental = TrackedRental()
    rental.gain(GAMES[0])
    rental.add_machines(8)
    rental.report(GAMES[1], untested_since=rental.now + HOUR)
    rental.poll(3 * HOUR - 1)
    assert rental.working_count == 10
    rental.poll(1)
    assert (rental.working_count, rental.ledger.end) == (2, None)
    rental.poll(600)
    return rental


def test_renting_ends_when_the_pending_tests_show_no_gain_and_waits_for_no_newer_net(finishing):
    finishing.report(GAMES[1], untested_since=finishing.now)
    assert finishing.ledger.end.cause is RentalEndCause.NO_GAINS


def test_renting_waits_for_the_rating_of_a_new_champion(finishing):
    finishing.report(GAMES[1], untested_since=finishing.now, is_champion_unrated=True)
    assert finishing.ledger.end is None


def test_renting_continues_when_a_pending_test_shows_a_gain(finishing):
    finishing.gain(GAMES[1])
    assert (count_useful_machines(finishing.ledger, finishing.view), finishing.ledger.end) == (16, None)


def test_a_test_that_never_ends_gets_five_more_hours(finishing):
    finishing.poll(4.5 * HOUR)
    assert finishing.ledger.end is None
    finishing.poll(0.5 * HOUR)
    assert finishing.ledger.end.cause is RentalEndCause.NO_GAINS


def test_pending_tests_do_not_prolong_the_night(finishing):
    finishing.poll(0.5 * HOUR, dollars=45)
    assert finishing.ledger.end is None
    finishing.poll(0.5 * HOUR)
    assert finishing.ledger.end.cause is RentalEndCause.NO_GAINS


def test_the_proof_is_named_before_the_limit_of_gains():
    rental = TrackedRental()
    scaler = AutoScaler(Settings().rental)
    _, reason = scaler.count_rentable_machines(rental.ledger, rental.view, rental.now)
    assert reason.startswith("waiting for the first 2 machines")


def test_the_setting_turns_the_rules_off():
    rental = TrackedRental()
    rental.report(GAMES[0], failed_at=rental.now)
    rental.poll(progress=None)
    rental.add_machines(8)
    rental.poll(12 * HOUR, dollars=30)
    assert (rental.working_count, rental.ledger.end, rental.ledger.paused_games) == (10, None, ())


@pytest.mark.parametrize("event", ["stalled_since", "failed_at"])
def test_renting_ends_when_learning_is_broken_and_resumes_afresh(event):
    rental = TrackedRental()
    rental.report(GAMES[0], failed_at=rental.now)
    assert (rental.ledger.paused_games, rental.ledger.end) == (GAMES[:1], None)
    rental.report(GAMES[1], **{event: rental.now})
    assert rental.ledger.end.cause is RentalEndCause.LEARNING_BROKEN

    rental.ledger = rental.ledger.with_renting_resumed()
    rental.poll(1)
    assert (rental.ledger.paused_games, rental.ledger.end) == ((), None)


@pytest.mark.parametrize(("budget", "revision", "paused"), [(50, 0, GAMES[:1]), (60, 0, ()), (50, 1, ())])
def test_a_new_budget_or_changed_settings_end_a_pause(budget, revision, paused):
    rental = TrackedRental()
    rental.gain(GAMES[1])
    rental.report(GAMES[0], stalled_since=rental.now)
    rental.change_plan(budget_dollars=budget)
    rental.poll(1, settings_revision=revision)
    assert rental.ledger.paused_games == paused


def test_machines_above_the_useful_number_are_drained_if_the_bottleneck_lasts():
    rental = TrackedRental()
    rental.gain(GAMES[0])
    rental.add_machines(4)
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


def test_gains_are_not_tracked_without_machines_or_a_budget():
    view = ClusterView(progress={})
    ledger = build_ledger(plan=plan_with(budget_dollars=50))
    assert (follow_gains(ledger, view, NOW), count_allowed_machines(ledger, view)) == (ledger, 2)
    assert count_allowed_machines(build_ledger(plan=plan_with(budget_dollars=0)), view) is None


@pytest.mark.parametrize(("hours", "dollars", "is_needed"), [(2.6, 45, False), (2.7, 0, True), (1, 46, True)])
def test_final_tests_are_needed_shortly_before_the_money_or_the_wait_for_a_gain_ends(hours, dollars, is_needed):
    rental = TrackedRental()
    rental.gain(GAMES[0])
    rental.poll(hours * HOUR, dollars, final_tests_at=0.0)
    assert needs_final_tests(rental.ledger, rental.view, rental.now) == is_needed


@pytest.mark.parametrize(("age_s", "is_needed"), [(1199, False), (1200, True)])
def test_final_tests_are_requested_at_most_every_20_minutes(age_s, is_needed):
    rental = TrackedRental()
    rental.poll(dollars=46)
    view = replace(rental.view, final_tests_at=rental.now - age_s)
    assert needs_final_tests(rental.ledger, view, rental.now) == is_needed


def test_what_the_first_machines_cost_does_not_lower_the_hourly_limit():
    rental = TrackedRental()
    rental.poll(dollars=11)  # an earlier night
    rental.ledger = grant_allowance(rental.ledger, 12, ["vast"], rental.now)
    rental.poll(dollars=0.5)
    assert hourly_dollars_max(rental.ledger, machines=3) == pytest.approx(12 / 10, abs=0.001)


def test_a_budget_from_the_settings_replaces_an_earlier_allowance():
    rental = TrackedRental()
    rental.ledger = grant_allowance(rental.ledger, 12, ["vast"], rental.now)
    rental.poll(dollars=10)
    rental.change_plan(budget_dollars=30)
    rental.poll()
    assert hourly_dollars_max(rental.ledger, machines=3) == pytest.approx((30 - 10) / 10, abs=0.001)
