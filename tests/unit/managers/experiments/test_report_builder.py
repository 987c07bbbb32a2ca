"""What a report says about the plan, the progress and the result of an experiment."""

import pytest

from managers.deciders.scheduling.trial_scheduler import decide_experiments
from managers.experiments.report_builder import build_report
from managers.state.commands import HaltAll
from managers.state.records.experiments import AdoptedVariant, Experiment, TrialResult
from managers.state.records.tasks import TrialOutcome
from ringrift_core.evaluation.matches.significance import min_detectable_elo
from tests.unit.managers.experiments.test_experiments import SETTINGS, Lab

WON = (0, 10, 40)  # blocks with 0, 1 and 2 wins
EVEN = (10, 30, 10)


@pytest.fixture(scope="module")
def lab():
    return Lab(nodes=1)


def report_on(lab, plan, counts=(), diverged=(), **fields):
    results = {}
    if counts:
        result = TrialResult(job="trial", node="n1", took_s=1, outcome=TrialOutcome(counts=counts, diverged=diverged))
        results = dict.fromkeys(range(3), result)
    return build_report(lab.state, Experiment(id=1, plan=plan, created_at=lab.now, results=results, **fields), SETTINGS)


def test_a_dry_run_describes_its_plan(lab):
    plan = lab.plan(seeds=4, games=100, sims=8).model_copy(update={"trial_s": 1800, "budget_s": 600})
    report = report_on(lab, plan)
    assert (report.kind, report.summary, report.estimated_s) == ("training", "Dry run: nothing was started.", 7200)
    assert report.plan[0] == "Each of 4 seeds trains the base and 1 variant from v1 on the same games."
    assert report.plan[3] == "Each variant then plays 100 games of hex8_2p against it, with 8 simulations per decision."
    assert report.plan[4].startswith("Estimated cost: 2.0 core-hours (budget: 10.0 core-minutes)")
    assert report.detectable_elo == round(min_detectable_elo(400, 2, 1, 4), 1)


@pytest.mark.parametrize(("search", "warns"), [({"sims": 8}, True), ({"seconds": 0.1}, False)])
def test_sizes_that_are_compared_at_equal_simulations_get_a_warning(lab, search, warns):
    text = " ".join(report_on(lab, lab.plan(variants=[{"size": "micro"}], parent="none", **search)).plan)
    assert "from random weights" in text
    assert ("favour the larger net" in text) == warns


@pytest.mark.parametrize(
    ("counts", "winner", "summary"),
    [
        ([(5, 10, 35), WON], 2, "Winner: heuristic"),
        ([EVEN, EVEN], None, "No variant was shown to be better"),
        ((), None, "No verdict."),
    ],
)
def test_the_winner_of_a_match_is_the_best_player_that_beat_the_base(lab, counts, winner, summary):
    plan = lab.plan(players=["v1", "heuristic", "random"], games=400, sims=1)
    report = report_on(lab, plan, counts, status="finished", reason="no budget")
    assert (report.kind, report.winner) == ("match", winner)
    assert report.summary.startswith(summary)
    assert report.summary.endswith(f"Stopped after {100 * len(report.trials)} of 400 games: no budget.")


def test_a_result_names_the_value_of_the_base_and_the_seeds_that_diverged(lab):
    report = report_on(lab, lab.plan(variants=[{"steps": 50}], games=100), [WON], diverged=[1], status="finished")
    assert [(trial.number, trial.games, trial.wins) for trial in report.trials] == [
        (number, 100, (90,)) for number in (1, 2, 3)
    ]
    assert "the base (100)" in report.summary
    assert "diverged with 3 seeds" in report.summary


def test_the_summary_says_what_a_running_experiment_is_waiting_for():
    lab = Lab(nodes=1)
    lab.start()
    assert lab.report().summary.endswith("Waiting for a machine that offers a core for experiments.")
    lab.apply_decision(decide_experiments(SETTINGS, lab.state, lab.now))
    assert lab.report().summary.endswith("Waiting for a free core.")
    [job] = lab.tick()
    assert (lab.report().summary, lab.report().jobs) == ("0 of 8 seeds finished. Running on 1 core.", (job.id,))
    lab.do(lab.completion(job))
    assert lab.report().summary.endswith("Pausing to stay within its share.")
    lab.do(HaltAll(by="ann", reason="test"))
    assert lab.report().summary.endswith("The cluster is halted.")


def test_a_variant_counts_as_adopted_while_its_settings_are_in_force():
    lab = Lab(nodes=1)
    plan = lab.plan(variants=[{"steps": 50}])
    for steps, adopted in ((50, 1), (60, None)):
        lab.configure({"training.steps": steps})
        assert report_on(lab, plan, adopted=AdoptedVariant(variant=1, revision=1)).adopted == adopted
