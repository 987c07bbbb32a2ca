"""Enough selfplay for every core, each job with the net that should play now."""

from collections.abc import Mapping

import pytest

from managers.deciders.learning.recipe import BACKLOG_HIGH, RUN_LENGTH_MAX
from managers.deciders.scheduling.node_selector import NodeSelector
from managers.deciders.scheduling.queue_populator import BOOTSTRAPPED, QueuePopulator
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.state.cluster_state import ClusterState
from managers.state.commands import Assign, Cancel, Drain, Enqueue, HaltAll, RemoveMember
from managers.state.field_bounds import COUNT_MAX
from managers.state.records.settings import ClusterSettings
from managers.state.records.tasks import SelfplayTask
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.training.stages import YOUNG
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, A, B, StateBuilder, selfplay, training
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    IMPLAUSIBLE_BYTES,
    RENTAL_1,
    RENTAL_2,
    make_job,
    make_learner,
    make_member,
    make_net,
    make_play,
    make_run,
    make_state,
    select_commands,
)

SECTIONS: Mapping[str, Mapping[str, object]] = {
    "selfplay": {"bootstrap_games": 100},
    "training": {"bootstrap_steps": 10, "batch_size": 128},
}


def populator(*games: str, **sections: Mapping[str, object]) -> QueuePopulator:
    settings = build_settings(*games, **{**SECTIONS, **sections})
    return QueuePopulator(settings, SelfplayScheduler(settings))


def ends(cluster: StateBuilder, decider: QueuePopulator) -> dict[str, str]:
    """The jobs to end, and why."""
    decision = decider.decide(cluster.state, cluster.now)
    return {body.job: body.reason for body in decision.commands if isinstance(body, Cancel)}


def queues(cluster: StateBuilder, decider: QueuePopulator) -> list[SelfplayTask]:
    decision = decider.decide(cluster.state, cluster.now)
    return [
        body.task for body in decision.commands if isinstance(body, Enqueue) and isinstance(body.task, SelfplayTask)
    ]


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    made.join()
    return made


# ---- how many ----


def test_a_job_for_every_core_and_then_no_more(cluster: StateBuilder):
    jobs = cluster.apply_decision(populator().decide(cluster.state, cluster.now))
    assert [(job.kind, job.cores, job.priority) for job in jobs] == [("selfplay", 1, 50)] * 4
    assert populator().decide(cluster.state, cluster.now).commands == ()


def test_a_machine_that_cannot_be_gets_no_jobs(cluster: StateBuilder):
    """An older voter may have let its record into the log."""
    cluster.join("b", COUNT_MAX)
    assert len(queues(cluster, populator())) == 4
    assert "remove it (ringrift nodes remove b)" in NodeSelector(cluster.state).why_unfit(cluster.state.members["b"])


def test_jobs_for_cores_that_are_gone_end_and_leave_room_for_others(cluster: StateBuilder):
    cluster.join("b", 500)
    cluster.apply_decision(populator().decide(cluster.state, cluster.now))
    assert ends(cluster, populator()) == {}
    cluster.do(RemoveMember(node="b"))
    assert {*ends(cluster, populator()).values()} == {"there are not enough cores for all jobs"}
    cluster.apply_decision(populator().decide(cluster.state, cluster.now))
    assert len(cluster.state.jobs.active) == 4


class CountingScheduler(SelfplayScheduler):
    """Counts how often configurations are scored."""

    scored = 0

    def score_components(self, state: ClusterState, game: str, now: float) -> Mapping[str, float]:
        self.scored += 1
        return super().score_components(state, game, now)


def test_a_decision_scores_each_configuration_once_however_many_jobs_it_ends_and_queues(cluster: StateBuilder):
    """It looks at thousands of nets and jobs, and the event loop waits meanwhile."""
    settings = build_settings(GAME, OTHER_GAME, **SECTIONS)
    scheduler = CountingScheduler(settings)
    decider = QueuePopulator(settings, scheduler)
    cluster.join("b", 64)
    for job in cluster.apply_decision(decider.decide(cluster.state, cluster.now)):
        cluster.start_job(job.id)
    cluster.advance(3600)
    scheduler.scored = 0
    decider.decide(cluster.state, cluster.now)
    assert scheduler.scored == 2


def test_all_nodes_count_but_those_that_drain(cluster: StateBuilder):
    cluster.join("b", 2)
    cluster.join("c", 0)
    assert len(populator().decide(cluster.state, cluster.now).commands) == 6
    cluster.do(Drain(node="a"))
    assert len(populator().decide(cluster.state, cluster.now).commands) == 2


def test_jobs_on_a_node_that_drains_do_not_stand_for_those_of_other_nodes(cluster: StateBuilder):
    for _ in range(4):
        cluster.start_job(cluster.enqueue(selfplay()))
    cluster.join("b", 2)
    cluster.do(Drain(node="a"))
    assert len(queues(cluster, populator())) == 2


@pytest.mark.parametrize(("others", "wanted"), [(0, 4), (1, 3), (2, 2), (3, 2), (4, 2)])
def test_cores_of_other_jobs_are_not_counted_on_down_to_the_share_of_selfplay(cluster: StateBuilder, others, wanted):
    for game in (GAME, OTHER_GAME, "hex8_3p", "hex8_4p")[:others]:
        cluster.start_job(cluster.enqueue(training(game)))
    assert len(populator().decide(cluster.state, cluster.now).commands) == wanted


def test_a_job_that_waits_for_a_core_is_not_queued_again(cluster: StateBuilder):
    for _ in range(4):
        cluster.enqueue(selfplay())
    cluster.start_job(cluster.enqueue(training()))
    assert queues(cluster, populator()) == []


# ---- of what ----


def test_jobs_are_shared_out_as_if_those_before_were_queued_already(cluster: StateBuilder):
    tasks = queues(cluster, populator(GAME, OTHER_GAME))
    assert sorted(task.game for task in tasks) == [GAME, GAME, OTHER_GAME, OTHER_GAME]


def test_a_configuration_whose_jobs_fail_rests_and_says_so(cluster: StateBuilder):
    cluster.fail_job(cluster.enqueue(selfplay()), "no such file")
    decision = populator(GAME, OTHER_GAME).decide(cluster.state, cluster.now)
    assert {task.game for task in queues(cluster, populator(GAME, OTHER_GAME))} == {OTHER_GAME}
    assert [(wait.game, wait.subject, wait.message) for wait in decision.waits] == [
        (GAME, "selfplay", "failed (no such file); next attempt in 60 s")
    ]
    cluster.advance(60)
    assert {task.game for task in queues(cluster, populator(GAME, OTHER_GAME))} == {GAME, OTHER_GAME}


def test_the_heuristic_rests_when_its_games_are_played_and_says_so(cluster: StateBuilder):
    cluster.count_games(100)
    decision = populator(GAME, OTHER_GAME).decide(cluster.state, cluster.now)
    assert {task.game for task in queues(cluster, populator(GAME, OTHER_GAME))} == {OTHER_GAME}
    assert [(wait.game, wait.message) for wait in decision.waits] == [(GAME, BOOTSTRAPPED)]


def test_where_the_first_training_fails_the_heuristic_rests_and_says_why(cluster: StateBuilder):
    cluster.count_games(100)
    cluster.fail_job(cluster.enqueue(training()), "torch is not installed")
    (wait,) = populator().decide(cluster.state, cluster.now).waits
    assert wait.message == f"{BOOTSTRAPPED}: failed (torch is not installed); next attempt in 60 s"


def test_nothing_is_queued_where_everybody_rests(cluster: StateBuilder):
    cluster.count_games(100)
    assert queues(cluster, populator()) == []


# ---- what ends ----


def test_jobs_of_another_net_end(cluster: StateBuilder):
    name = cluster.enqueue(selfplay())
    assert ends(cluster, populator()) == {}
    cluster.train_net(A)
    assert ends(cluster, populator()) == {name: "selfplay has switched to another net"}
    assert {task.model for task in queues(cluster, populator())} == {A}


def test_a_job_outlives_its_first_net_because_its_node_gives_it_the_next_ones(cluster: StateBuilder):
    """It ends after four times the length of a job, for nodes of older versions change no net."""
    cluster.train_net(A)
    name = cluster.enqueue(selfplay(model=A))
    cluster.start_job(name)
    cluster.train_net(B)
    cluster.advance(4 * 600 - 1)
    assert ends(cluster, populator()) == {}
    cluster.advance(1)
    assert ends(cluster, populator()) == {name: "selfplay has switched to another net"}


def test_a_job_that_has_not_begun_makes_room_for_one_with_the_current_net(cluster: StateBuilder):
    cluster.train_net(A)
    name = cluster.enqueue(selfplay(model=A))
    cluster.train_net(B)
    assert ends(cluster, populator()) == {name: "selfplay has switched to another net"}


def test_games_of_the_champion_do_not_end_while_it_is_current(cluster: StateBuilder):
    cluster.add_champion(A)
    cluster.enqueue(selfplay(model=A))
    cluster.add_candidate(B)
    assert ends(cluster, populator()) == {}


def test_jobs_of_a_configuration_that_is_not_learned_any_more_end(cluster: StateBuilder):
    name = cluster.enqueue(selfplay(OTHER_GAME))
    assert ends(cluster, populator()) == {name: "square8_2p is no longer trained"}


def test_the_heuristics_jobs_end_with_its_games(cluster: StateBuilder):
    name = cluster.enqueue(selfplay())
    cluster.count_games(100)
    assert ends(cluster, populator()) == {name: BOOTSTRAPPED}


def test_a_job_whose_time_is_over_ends_for_another_configuration(cluster: StateBuilder):
    cluster.state = StateBuilder("a").state
    cluster.join(cores=1)
    name = cluster.enqueue(selfplay())
    cluster.start_job(name)
    assert ends(cluster, populator(GAME, OTHER_GAME)) == {}
    cluster.advance(599)
    assert ends(cluster, populator(GAME, OTHER_GAME)) == {}
    cluster.advance(1)
    assert ends(cluster, populator(GAME, OTHER_GAME)) == {
        name: "stopped at the end of its time slice, to give another configuration a turn"
    }
    assert [task.game for task in queues(cluster, populator(GAME, OTHER_GAME))] == [OTHER_GAME]


def test_a_job_whose_time_is_over_plays_on_where_nobody_else_waits(cluster: StateBuilder):
    cluster.start_job(cluster.enqueue(selfplay()))
    cluster.advance(6000)
    assert ends(cluster, populator()) == {}


@pytest.mark.parametrize("rest", ["paused", "bootstrapped"])
def test_a_configuration_that_rests_is_nobody_to_end_for(cluster: StateBuilder, rest):
    cluster.start_job(cluster.enqueue(selfplay()))
    if rest == "bootstrapped":
        cluster.count_games(100, game=OTHER_GAME)
    cluster.advance(30_000)
    cluster.count_games(1)
    if rest == "paused":
        cluster.fail_job(cluster.enqueue(selfplay(OTHER_GAME)))
    assert ends(cluster, populator(GAME, OTHER_GAME)) == {}


def test_nothing_is_decided_while_all_is_halted(cluster: StateBuilder):
    cluster.do(HaltAll(by="people", reason="a look"))
    assert populator().decide(cluster.state, cluster.now).commands == ()


def test_a_job_that_has_not_begun_is_not_over(cluster: StateBuilder):
    name = cluster.enqueue(selfplay())
    cluster.do(Assign(job=name, node="a", session=1))
    cluster.advance(1e5)
    assert ends(cluster, populator(GAME, OTHER_GAME)) == {}


def populate(state, *games, **selfplay_settings):
    """The cancelled jobs with their reasons, and the games and cores of the new ones."""
    configured = build_settings(*games, selfplay=selfplay_settings)
    decision = QueuePopulator(configured, SelfplayScheduler(configured)).decide(state, START)
    cancelled = {command.job: command.reason for command in select_commands(decision, Cancel)}
    return cancelled, [(command.task.game, command.cores) for command in select_commands(decision, Enqueue)]


@pytest.mark.parametrize(
    ("old_job", "sims", "setting", "ends"),
    [
        (make_job(make_play(), "a"), 64, "auto", True),
        (make_job(make_play(), "a"), 32, "auto", False),
        (make_job(make_play(), "a", ago_s=2000), 32, "auto", False),
        (make_job(make_play(), "a", ago_s=86_400), 32, "auto", True),
        (make_job(make_play(sims=32), RENTAL_1), 64, "auto", False),
        (make_job(make_play(sims=64), "a", ago_s=2000), 32, "auto", False),
        (make_job(make_play(sims=64), "a", ago_s=2400), 32, "auto", True),
        (make_job(make_play(games=5), "a"), 64, "auto", False),
        (make_job(make_play(), "a"), 64, 64, False),
    ],
)
def test_another_search_ends_a_job_early_only_if_its_games_would_be_wasted(old_job, sims, setting, ends):
    backlog = (RUN_LENGTH_MAX + BACKLOG_HIGH * sims // 32) * YOUNG.run_samples_min
    state = make_state(make_member(old_job.node), make_learner(make_net(), rows=backlog), old_job)
    cancelled, _ = populate(state, sims=setting)
    assert cancelled == ({"j0": f"selfplay uses {sims} simulations now"} if ends else {})


@pytest.mark.parametrize(("changes", "ends"), [({}, False), ({"sims": 24}, True), ({"opening_max": 1}, True)])
def test_a_changed_setting_restarts_selfplay_but_an_automatic_depth_does_not(changes, ends):
    records = [make_member(), make_learner(make_net())]
    task = SelfplayScheduler(build_settings()).build_task(make_state(*records), GAME)
    jobs = [make_job(task, "a"), make_job(task.model_copy(update={"sims": 24}), "a")]
    cancelled, _ = populate(make_state(*records, *jobs, settings=ClusterSettings()), **changes)
    assert ("j0" in cancelled) == ends


def test_the_heuristic_stops_as_soon_as_there_is_a_net():
    cancelled, _ = populate(make_state(make_member(), make_learner(make_net()), make_job(selfplay(), "a")))
    assert cancelled == {"j0": "selfplay has switched to another net"}


@pytest.mark.parametrize(
    ("records", "cancelled", "counts"),
    [
        ([], [], (3, 3)),
        ([make_job(selfplay())] * 3, [], (0, 3)),
        ([make_member("b", draining=True), make_member("c", memory_bytes=IMPLAUSIBLE_BYTES)], [], (3, 3)),
        (
            [make_member(RENTAL_2, 1), make_job(selfplay(), RENTAL_1), make_job(selfplay(OTHER_GAME), RENTAL_1)],
            ["j0"],
            (1, 5),
        ),
    ],
)
def test_a_rented_machine_plays_only_its_games_and_each_by_its_share(records, cancelled, counts):
    reasons, queued = populate(make_state(make_member(RENTAL_1, 6), *records), GAME, OTHER_GAME)
    assert (list(reasons), (queued.count((GAME, 1)), queued.count((OTHER_GAME, 1)))) == (cancelled, counts)


@pytest.mark.parametrize(("cores", "queued", "cancelled"), [(1, 2, 0), (1, 3, 3), (4, 3, 0)])
def test_queued_jobs_without_cores_are_cancelled_only_if_they_are_many_and_the_majority(
    monkeypatch, cores, queued, cancelled
):
    monkeypatch.setattr("managers.deciders.scheduling.queue_populator.SURPLUS_MAX", 2)
    jobs = [make_job(selfplay(), ago_s=600)] * queued + [make_job(selfplay(), "a")] * cores
    reasons, _ = populate(make_state(make_member(cores=cores), *jobs))
    assert list(reasons) == ["j0", "j1", "j2"][:cancelled]


def test_selfplay_leaves_room_in_the_queue_for_other_jobs(monkeypatch):
    monkeypatch.setattr("managers.deciders.scheduling.queue_populator.ACTIVE_MAX", 3)
    assert populate(make_state(make_member(cores=8), make_job(make_run()))) == ({}, [(GAME, 1)] * 2)


@pytest.mark.parametrize("cores", [1, 2])
def test_each_of_twelve_games_has_its_turn_in_the_first_round(cores):
    games = tuple(map(str, CONFIG_KEYS))
    decider = populator(*games, selfplay={"bootstrap_games": 10**6})
    cluster = StateBuilder()
    cluster.join(cores=cores)
    played = set()
    for _ in range(len(games) // cores):
        for job in cluster.apply_decision(decider.decide(cluster.state, cluster.now)):
            cluster.start_job(job.id)
            played.add(job.game)
        cluster.advance(605)
    assert played == set(games)
