"""The three answers of the summary, and the stages of a rental that are not outages."""

from dataclasses import replace

import pytest
from rich.console import Console

from managers.rental.ledger import RentalEndCause, RentalPhase
from managers.rental.plan_edits import grant_allowance
from managers.report.diagnostics.advice import build_advice
from managers.report.diagnostics.notification_planning import TEXT_MAX
from managers.report.summary.builder import build_summary
from managers.report.summary.costs import USAGE_INTERVALS_MAX, record_game_usage, split_cost
from managers.report.summary.text import format_summary
from p2p.cli.node_commands.status import render_node_status
from ringrift_core.errors import InvalidArgumentError
from tests.support.builders import nights
from tests.support.builders.cluster_state import GAME, OTHER_GAME, selfplay
from tests.support.builders.nights import HOUR_S, Night


def one_game(elo_gains=(60, 120), failed_tests=0, **settings) -> Night:
    night = Night(**settings)
    night.train(GAME, elo_gains, failed_tests)
    return night


@pytest.mark.parametrize(
    ("build_night", "strength", "dollars", "next_step"),
    [
        (nights.good_night, "10 of 12 games got stronger.", 31.4, "Keep going: 8 games are still gaining."),
        (nights.spent_budget, "10 of 12 games got stronger.", 49.2, "Add budget to continue: 8 games"),
        (nights.plateau, "3 of 12 games got stronger.", 18.75, "Stop here: every game has levelled off."),
        (nights.broken_training, "No game got measurably stronger.", 6.1, "Fix this first: 12 games are blocked."),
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
        console.print(render_node_status(inputs.status.model_dump_json().encode(), summary))
    assert output.get().count("No machine is accepting jobs") == 1


def test_failing_jobs_are_printed_once_and_get_no_forecast():
    inputs = nights.broken_training().inputs()
    console = Console(width=500)
    with console.capture() as output:
        console.print(render_node_status(inputs.status.model_dump_json().encode(), build_summary(inputs)))
    assert output.get().count("the loss is not a finite number") == 1
    assert "next training starts" not in output.get()


def test_a_plateau_ends_a_running_rental_unless_it_is_older_than_the_budget():
    night = one_game(failed_tests=24)
    night.spend(9.0, machines=2)
    assert build_summary(night.inputs()).recommendation.command == "ringrift rent --end-all"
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
