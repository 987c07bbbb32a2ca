"""The three answers of the summary, and the stages of a rental that are not outages."""

from dataclasses import replace

import pytest
from rich.console import Console

from managers.rental.ledger import RentalEndCause, RentalPhase
from managers.rental.plan_edits import close_rental, grant_allowance
from managers.report.diagnostics.advice import build_advice
from managers.report.diagnostics.notification_planning import TEXT_MAX
from managers.report.summary.builder import build_summary
from managers.report.summary.costs import USAGE_INTERVALS_MAX, record_game_usage, split_cost
from managers.report.summary.text import format_summary
from managers.runtime.condition import Condition, ConditionType
from managers.state.records.learners import NetStatus
from p2p.cli.node_commands.status import render_node_status
from ringrift_core.errors import InvalidArgumentError
from tests.support.builders import nights
from tests.support.builders.cluster_state import GAME, OTHER_GAME, selfplay
from tests.support.builders.nights import HOUR_S, Night
from tests.support.builders.statuses import game_status


def one_game(elo_gains=(60, 120), failed_tests=0, **settings) -> Night:
    night = Night(**settings)
    night.train(GAME, elo_gains, failed_tests)
    return night


@pytest.mark.parametrize(
    ("build_night", "strength", "dollars", "next_step"),
    [
        (nights.good_night, "10 of 12 games got stronger (2 unconfirmed).", 31.4, "Keep going: 8 games are still"),
        (nights.spent_budget, "10 of 12 games got stronger (2 unconfirmed).", 49.2, "Add budget to continue: 8 games"),
        (nights.plateau, "3 of 12 games got stronger (1 unconfirmed).", 18.75, "Stop here: every game has levelled"),
        (nights.broken_training, "No new net has been tested yet.", 6.1, "Fix this first: 12 games are blocked."),
    ],
)
def test_the_three_answers(build_night, strength, dollars, next_step):
    summary = build_summary(build_night().inputs())
    assert summary.strength.text == strength
    assert summary.cost.text == f"${dollars:.2f} of $50.00 spent."
    assert summary.recommendation.text.startswith(next_step)
    assert sum(game.dollars for game in summary.games) == pytest.approx(dollars)
    assert len(format_summary(summary)) < TEXT_MAX


def test_champions_without_a_measured_gain_do_not_justify_another_full_budget():
    night = one_game((20, 40, 35))
    night.ledger = night.ledger.model_copy(update={"exhausted_budget": 50.0})
    summary = build_summary(night.inputs())
    assert summary.games[0].trend == "unclear"
    assert summary.recommendation.text.startswith("Add only a small budget")


@pytest.mark.parametrize(("size", "remedy"), [("auto", "add one GPU"), ("micro", "let them grow")])
def test_a_plateau_on_own_cpus_costs_nothing_and_names_what_limits_the_net(size, remedy):
    night = Night(training={"size": size})
    night.train("square8_2p", (), failed_tests=24)
    night.ledger = None
    night.cluster.join("desktop")
    summary = build_summary(night.inputs())
    assert (summary.period, summary.cost.dollars, summary.recommendation.action) == ("all", 0.0, "stop")
    assert remedy in summary.recommendation.detail


@pytest.mark.parametrize("cause", RentalEndCause)
def test_the_end_of_a_rental_is_not_an_outage_and_decides_the_next_step(cause):
    night = one_game()
    night.ledger = night.ledger.with_end(cause, "a reason", night.now)
    night.now += 12 * HOUR_S
    inputs = night.inputs()
    advice = build_advice(inputs.status)
    assert (advice.headline.level, advice.advice) == ("quiet", ())
    assert not any(condition.needs_attention for condition in inputs.status.conditions)
    actions = {"no_gains": "stop", "learning_broken": "fix", "proof_failed": "fix"}
    assert build_summary(inputs).recommendation.action == actions.get(cause, "add_budget")


def test_starting_machines_are_not_an_outage():
    night = one_game()
    night.spend(0.1, machines=2, phase=RentalPhase.STARTING)
    assert build_advice(night.inputs().status).headline.level == "quiet"
    assert build_summary(night.inputs()).recommendation.action == "wait"


@pytest.mark.parametrize("has_summary", [True, False])
def test_status_prints_an_outage_once(has_summary):
    inputs = one_game().inputs()
    summary = build_summary(inputs) if has_summary else None
    console = Console(width=200)
    with console.capture() as output:
        console.print(render_node_status(inputs.status, summary))
    assert output.get().count("No machine is accepting jobs") == 1


def test_failing_jobs_are_printed_once_and_get_no_forecast():
    inputs = nights.broken_training().inputs()
    console = Console(width=500)
    with console.capture() as output:
        console.print(render_node_status(inputs.status, build_summary(inputs)))
    assert output.get().count("the loss is not a finite number") == 1
    assert "First result" not in output.get()


def test_a_plateau_ends_a_running_rental_unless_it_is_older_than_the_budget():
    night = one_game(failed_tests=24)
    night.spend(9.0, machines=2)
    assert build_summary(night.inputs()).recommendation.command == "ringrift rent --data-dir /srv/ringrift --end-all"
    night.ledger = grant_allowance(night.ledger, 20, ["vast"], night.now)
    assert build_summary(night.inputs()).games[0].trend == "unclear"


def test_the_cost_follows_the_period():
    night = one_game()
    night.spend(18.0)
    night.ledger = grant_allowance(night.ledger, 20, ["vast"], night.now)
    inputs = night.inputs()
    costs = [build_summary(inputs, period).cost.text for period in ("budget", "3h", "7d", "all")]
    assert costs == ["$0.00 of $20.00 spent.", "$6.00 spent.", "$18.00 spent.", "$18.00 spent."]
    without_history = replace(inputs, spending=Night().spending)
    assert build_summary(without_history, "3h").cost.text == "At most $18.00 spent."
    with pytest.raises(InvalidArgumentError, match="unknown period"):
        build_summary(inputs, "0h")


def test_the_cost_is_split_by_the_jobs_on_rented_machines_within_the_period():
    night = Night()
    night.spend(0.0, machines=2)
    cluster = night.cluster
    ledger = night.ledger
    assert split_cost(ledger, 8.0, since=0.0) == {}
    for game, cores, start in ((GAME, 1, night.now), (OTHER_GAME, 3, night.now + 24 * HOUR_S)):
        cluster.start_job(cluster.enqueue(selfplay(game), cores=cores))
        ledger = ledger.model_copy(update={"charged_at": start})
        for minute in range(1, 41):
            ledger = record_game_usage(ledger, cluster.state, start + 60 * minute)

    assert len(ledger.game_usage) == USAGE_INTERVALS_MAX
    assert split_cost(ledger, 8.0, since=0.0) == pytest.approx({GAME: 5.0, OTHER_GAME: 3.0})
    assert split_cost(ledger, 4.0, since=start) == pytest.approx({GAME: 1.0, OTHER_GAME: 3.0})


@pytest.mark.parametrize(("renter", "folder"), [("owner", "'/my data'"), ("laptop", "<its data folder>")])
def test_a_suggested_budget_names_the_renting_node_and_its_folder(renter, folder):
    night = one_game(node={"node_id": "owner", "data_dir": "/my data"})
    night.ledger = night.ledger.model_copy(update={"exhausted_budget": 50.0, "node": renter})
    text = format_summary(build_summary(night.inputs()))
    assert f"run on {renter}: ringrift rent --data-dir {folder} --budget 50\n" in text


@pytest.mark.parametrize(("follows_gains", "outlook"), [(True, "ends by itself"), (False, "until the budget")])
def test_a_blocked_rental_says_how_spending_ends(follows_gains, outlook):
    inputs = nights.broken_training().inputs()
    if not follows_gains:
        inputs = replace(inputs, ledger=inputs.ledger.model_copy(update={"gains": None}))
    cost = build_summary(inputs).cost
    assert "$43.90 is left, enough for 2 days at this rate." in cost.detail
    assert outlook in cost.detail
    assert cost.command.endswith("--end-all")


@pytest.mark.parametrize(("elo", "command"), [(150, "ringrift serve --follow /srv/ringrift"), (10, "")])
def test_only_stronger_players_are_offered_for_the_web_game(elo, command):
    assert build_summary(one_game((elo,)).inputs()).strength.command == command


def test_equal_gains_keep_their_size():
    assert "about 90 Elo" in build_summary(nights.plateau().inputs()).strength.detail


def test_levelled_off_games_are_called_free_only_if_the_renter_has_paused_them():
    inputs = nights.good_night().inputs()
    assert "no longer play" in build_summary(inputs).recommendation.detail
    unpaused = replace(inputs, state=inputs.state.model_copy(update={"rental_paused_games": ()}))
    assert "but still paid for" in build_summary(unpaused).recommendation.detail


def test_after_ctrl_c_the_rent_command_is_enough_to_continue():
    night = one_game()
    night.ledger = close_rental(night.ledger, night.now)
    inputs = night.inputs()
    stopped = replace(inputs, status=inputs.status.model_copy(update={"running": False}))
    assert "Start the node" not in build_summary(stopped).recommendation.detail


def test_a_game_that_never_learned_is_not_said_to_have_levelled_off():
    night = Night()
    for hour in range(1, 9):
        night.add_net(GAME, hour, NetStatus.NOT_PASSED)
    night.ledger = night.ledger.with_end(RentalEndCause.NO_GAINS, "a reason", night.now)
    assert build_summary(night.inputs()).recommendation.text == "Stop here: training has produced no champion."


@pytest.mark.parametrize(("period", "is_partial"), [("budget", True), ("all", True), ("1h", False)])
def test_a_period_beyond_the_remembered_champions_says_so(period, is_partial):
    night = one_game((60, 120, 180))
    learner = night.learners[GAME]
    night.learners[GAME] = learner.model_copy(update={"reigns": learner.reigns[2:]})
    assert ("latest 200 champions" in build_summary(night.inputs(), period).strength.detail) is is_partial


@pytest.fixture(scope="module")
def gaining():
    night = one_game()
    night.spend(9.0, machines=1)
    return night.inputs()


@pytest.mark.parametrize(
    ("changes", "trend"),
    [
        ({"games": (game_status(stuck=99),)}, "unclear"),
        ({"conditions": (Condition(type=ConditionType.NO_IMPROVEMENT, message="none"),)}, "unclear"),
        (
            {"conditions": (Condition(type=ConditionType.TRAINING_STALLED, message="stalled", game=OTHER_GAME),)},
            "gaining",
        ),
        (
            {
                "conditions": (
                    Condition(type=ConditionType.TRAINING_STALLED, message="stalled", game=GAME, forwarded=True),
                )
            },
            "gaining",
        ),
    ],
)
def test_signs_of_a_plateau_end_a_trend_but_problems_elsewhere_do_not(gaining, changes, trend):
    summary = build_summary(replace(gaining, status=gaining.status.model_copy(update=changes)))
    assert summary.games[0].trend == trend


@pytest.mark.parametrize(
    ("cause", "hours_ago", "trend"),
    [("no_gains", 0, "unclear"), ("no_gains", 8, "gaining"), ("proof_failed", 0, "gaining")],
)
def test_a_gain_is_a_trend_unless_the_renter_has_since_given_up_on_gains(gaining, cause, hours_ago, trend):
    ledger = gaining.ledger.with_end(RentalEndCause(cause), "a reason", gaining.status.at - hours_ago * HOUR_S)
    summary = build_summary(replace(gaining, ledger=ledger))
    assert (summary.games[0].trend, summary.cost.command) == (trend, "")


def test_a_duration_is_a_period_without_any_budget(gaining):
    assert build_summary(replace(gaining, ledger=None), "3h").period_text == "Last 3 hours"
