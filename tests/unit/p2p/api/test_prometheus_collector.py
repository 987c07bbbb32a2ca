"""Metrics as Prometheus reads them back."""

from prometheus_client.parser import text_string_to_metric_families

from managers.machine.resource_monitor import ResourceSnapshot
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.status_records import NodeStatus
from managers.runtime.duties import DutyStatus
from managers.runtime.service import ServiceState, ServiceStatus
from managers.state.commands import Drain, HaltAll, Join, Promote
from p2p.api.prometheus_collector import GAMES, PROBLEM_KINDS, ROLLBACK_TRIGGERS, RUN_OUTCOMES, render_metrics
from p2p.api.request_metrics import RequestCounts
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from tests.support.builders.champion_ratings import rate_champion
from tests.support.builders.cluster_state import GAME, NODE, StateBuilder, digest, rollback, single_node
from tests.support.builders.nights import good_night
from tests.support.builders.rented_fleet import MeteredFleet
from tests.support.builders.statuses import build_advice_rows, game_status, node_row, status
from tests.unit.managers.report.diagnostics.test_advice import daemon, everything

COUNTS = RequestCounts({("/health", "GET", "200"): 3}, {"wrong_token": 1}, 0.25)
SETTINGS = Settings(node=NodeSettings(node_id=NODE))
RESOURCES = ResourceSnapshot(30, 100, 8, 16, 50.0, 1, 1)
SERVICE = ServiceStatus("JOB_REAPER", ServiceState.RUNNING, False, 0, None, 1.0, 1.0, False, ())
Labels = frozenset[tuple[str, str]]
DOCUMENTED = {
    "ringrift_games_synced": ("counter", {"host"}),
    "ringrift_training_runs": ("counter", {"config", "status"}),
    "ringrift_duty_deadline_seconds": ("gauge", {"duty", "game"}),
    "ringrift_duty_last_success_timestamp_seconds": ("gauge", {"duty", "game"}),
    "ringrift_duty_waiting_seconds": ("gauge", {"duty", "game"}),
    "ringrift_elo_rating": ("gauge", {"model", "config"}),
    "ringrift_game_paused": ("gauge", {"config"}),
    "ringrift_best_elo": ("gauge", {"config"}),
    "ringrift_promotion": ("counter", {"config"}),
    "ringrift_promotion_decisions": ("counter", {"outcome"}),
    "ringrift_model_rollbacks": ("counter", {"model_id", "trigger"}),
    "ringrift_production_model_bundled_win_ratio": ("gauge", {"model_id"}),
    "ringrift_production_model_elo": ("gauge", {"model_id"}),
    "ringrift_production_model_elo_margin": ("gauge", {"model_id"}),
    "ringrift_production_model_baseline_elo": ("gauge", {"model_id"}),
    "ringrift_production_model_since_seconds": ("gauge", {"model_id", "version", "how"}),
    "ringrift_data_freshness_hours": ("gauge", {"config"}),
    "ringrift_selfplay_games_per_hour": ("gauge", {"config"}),
    "ringrift_jobs": ("gauge", {"kind", "stage"}),
    "ringrift_selfplay_jobs_running": ("gauge", set()),
    "ringrift_training_jobs_running": ("gauge", set()),
    "ringrift_training_loss": ("gauge", {"config"}),
    "ringrift_work_queue_pending": ("gauge", set()),
    "ringrift_node_silent": ("gauge", {"host"}),
    "ringrift_node_idle": ("gauge", {"host"}),
    "ringrift_conditions": ("gauge", {"type", "severity"}),
    "ringrift_troubles": ("gauge", {"kind"}),
    "ringrift_majority": ("gauge", set()),
    "ringrift_schema_version": ("gauge", set()),
    "ringrift_gpu_efficiency_ratio": ("gauge", set()),
    "ringrift_rental_spent_dollars": ("gauge", set()),
    "ringrift_rental_budget_dollars": ("gauge", set()),
    "ringrift_rental_dollars_per_hour": ("gauge", set()),
    "ringrift_rental_machines": ("gauge", {"phase"}),
    "ringrift_rental_game_dollars": ("gauge", {"config"}),
    "ringrift_gpu_waste_ratio": ("gauge", {"cause"}),
    "ringrift_node_info": ("gauge", {"host", "version"}),
    "ringrift_service_up": ("gauge", {"host", "service"}),
    "ringrift_canonical_wrong": ("gauge", {"host", "config"}),
    "ringrift_disk_free_bytes": ("gauge", {"host"}),
    "ringrift_disk_bytes": ("gauge", {"host"}),
    "ringrift_uptime_seconds": ("gauge", set()),
    "ringrift_http_requests": ("counter", {"route", "method", "status"}),
    "ringrift_http_refusals": ("counter", {"code"}),
    "ringrift_relayed_bytes": ("counter", set()),
    "ringrift_event_loop_lag_seconds": ("gauge", set()),
    "ringrift_tasks": ("gauge", set()),
}


def scraped(loop: StateBuilder) -> dict[tuple[str, Labels], float]:
    sight = StatusInputs(loop.state, SETTINGS, loop.now, (GAME,), games_per_h={GAME: 900.0}, uptime_s=12.0)
    return samples(build_node_status(sight), loop)


def samples(status: NodeStatus, loop: StateBuilder) -> dict[tuple[str, Labels], float]:
    text = render_metrics(status, loop.state).decode()
    return {
        (sample.name, frozenset(sample.labels.items())): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


def value(found: dict[tuple[str, Labels], float], name: str, **labels: str) -> float | None:
    return found.get((f"ringrift_{name}", frozenset(labels.items())))


def test_every_documented_name_is_there_with_its_type_and_labels():
    loop = single_node()
    loop.count_games(100, 1000)
    loop.add_champion(digest(1), elo=1400)
    rate_champion(loop)
    loop.do(HaltAll(by="admin", reason="so that there is a condition"))
    sight = StatusInputs(
        loop.state, SETTINGS, loop.now, (GAME,), services=(SERVICE,), resources=RESOURCES, games_per_h={GAME: 1.0},
        gpu_efficiency=MeteredFleet().run(1)[-1],
        duties=(DutyStatus(name="counting", state="ok", last_success_at=loop.now, deadline_s=300),),
    )  # fmt: skip
    families = list(
        text_string_to_metric_families(
            render_metrics(build_node_status(sight), loop.state, COUNTS, ledger=good_night().ledger).decode()
        )
    )
    assert {it.name: (it.type, set(it.samples[0].labels)) for it in families} == DOCUMENTED
    assert all(family.documentation for family in families)


def test_counters_are_there_with_0_before_anything_has_happened():
    found = scraped(single_node())
    for game in GAMES:
        assert all(value(found, "model_rollbacks_total", model_id=game, trigger=it) == 0 for it in ROLLBACK_TRIGGERS)
        assert all(value(found, "training_runs_total", config=game, status=it) == 0 for it in RUN_OUTCOMES)
        assert value(found, "promotion_total", config=game) == 0
    assert len(GAMES) == 12
    assert value(found, "games_synced_total", host=NODE) == 0


def test_gauges_of_what_is_not_known_are_not_there():
    found = scraped(single_node())
    assert value(found, "production_model_elo", model_id=GAME) is None
    assert value(found, "training_loss", config=GAME) is None
    assert value(found, "data_freshness_hours", config=GAME) is None


def test_what_happened_is_counted():
    loop = single_node()
    loop.count_games(70, 700)
    loop.add_champion(digest(1), elo=1410.0)
    loop.add_champion(digest(2), elo=1450.0)
    loop.train_and_gate(digest(3), "failed", elo=1400)
    loop.do(rollback(expected=digest(2), to=digest(1)))
    loop.do(Promote(game=GAME, candidate=digest(3), expected=digest(1), how="manual", reason="a person"))
    found = scraped(loop)
    assert value(found, "games_synced_total", host=NODE) == 70
    assert value(found, "training_runs_total", config=GAME, status="succeeded") == 3
    assert value(found, "promotion_total", config=GAME) == 3
    assert value(found, "model_rollbacks_total", model_id=GAME, trigger="auto_elo") == 1
    assert value(found, "model_rollbacks_total", model_id=GAME, trigger="manual") == 0
    assert value(found, "promotion_decisions_total", outcome="promoted") == 3
    assert value(found, "promotion_decisions_total", outcome="rejected") == 1
    assert value(found, "training_loss", config=GAME) == 2.5


def test_the_elo_of_the_champion_stands_beside_the_one_it_began_with():
    loop = single_node()
    loop.add_champion(digest(1), elo=1410.0)
    loop.state = loop.state.model_copy(
        update={
            "learners": {
                GAME: loop.state.learner(GAME).model_copy(
                    update={"ratings": tuple(it.model_copy(update={"elo": 1370.0}) for it in ratings(loop))}
                )
            }
        }
    )
    found = scraped(loop)
    assert value(found, "production_model_elo", model_id=GAME) == 1370.0
    assert value(found, "production_model_elo_margin", model_id=GAME) == 30.0
    assert value(found, "production_model_baseline_elo", model_id=GAME) == 1410.0
    assert value(found, "elo_rating", model=digest(1)[:16], config=GAME) == 1370.0
    assert value(found, "best_elo", config=GAME) == 1370.0


def test_the_reign_of_a_champion_has_its_beginning_and_how_it_began():
    loop = single_node()
    loop.add_champion(digest(1), elo=1400)
    loop.add_champion(digest(2), elo=1400)
    began = loop.now
    found = scraped(loop)
    assert value(found, "production_model_since_seconds", model_id=GAME, version="v2", how="gate") == began
    loop.do(rollback(expected=digest(2), to=digest(1)))
    found = scraped(loop)
    assert value(found, "production_model_since_seconds", model_id=GAME, version="v1", how="rollback") == loop.now


def ratings(loop: StateBuilder):
    return loop.state.learner(GAME).ratings


def test_jobs_are_counted_by_what_they_do_now():
    loop = single_node()
    loop.start_selfplay()
    loop.enqueue_training()
    found = scraped(loop)
    assert value(found, "jobs", kind="selfplay", stage="running") == 1
    assert value(found, "jobs", kind="selfplay", stage="waiting") == 0
    assert value(found, "jobs", kind="training", stage="waiting") == 1
    assert value(found, "jobs", kind="gauntlet", stage="running") == 0
    assert value(found, "selfplay_jobs_running") == 1
    assert value(found, "training_jobs_running") == 0
    assert value(found, "work_queue_pending") == 1
    assert value(found, "uptime_seconds") == 12.0
    assert value(found, "selfplay_games_per_hour", config=GAME) == 900.0


def test_machines_are_silent_or_without_jobs_unless_their_owners_want_it():
    loop = single_node()
    for name in ("b", "c", "d", "e"):
        loop.do(Join(node=name, session=1, cores=2))
    loop.do(Drain(node="d"))
    peers = (
        node_row("b", alive=False, unfit="silent for 40 s"),
        node_row("c", unfit="disk: full"),
        node_row("d", alive=False, draining=True),
        node_row("e"),
    )
    found = samples(status(game_status(), node_id=NODE, peers=peers, alive_peers=("c", "e")), loop)
    names = (NODE, "b", "c", "d", "e")
    assert [value(found, "node_silent", host=name) for name in names] == [0, 1, 0, 0, 0]
    assert [value(found, "node_idle", host=name) for name in names] == [0, 1, 1, 0, 0]


def test_every_trouble_that_the_advice_knows_is_counted_by_its_kind():
    found = samples(everything(), single_node())
    counts = {kind: value(found, "troubles", kind=kind) for kind in PROBLEM_KINDS}
    assert sum(it or 0 for it in counts.values()) == len(build_advice_rows(everything()))
    assert (counts["majority"], counts["no games"], counts["halted"]) == (1, 1, 0)


def test_only_voters_judge_the_majority_and_a_node_that_is_alone_has_one():
    def majority(voters: tuple[str, ...], *missing: str) -> float | None:
        return value(samples(status(node_id="a", voters=voters, missing_voters=missing), single_node()), "majority")

    assert majority(()) == 1
    assert majority(("a", "b", "c"), "b") == 1
    assert majority(("a", "b", "c"), "b", "c") == 0
    assert majority(("b", "c", "d")) is None


def test_a_node_says_which_parts_of_it_do_not_work():
    found = samples(everything().model_copy(update={"daemons": {"A": daemon("running"), "B": daemon()}}), single_node())
    assert value(found, "service_up", host="gpu-1", service="A") == 1
    assert value(found, "service_up", host="gpu-1", service="B") == 0
    assert value(found, "canonical_wrong", host="gpu-1", config=GAME) == 1
    assert value(found, "canonical_wrong", host="gpu-1", config="square8_2p") == 0
