"""How many machines are useful, and what their GPUs do, from a state built by real commands."""

import pytest

from managers.cluster.hardware_reports import OWN_VERSIONS, GpuReport, NodeGpus
from managers.cluster.heartbeat_table import NodeReport
from managers.deciders.learning.recipe import FIXED_RUN_GAMES
from managers.rental.auto_scaling import AutoScaler
from managers.rental.view_builder import RenterObservations, build_cluster_view
from managers.state.records.learners import SelfplayCount
from ringrift_core.config.schema import Settings
from ringrift_core.training.stages import YOUNG
from tests.support.builders.cluster_state import GAME, START, A, B, C, single_node
from tests.support.builders.rented_fleet import MeteredFleet
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    RENTAL_1,
    make_ended_job,
    make_job,
    make_learner,
    make_member,
    make_net,
    make_play,
    make_rating,
    make_run,
    make_state,
)
from tests.unit.managers.rental.ledger_harness import PLAN, LedgerHarness


def view(fleet: MeteredFleet):
    observed = RenterObservations(reports=fleet.reports, efficiency=fleet.estimator.efficiency)
    return build_cluster_view(
        fleet.cluster.state, Settings.model_validate({"rental": {"follow_gains": False}}), observed
    )


def growth(fleet: MeteredFleet) -> tuple[int, str]:
    renting = LedgerHarness()
    for node in fleet.nodes:
        renting.rent(node.removeprefix("guest."))
    ledger = renting.ledger.model_copy(update={"plan": PLAN.model_copy(update={"max_nodes": 1000})})
    return AutoScaler(renting.settings).count_rentable_machines(ledger, view(fleet), renting.now)


def test_games_that_wait_for_the_next_run_do_not_stop_renting():
    fleet = MeteredFleet().start_all()
    fleet.run(minutes=24)
    assert fleet.cluster.learner().untrained_data.games > FIXED_RUN_GAMES
    assert growth(fleet) == (996, "")


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ({"counted_share": 0.05}, "2 of 1000 machines are useful now: the games of rented machines are not being"),
        ({"passes": 0.6}, "3 of 1000 machines are useful now: training cannot keep up"),
        ({"train_every_s": 10**6}, "2 of 1000 machines are useful now: training runs are not finishing"),
    ],
)
def test_renting_stops_while_games_do_not_reach_training(fault, reason):
    fleet = MeteredFleet().start_all()
    vars(fleet).update(fault)
    fleet.run(minutes=40)
    count, why = growth(fleet)
    assert count == 0
    assert reason in why


def test_slow_training_still_allows_the_machines_with_which_all_games_train_at_once():
    fleet = MeteredFleet().start_all()
    fleet.passes = 0.6
    fleet.run(minutes=40)
    observed = RenterObservations(efficiency=fleet.estimator.efficiency)
    settings = Settings.model_validate({"games": "all"})
    assert build_cluster_view(fleet.cluster.state, settings, observed).useful_machines == 24


@pytest.mark.parametrize(("backlog_runs", "useful"), [(30, None), (34, 100)])
def test_renting_stops_when_searches_are_very_deep(backlog_runs, useful):
    fleet = MeteredFleet().start_all()
    fleet.cluster.count_games(1000 * backlog_runs, rows=backlog_runs * YOUNG.run_samples_min)
    assert view(fleet).useful_machines == useful


def test_a_renter_that_does_not_lead_sees_from_the_state_that_nothing_counts():
    fleet = MeteredFleet().start_all()
    assert view(fleet).useful_machines is None
    fleet.cluster.advance(1000)
    fleet.cluster.count_games(1)
    assert view(fleet).useful_machines == 2


@pytest.mark.parametrize(("trained_by", "useful"), [("rented", 100), ("own", 2)])
def test_a_new_cluster_starts_with_a_limited_number(trained_by, useful):
    settings = Settings.model_validate({"jobs": {"trained_by": trained_by}})
    assert build_cluster_view(single_node().state, settings, RenterObservations()).useful_machines == useful


def test_renting_stops_while_training_keeps_failing():
    fleet = MeteredFleet()
    for _ in range(Settings().safety.max_consecutive_failures):
        assert view(fleet).useful_machines is None
        fleet.cluster.fail_job(fleet.cluster.enqueue_training())
    assert "training jobs are failing" in growth(fleet)[1]


@pytest.mark.parametrize(
    ("start", "computes"),
    [
        ({}, True),
        ({"busy_percent": None}, True),
        ({"busy_percent": 0}, False),
        ({"gpus": 0}, False),
        ({"job": None}, None),
    ],
)
def test_a_gpu_is_expected_to_compute_only_with_a_job(start, computes):
    [node] = view(MeteredFleet(1).start_all(**start)).nodes.values()
    assert node.gpu_computes is computes


def view_snapshot(*records, observed=None, **fields):
    configured = build_settings(safety={"max_consecutive_failures": 1})
    return build_cluster_view(make_state(*records, **fields), configured, observed or RenterObservations())


@pytest.mark.parametrize(
    ("task", "is_measured"), [(make_play(), True), (make_run(), False), (make_play(model="heuristic"), False)]
)
def test_the_speed_of_a_machine_is_measured_only_while_all_its_jobs_play_with_nets(task, is_measured):
    seen = view_snapshot(make_member(RENTAL_1), make_job(make_play(), RENTAL_1), make_job(task, RENTAL_1))
    assert seen.nodes[RENTAL_1].only_plays_with_nets == is_measured


@pytest.mark.parametrize(
    ("task", "played_ago_s", "failed_at"), [(make_run(), 0, START), (make_play(), 0, 0), (make_play(), 3600, START)]
)
def test_failing_selfplay_blocks_a_game_only_if_no_other_machine_plays_it(task, played_ago_s, failed_at):
    learner = make_learner(data={"a": SelfplayCount(games=1, rows=1, newest_at=START - played_ago_s)})
    assert view_snapshot(learner, make_ended_job(task, status="failed")).progress[GAME].failed_at == failed_at


@pytest.mark.parametrize(("job", "gain_times"), [("training-1", (3600,)), (None, ())])
def test_progress_counts_only_the_gains_of_nets_that_were_trained_here(job, gain_times):
    ratings = {A: make_rating(1300), B: make_rating(1500, share=0.75)}
    learner = make_learner(make_net(B, job=job), champions=[A, B, C], ladder_ratings=ratings)
    assert view_snapshot(learner).progress[GAME].gain_times == gain_times


@pytest.mark.parametrize(
    ("statuses", "untested_since"),
    [
        (["not passed"], 0),
        (["passed"], 20),
        (["unjudged"], 20),
        (["not passed", "unjudged"], 21),
        (["not passed", "not passed", "unjudged"], 22),
    ],
)
def test_a_gauntlet_is_pending_for_the_nets_since_the_last_verdict(statuses, untested_since):
    nets = [
        make_net(str(number) * 64, at=20 + number, status=status, gauntlet=None if status == "unjudged" else "e" * 16)
        for number, status in enumerate(statuses)
    ]
    learner = make_learner(make_net(A, at=10, gauntlet="e" * 16, status="promoted"), *nets, champions=[A])
    assert view_snapshot(learner).progress[GAME].is_champion_unrated
    assert view_snapshot(learner).progress[GAME].untested_since == untested_since


@pytest.mark.parametrize(
    ("job", "trouble", "session", "computes"),
    [
        (make_job(make_play(), RENTAL_1), "", 1, False),
        (make_job(make_play(), RENTAL_1), "", 0, None),
        (make_job(make_play(), RENTAL_1, status="leased"), "", 1, None),
        (make_job(make_play(model="heuristic"), RENTAL_1), "", 1, None),
        (make_job(make_play()), "it fell off the bus", 1, False),
    ],
)
def test_an_idle_gpu_is_at_fault_if_a_current_report_shows_it_broken_or_needed(job, trouble, session, computes):
    gpu = GpuReport(
        index=0, name="GPU", uuid="u", memory_bytes=None, memory_free_bytes=None, busy_percent=0, trouble=trouble
    )
    report = NodeReport(session=session, versions=OWN_VERSIONS, gpus=NodeGpus(devices=(gpu,)))
    seen = view_snapshot(make_member(RENTAL_1, gpus=1), job, observed=RenterObservations(reports={RENTAL_1: report}))
    assert seen.nodes[RENTAL_1].gpu_computes is computes
