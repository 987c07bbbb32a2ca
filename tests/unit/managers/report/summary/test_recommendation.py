"""The next step, given the trends of the games and the stage of the rental."""

from functools import cache

import pytest

from managers.cluster.usage_records import GpuEfficiency
from managers.rental.ledger import RentalEndCause
from managers.rental.plan_edits import close_rental, grant_allowance
from managers.rental.spending_history import SpendingHistory
from managers.report.explanations import describe_gpu_efficiency
from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.recommendation import recommend
from managers.report.summary.records import GameSummary
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.state.records.members import Halt
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, A, StateBuilder
from tests.support.builders.settings import build_settings
from tests.support.builders.statuses import PLAIN, game_status, status
from tests.unit.managers.rental.ledger_records import build_ledger, build_rental

GAMES = (OTHER_GAME, GAME)
RUNNING = build_ledger(build_rental())
SPENT = grant_allowance(build_ledger(), 7, [], 1).model_copy(update={"exhausted_budget": 7})
GIVEN_UP = build_ledger().with_end(RentalEndCause.NO_GAINS, "", 1)
WASTE = describe_gpu_efficiency(
    GpuEfficiency(period_s=600, gpu_hours=1, share=0.25, wasted={"idle": 0.75}, bottleneck="idle", needs_attention=True)
)
NO_CORES = PLAIN.self.model_copy(update={"cores": 0})


@cache
def trained_state(gpus=0):
    cluster = StateBuilder()
    cluster.join(gpus=gpus)
    cluster.train_net(A, OTHER_GAME)
    return cluster.state


def next_step(trends, ledger=None, blockers=(), state=None, settings=(), **fields):
    games = [
        GameSummary(game=game, change="stronger", change_text="", trend=trend, trend_text="", dollars=None)
        for game, trend in zip(GAMES, trends.split(), strict=False)
    ]
    inputs = SummaryInputs(
        state or trained_state(), build_settings(*GAMES, **dict(settings)), status(**fields), ledger, SpendingHistory()
    )
    return recommend(inputs, games, dict(blockers))


@pytest.mark.parametrize(
    ("trends", "situation", "action", "text", "detail"),
    [
        ("paused", {}, "resume", "Resume a game", ""),
        ("gaining paused", {}, "continue", "square8_2p is still gaining", ""),
        ("gaining", {"settings": {"selfplay": {"sims": 512}}}, "continue", "Keep going", ""),
        ("gaining levelled_off", {}, "continue", "Keep going", "Levelled off: hex8_2p."),
        ("unclear", {}, "continue", "too early", ""),
        ("unclear", {"games": (game_status(hours=9),)}, "continue", "too early", "hex8_2p has not improved"),
        ("gaining", {"ledger": SPENT}, "add_budget", "Add budget", "Until then, only your own machines"),
        ("gaining", {"ledger": GIVEN_UP, "self": NO_CORES}, "add_budget", "Add budget", ""),
        ("gaining levelled_off", {"ledger": SPENT}, "add_budget", "Add budget", "A new budget also retries"),
        ("gaining", {"ledger": SPENT, "running": False}, "add_budget", "Add budget", "Start the node first."),
        ("gaining", {"ledger": close_rental(SPENT, 2), "running": False}, "add_budget", "Add budget", ""),
        ("gaining", {"ledger": build_ledger(), "running": False}, "continue", "Start the node again", ""),
        (
            "gaining",
            {"ledger": build_ledger(build_rental(phase="starting")), "running": False},
            "continue",
            "Start the node again",
            "Machines were still rented",
        ),
        ("gaining", {"gpu_efficiency": WASTE}, "fix", "25 % of the paid GPU time", "75 % went to"),
        (
            "gaining",
            {"gpu_efficiency": WASTE.model_copy(update={"needs_attention": False})},
            "continue",
            "Keep going",
            "",
        ),
        ("blocked", {"blockers": {GAME: "it crashes"}}, "fix", "hex8_2p is blocked", "It crashes."),
        ("gaining", {"halt": Halt(by="ann", reason="test", at=1)}, "fix", "ann halted everything", "No jobs will run"),
        (
            "gaining",
            {"conditions": (Condition(type=ConditionType.TRAINING_STALLED, game=OTHER_GAME, message="Stalled."),)},
            "fix",
            "no game can learn",
            "Stalled.",
        ),
        (
            "blocked",
            {
                "blockers": {OTHER_GAME: "?"},
                "conditions": (Condition(type=ConditionType.TRAINING_STALLED, game=OTHER_GAME, message="Stalled."),),
            },
            "fix",
            "square8_2p is blocked",
            "Stalled.",
        ),
    ],
)
def test_the_next_step_fits_the_situation(trends, situation, action, text, detail):
    recommendation = next_step(trends, **situation)
    assert recommendation.action == action
    assert text in recommendation.text
    assert recommendation.detail.startswith(detail)
    assert bool(recommendation.detail) == bool(detail)
    assert ("stuck" in recommendation.covered_advice) == ("levelled_off" in trends)


def test_the_last_amount_is_suggested_again_only_after_gains():
    assert next_step("gaining", SPENT).command.endswith("--budget 7")
    assert next_step("unclear", SPENT).command.endswith("--budget DOLLARS")


@pytest.mark.parametrize(
    ("cause", "ended_at", "action"),
    [
        ("learning_broken", START - 1, "add_budget"),
        ("learning_broken", START + 1, "fix"),
        ("proof_failed", START - 1, "fix"),
    ],
)
def test_a_later_training_run_shows_that_broken_learning_was_fixed(cause, ended_at, action):
    assert next_step("gaining", build_ledger().with_end(RentalEndCause(cause), "broken", ended_at)).action == action


@pytest.mark.parametrize(
    ("ledger", "gpus", "size", "view", "ending"),
    [
        (None, 0, "auto", "machines", "a larger net can be trained."),
        (None, 1, "auto", "experiments", "in an experiment."),
        (SPENT, 0, "auto", "experiments", "in an experiment."),
        (SPENT, 0, "micro", "settings", "let them grow."),
        (RUNNING, 0, "auto", "machines", "still costing money."),
    ],
)
def test_a_plateau_names_what_has_not_been_tried(ledger, gpus, size, view, ending):
    stop = next_step("levelled_off", ledger, state=trained_state(gpus), settings={"training": {"size": size}})
    assert stop.button.view == view
    assert stop.detail.endswith(ending)
    assert stop.command.endswith("training.size=auto") == (size != "auto")


def test_a_larger_net_is_not_suggested_for_a_game_without_any():
    assert next_step("paused levelled_off", settings={"training": {"size": "micro"}}).button.view == "experiments"


CREDIT = Condition(type=ConditionType.PROVIDER_UNAVAILABLE, message="The credit is used up.")
QUORUM = Condition(type=ConditionType.QUORUM_AT_RISK, message="A voter is down.")
CRITICAL = Condition(type=ConditionType.STATE_DIVERGED, severity=Severity.CRITICAL, message="The state differs.")


@pytest.mark.parametrize(
    ("trend", "ledger", "conditions", "text"),
    [
        ("gaining", build_ledger(), [CREDIT], CREDIT.message),
        ("unclear", None, [QUORUM], QUORUM.message),
        ("paused", None, [QUORUM], QUORUM.message),
        ("gaining", None, [QUORUM, CRITICAL], CRITICAL.message),
        ("levelled_off", RUNNING, [QUORUM], "Stop here"),
        ("gaining", None, [QUORUM.model_copy(update={"severity": Severity.INFO})], "Keep going"),
        ("gaining", None, [CREDIT.model_copy(update={"forwarded": True, "node": "guest.1"})], "Keep going"),
        ("gaining", None, [CREDIT.model_copy(update={"forwarded": True, "node": "n1"})], "n1: The credit"),
    ],
)
def test_the_next_step_is_the_worst_problem(trend, ledger, conditions, text):
    assert next_step(trend, ledger, conditions=tuple(conditions)).text.startswith(text)
