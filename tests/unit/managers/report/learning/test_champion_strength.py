"""Every view leads with the result against the bundled net, and none mixes two scales."""

import csv
from types import SimpleNamespace

import pytest

from managers.deciders.decision import wait_condition
from managers.events.event_text import describe_event
from managers.events.transition_text import describe_transitions, describe_verdict
from managers.machine.node_folder import NodeFolder
from managers.rental.spending_history import SpendingHistory
from managers.report.cluster_status import build_champion_rows
from managers.report.diagnostics.advice import build_advice
from managers.report.learning.champion_strength import RATING_WAIT_MAX_S, RatingWait, explain_missing_rating
from managers.report.learning.curve_export import CSV_COLUMNS, encode_csv
from managers.report.learning.gate_reports import gate_report_from_file, gate_report_from_state
from managers.report.learning.listings import list_elo_rows, list_model_rows
from managers.report.learning.training_curves import build_learning_curves
from managers.report.status_records import DaemonRow
from managers.state.commands import HaltAll
from managers.state.records.tasks import AblationResult
from p2p.api.prometheus_collector import render_metrics
from p2p.cli.views.cluster_tables import models_table
from p2p.cli.views.status import game_configs_table
from p2p.node.monitoring.notification_sender import ClusterNotificationSender
from ringrift_core.config.schema import Settings
from ringrift_core.evaluation.gate.gauntlet_result import write_gauntlet
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.registry import ModelRegistry
from tests.support.builders.champion_ratings import RESULT, build_status, queue_rating, rate_champion
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, A, B, C, gauntlet_outcome
from tests.support.builders.statuses import PLAIN, champion_status, game_status, node_row
from tests.unit.managers.deciders.snapshots import make_state
from tests.unit.managers.event_recorder import EventRecorder
from tests.unit.managers.stored_gauntlets import played


@pytest.fixture
def cluster() -> EventRecorder:
    """Two champions that were rated on the old scale."""
    cluster = EventRecorder()
    cluster.add_champion(A, elo=2100)
    cluster.advance(60)
    cluster.add_champion(B, elo=2180)
    return cluster


def test_the_direct_result_comes_before_the_elo(cluster):
    result = rate_champion(cluster, bound="upper")
    status = build_status(cluster)
    expected = "wins 38 % against the bundled net (31-45 %, 200 games), Elo at most 1700"
    assert expected in build_advice(status).headline.text
    assert expected in next(describe_transitions(cluster.state, result)).text
    assert expected in describe_event(cluster.events[-1])
    assert game_configs_table(status).rows[0][2] == "at most 1700 ± 40"


def test_a_rating_is_announced_after_the_promotion(cluster):
    board = SimpleNamespace(status=build_status(cluster))
    node = SimpleNamespace(name="n1", clock=lambda: START, state=cluster.state)
    sender = ClusterNotificationSender(node, None, board, None, str)
    (promotion,) = sender.announcements()
    rate_champion(cluster)
    board.status = build_status(cluster)
    _, rating = sender.announcements()
    assert (rating.kind, rating.text) == ("champion", f"{GAME}: champion v2 {RESULT.summary}, Elo 1700 ± 40.")
    assert rating.entries.keys().isdisjoint(promotion.entries)


def test_the_first_ladder_rating_ends_the_old_scale_in_every_list(cluster, tmp_path):
    registry = ModelRegistry(tmp_path)
    assert "2180 (old scale)" in models_table(list_model_rows(cluster.state, registry, (GAME,))).rows[0]
    assert [row.elo_scale for row in list_elo_rows(cluster.state, GAME)] == ["old"]
    rate_champion(cluster)
    curves = build_learning_curves(cluster.state, GAME, SpendingHistory())
    for rows in (list_model_rows(cluster.state, registry, (GAME,)), curves.runs):
        assert {row.sha256: (row.elo, row.old_scale_elo) for row in rows} == {A: (None, 2100), B: (1700, 2180)}
    assert [(row.elo, row.elo_scale) for row in list_elo_rows(cluster.state, GAME)] == [(1700, "ladder")]
    first, second = csv.DictReader(encode_csv(curves).decode().splitlines())
    assert (first["elo"], second["elo"], second["vs_bundled"]) == ("", "1700.0", "0.38")
    assert tuple(first)[: len(CSV_COLUMNS)] == CSV_COLUMNS


def test_the_change_of_scale_is_not_a_loss(cluster):
    rate_champion(cluster)
    assert cluster.events[-2].previous_elo is None
    status = build_status(cluster)
    assert (status.elo[GAME].best, status.games[0].elo_per_h, status.games[0].regression) == (1700, 0, False)
    metrics = render_metrics(status, cluster.state).decode()
    for name, value in {"elo": 1700, "baseline_elo": 1700, "bundled_win_ratio": 0.38}.items():
        assert f'ringrift_production_model_{name}{{model_id="{GAME}"}} {value}' in metrics
    rate_champion(cluster, 1710)
    assert cluster.events[-2].previous_elo == 1700


def test_a_champion_that_fails_the_baseline_raises_a_condition_until_it_is_replaced(cluster):
    rate_champion(cluster, fails_no_net_baseline=True)
    status = build_status(cluster)
    assert [condition.type for condition in status.conditions] == ["ChampionFailsBaseline"]
    assert "Keep training" in build_advice(status).advice[0].why
    cluster.add_champion(C)
    assert build_status(cluster).conditions == ()


@pytest.mark.parametrize(
    ("change", "inputs", "reason"),
    [
        (queue_rating, {}, "Waiting"),
        (lambda cluster: cluster.start_job(queue_rating(cluster)), {}, "Running"),
        (lambda cluster: cluster.fail_job(queue_rating(cluster)), {}, "Failed"),
        (lambda cluster: cluster.do(HaltAll(by="me", reason="smoke")), {}, "Halted"),
        (lambda cluster: cluster.join(cores=0, session=2), {}, "NoCompute"),
        (queue_rating, {"settings": Settings(games=(GAME,), paused_games=(GAME,))}, "Paused"),
        (queue_rating, {"running": False}, "NotRunning"),
        (rate_champion, {}, ""),
    ],
)
def test_commands_wait_only_for_a_rating_that_will_come(cluster, change, inputs, reason):
    change(cluster)
    status = build_status(cluster, **inputs)
    assert status.games[0].champion.unrated_reason == reason
    assert RatingWait(status).is_over(status) is (reason not in {"Waiting", "Running"})


@pytest.mark.parametrize(
    "change", [lambda cluster: cluster.advance(RATING_WAIT_MAX_S), lambda cluster: cluster.force_promote(C)]
)
def test_the_wait_for_a_rating_has_an_end(cluster, change):
    wait = RatingWait(build_status(cluster))
    change(cluster)
    assert wait.is_over(build_status(cluster))


def test_ablations_in_a_result_file_stay_out_of_the_released_matchups(tmp_path):
    cluster = EventRecorder()
    result = played(cluster.job(cluster.add_candidate(A)).task)
    random, heuristic = result.rows[:2]
    rows = (random, heuristic, heuristic.model_copy(update={"opponent": OpponentRole.NO_SOLVER, "match": "f" * 16}))
    result = result.model_copy(update={"rows": rows, "form": "ringrift.gauntlet/3"})
    stored = write_gauntlet(tmp_path / "data" / "results" / GAME, result)
    report = gate_report_from_file(NodeFolder(tmp_path), GAME, stored.stem)
    assert [row.opponent for row in report.rows] == ["random", "heuristic"]
    assert [row.opponent for row in report.ablations] == ["no_solver"]


def test_ablations_are_reported_apart_from_the_released_matchups():
    ablation = AblationResult(opponent="no_net", games=50, wins=40, share=0.8, low=0.7, high=0.9, outcome="passed")
    outcome = gauntlet_outcome().model_copy(update={"ablations": (ablation,)})
    cluster = EventRecorder()
    cluster.complete(cluster.add_candidate(A), outcome)
    assert cluster.events[-1].opponent_results["no_net"] == 0.8
    assert describe_verdict(outcome) == "passed against heuristic, the search without a net"
    report = gate_report_from_state(cluster.state, GAME, A)
    assert [row.opponent for row in report.rows] == ["heuristic"]
    assert [row.label for row in report.ablations] == ["the search without a net"]
    cluster.promote(A)
    assert "the search without a net 80 % (70-90)" in game_configs_table(build_status(cluster)).rows[0][3]


@pytest.mark.parametrize(
    ("role", "service", "stuck", "reason"),
    [
        ("leader", "stopped", (GAME, "canary"), "ServiceStopped"),
        ("follower", "stopped", (GAME, "canary"), "Waiting"),
        ("leader", "running", (OTHER_GAME, "rating"), "Waiting"),
        ("leader", "running", (GAME, "rating"), "NoCompute"),
    ],
)
def test_only_the_leaders_service_and_the_games_own_job_hold_up_a_rating(role, service, stuck, reason):
    daemon = DaemonRow(state=service, critical=False, stalled=False, restarts=0, last_error="")
    node = PLAIN.model_copy(
        update={
            "role": role,
            "daemons": {"RATINGS": daemon},
            "conditions": (wait_condition(*stuck, "no", is_stuck=True),),
            "peers": (node_row("b"),),
        }
    )
    assert explain_missing_rating(make_state(), node, game_status(hours=1)).champion.unrated_reason == reason


@pytest.mark.parametrize(
    ("kind", "was_the_goal", "is_over"), [("gate", False, False), ("manual", True, False), ("manual", False, True)]
)
def test_a_command_does_not_wait_for_untested_successors_of_its_champion(kind, was_the_goal, is_over):
    games = (game_status(champion=champion_status(0, kind=kind, unrated_reason="Running")),)
    node = PLAIN.model_copy(update={"games": games, "champions": build_champion_rows(games)})
    assert RatingWait(node if was_the_goal else PLAIN).is_over(node) == is_over
