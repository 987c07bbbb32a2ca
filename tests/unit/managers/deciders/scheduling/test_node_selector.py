"""Which node a job should go to, and why."""

import pytest

from managers.audit.trust import TrustPolicy
from managers.deciders.scheduling.node_selector import NodeSelector, job_throughput
from managers.state.commands import Complete, Drain, Fail, ReportSelfplayCount
from managers.state.records.jobs import Job
from managers.state.records.learners import SelfplayCount
from managers.state.records.tasks import JobOutcome, SelfplayOutcome, TrainingOutcome
from tests.support.builders.cluster_state import (
    GAME,
    OTHER_GAME,
    A,
    B,
    StateBuilder,
    canary,
    gauntlet_outcome,
    selfplay,
    training,
)
from tests.unit.managers.deciders.snapshots import (
    RENTAL_1,
    make_ended_job,
    make_gauntlet,
    make_job,
    make_learner,
    make_member,
    make_net,
    make_run,
    make_state,
)
from tests.unit.managers.split_gauntlet_state import PLAYED, SplitGauntletState


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    for node in "abc":
        made.join(node, 4)
    return made


def job(cluster: StateBuilder, name: str) -> Job:
    return cluster.state.jobs.active[name]


def played(cluster: StateBuilder, node: str, games: int, seconds: float) -> None:
    """A selfplay job that a node has finished."""
    name = cluster.enqueue(selfplay())
    fence = cluster.start_job(name, node)
    cluster.advance(seconds)
    complete(cluster, name, fence, SelfplayOutcome(games=games, rows=10 * games))


def failed(cluster: StateBuilder, node: str) -> None:
    name = cluster.enqueue(selfplay())
    cluster.do(Fail(job=name, fence=cluster.start_job(name, node), reason="it broke", retry_after_s=None))


def complete(cluster: StateBuilder, name: str, fence: int, outcome: JobOutcome) -> None:
    cluster.do(Complete(job=name, fence=fence, outcome=outcome))


def ranked(cluster: StateBuilder, name: str, unfit: dict[str, str] | None = None) -> list[str]:
    return [it.node for it in NodeSelector(cluster.state, unfit or {}).rank_nodes(job(cluster, name)) if not it.unfit]


def test_equal_nodes_stand_in_the_order_of_their_names(cluster: StateBuilder):
    assert ranked(cluster, cluster.enqueue(selfplay())) == ["a", "b", "c"]


def test_the_fastest_at_such_jobs_comes_first_and_the_unmeasured_count_as_fast(cluster: StateBuilder):
    played(cluster, "a", 50, 100)
    played(cluster, "b", 100, 100)
    wanted = cluster.enqueue(selfplay())
    assert ranked(cluster, wanted) == ["b", "c", "a"]
    parts = {it.node: it.parts["throughput"] for it in NodeSelector(cluster.state).rank_nodes(job(cluster, wanted))}
    assert parts == {"a": 0.5, "b": 1.0, "c": 1.0}
    other = job(cluster, cluster.enqueue(selfplay(OTHER_GAME)))
    assert all(it.parts["throughput"] == 1 for it in NodeSelector(cluster.state).rank_nodes(other))


def test_a_node_that_was_slow_at_a_part_comes_later_for_a_gauntlet_and_help_speeds_up_nobody():
    cluster = SplitGauntletState("b", "c")
    whole, part = cluster.gauntlet(), cluster.part()
    fence = cluster.start_job(part, "b")
    cluster.advance(160)
    complete(cluster, part, fence, PLAYED)  # 64 games
    outcome = gauntlet_outcome("failed")
    outcome = outcome.model_copy(update={"rows": (outcome.rows[0].model_copy(update={"games": 224}),)})
    cluster.advance(40)
    complete(cluster, whole.id, cluster.fence, outcome)
    selector = NodeSelector(cluster.state)
    assert [selector.speed_of(node) for node in "abc"] == [1.0, pytest.approx(0.5), None]
    cluster.add_candidate(B)
    wanted = cluster.gauntlet()
    parts = {it.node: it.parts["throughput"] for it in NodeSelector(cluster.state).rank_nodes(wanted)}
    assert parts == {"a": 1.0, "b": pytest.approx(0.5), "c": 1.0}


def test_the_median_of_the_latest_jobs_counts(cluster: StateBuilder):
    for games in (1000, 10, 10, 10, 10, 10):
        played(cluster, "a", games, 10)
    played(cluster, "b", 10, 10)
    found = NodeSelector(cluster.state).rank_nodes(job(cluster, cluster.enqueue(selfplay())))
    assert {it.parts["throughput"] for it in found} == {1.0}


def test_who_fails_comes_last_but_one_failure_is_no_verdict(cluster: StateBuilder):
    failed(cluster, "a")
    found = {it.node: it for it in NodeSelector(cluster.state).rank_nodes(job(cluster, cluster.enqueue(selfplay())))}
    assert found["a"].parts["reliability"] == 0.8
    assert found["b"].parts["reliability"] == 1.0
    assert ranked(cluster, cluster.enqueue(selfplay()))[-1] == "a"


def test_what_is_busy_with_more_than_selfplay_comes_later(cluster: StateBuilder):
    cluster.start_job(cluster.enqueue(training(), cores=2), "a")
    cluster.start_job(cluster.enqueue(selfplay()), "b")
    assert ranked(cluster, cluster.enqueue(training(OTHER_GAME))) == ["b", "c", "a"]
    selector = NodeSelector(cluster.state)
    assert selector.select_best_node(job(cluster, cluster.enqueue(selfplay())), {"b": 4}) == "c"


def test_a_training_goes_where_its_games_are(cluster: StateBuilder):
    cluster.count_games(100)
    cluster.do(ReportSelfplayCount(game=GAME, node="b", count=SelfplayCount(games=300, rows=3000)))
    wanted = cluster.enqueue(training())
    assert ranked(cluster, wanted) == ["b", "a", "c"]


def test_selfplay_goes_where_its_net_was_made(cluster: StateBuilder):
    name = cluster.enqueue(training())
    fence = cluster.start_job(name, "c")
    outcome = TrainingOutcome(candidate=A, size_bytes=1, version=1, steps=1, samples_total=1, rows=1, evaluations=1)
    complete(cluster, name, fence, outcome)
    assert ranked(cluster, cluster.enqueue(selfplay(model=A)))[0] == "c"
    assert ranked(cluster, cluster.enqueue(selfplay(model=B)))[0] == "a"


def test_nodes_that_cannot_have_it_stand_last_with_the_reason(cluster: StateBuilder):
    cluster.join("d", 0)
    cluster.do(Drain(node="a"))
    wanted = cluster.enqueue(selfplay())
    found = NodeSelector(cluster.state, {"b": "silent for 40 s"}).rank_nodes(job(cluster, wanted))
    assert [(it.node, it.unfit) for it in found] == [
        ("c", ""), ("a", "draining"), ("b", "silent for 40 s"), ("d", "it has no cores for jobs"),
    ]  # fmt: skip
    assert all(not it.score and not it.parts for it in found[1:])


def test_without_a_node_nobody_is_selected():
    cluster = StateBuilder("a")
    name = cluster.enqueue(selfplay())
    assert NodeSelector(cluster.state).select_best_node(job(cluster, name)) is None


def test_a_job_that_was_over_at_once_says_nothing_about_speed(cluster: StateBuilder):
    played(cluster, "a", 50, 0.5)
    assert job_throughput(next(iter(cluster.state.jobs.finished.values()))) is None


def test_a_score_reflects_failures_busy_cores_and_local_games_or_nets():
    learner = make_learner(data={"a": SelfplayCount(games=10, rows=10), "b": SelfplayCount(games=30, rows=30)})
    history = [*[make_ended_job(make_run())] * 3, make_ended_job(make_run(), status="failed")]
    selector = NodeSelector(make_state(make_member(), learner, *history, make_job(make_gauntlet(), "a")))
    assert selector.rank_nodes(make_job(make_run()))[0].parts == {
        "throughput": 1,
        "reliability": 7 / 8,
        "free": 0.75,
        "locality": 0.25,
    }
    assert selector.rank_nodes(make_job(make_gauntlet()))[0].parts["locality"] == 0.5


def test_speed_is_per_core_and_averaged_over_the_kinds_of_successful_jobs():
    runs = [make_ended_job(make_run(), "a", cores=2), make_ended_job(make_run(), "b")]
    matches = [make_ended_job(canary(A), "a"), make_ended_job(canary(A), "b", took_s=1, status="failed")]
    assert NodeSelector(make_state(*runs, *matches)).speed_of("a") == 0.75


@pytest.mark.parametrize(
    ("node", "other", "best"), [(RENTAL_1, {"draining": True}, None), ("a", {"draining": True}, "a"), ("a", {}, "b")]
)
def test_a_quarantined_node_is_used_only_if_it_is_ours_and_the_last_one(node, other, best):
    state = make_state(make_member(node), make_member("b", **other))
    selector = NodeSelector(state, trust=TrustPolicy(doubted={node: "wrong games", "gone": "wrong games"}))
    assert selector.select_best_node(make_job(make_run())) == best


@pytest.mark.parametrize("trainer", ["a", RENTAL_1])
def test_a_machine_without_a_gpu_tests_the_net_of_the_only_gpu(trainer):
    state = make_state(
        make_member(trainer, gpus=1),
        make_member("b"),
        make_ended_job(make_run(), trainer),
        make_learner(make_net(B, job="j0")),
    )
    assert NodeSelector(state).select_best_node(make_job(make_gauntlet())) == "b"
