"""Which node gets a job for its GPUs and its memory."""

from collections import Counter
from collections.abc import Mapping

import pytest

from managers.deciders.decision import Decision
from managers.deciders.scheduling.free_capacity import FreeCapacity, ReportedCapacity
from managers.deciders.scheduling.job_dispatcher import AGEING_S, Dispatcher
from managers.deciders.scheduling.job_resources import GAMES_BYTES, GPU_WAIT_S, NET_BYTES
from managers.deciders.scheduling.node_selector import NodeSelector
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.state.commands import Assign, Cancel, CommandEnvelope, Complete, Fail, encode
from managers.state.records.jobs import Job
from managers.state.records.tasks import SelfplayOutcome
from managers.state.state_machine import StateMachine
from ringrift_core.units import GB
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A, StateBuilder, canary, selfplay, training
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import make_gauntlet, make_job, make_member, make_state

NET, RULES = selfplay(model=A), selfplay()
PLENTY = 64 * GB


def decision(
    cluster: StateBuilder,
    machines: Mapping[str, ReportedCapacity] | None = None,
    unfit: Mapping[str, str] | None = None,
) -> Decision:
    settings = build_settings(GAME, OTHER_GAME)
    return Dispatcher(settings, SelfplayScheduler(settings)).decide(
        cluster.state, cluster.now, unfit or {}, machines or {}
    )


def told(found: Decision) -> list[str]:
    """As text: + job node, - job."""
    return [f"+{it.job} {it.node}" if isinstance(it, Assign) else f"-{it.job}" for it in found.commands]  # type: ignore[union-attr]


def places(cluster: StateBuilder, found: Decision) -> Counter[str]:
    """How many jobs each node gets, by whether a net computes in them: "a net", "a rules"."""
    cluster.apply_decision(found)
    jobs = cluster.state.jobs.active
    return Counter(
        f"{it.node} {'rules' if jobs[it.job].task == RULES else 'net'}"
        for it in found.commands
        if isinstance(it, Assign)
    )


def heard(*jobs: str, free: int = PLENTY, gpus: int = 1) -> ReportedCapacity:
    return ReportedCapacity(free, gpus, frozenset(jobs))


# ---- GPUs ----


@pytest.mark.parametrize(
    ("task", "gpus", "expected"),
    [(NET, 1, {"g net": 2}), (NET, 0, {"c net": 4}), (RULES, 0, {"c rules": 4, "g rules": 4})],
)
def test_selfplay_with_a_net_gets_one_gpu_each_and_no_core_beside_it(task, gpus, expected):
    cluster = StateBuilder("a")
    cluster.join("c", 4)
    cluster.join("g", 4, gpus=2)
    for _ in range(10):
        cluster.enqueue(task, gpus=gpus)
    assert places(cluster, decision(cluster)) == expected


def test_a_training_goes_to_a_gpu_that_selfplay_has_and_not_to_one_that_another_training_has():
    cluster = StateBuilder("a")
    cluster.join("c", 4)
    cluster.join("g", 4, gpus=1)
    playing = cluster.enqueue(NET)
    cluster.start_job(playing, "g", gpus=1)
    first, second = cluster.enqueue(training(), 80), cluster.enqueue(training(OTHER_GAME), 70)
    assert told(decision(cluster)) == [f"-{playing}", f"+{first} g"]
    cluster.advance(GPU_WAIT_S)
    assert told(decision(cluster)) == [f"-{playing}", f"+{first} g", f"+{second} c"]


@pytest.mark.parametrize("player", ["g", "h"])
def test_a_game_trains_where_it_is_played(player):
    cluster = StateBuilder("a")
    for node in "gh":
        cluster.join(node, 4, gpus=1)
        cluster.start_job(cluster.enqueue(selfplay(GAME if node == player else OTHER_GAME, model=A)), node, gpus=1)
    run = cluster.enqueue(training())
    assert told(decision(cluster))[-1] == f"+{run} {player}"


def test_a_match_that_has_waited_long_for_a_core_does_not_keep_a_run_off_the_gpu():
    cluster = StateBuilder("a")
    waiting = make_job(make_gauntlet(), ago_s=2 * AGEING_S, priority=80)
    cluster.state = make_state(make_member(cores=1, gpus=1), make_job(canary(A), "a"), waiting, make_job(training()))
    assert told(decision(cluster)) == ["+j2 a"]


def test_a_gpu_that_has_broken_since_the_node_joined_attracts_nobody():
    cluster = StateBuilder("a")
    cluster.join("c", 4)
    cluster.join("g", 4, gpus=1)
    wanted = cluster.enqueue(training())
    assert told(decision(cluster)) == [f"+{wanted} g"]
    assert told(decision(cluster, {"g": heard(gpus=0)})) == [f"+{wanted} c"]


def test_trainings_go_to_one_gpu_each_and_to_cores_only_after_waiting_for_one():
    cluster = StateBuilder("a")
    for name, gpus in (("a", 0), ("g", 1), ("h", 1)):
        cluster.join(name, 8, gpus=gpus)
    names = [cluster.enqueue(training(game)) for game in (GAME, OTHER_GAME, "hex8_3p")]
    assert sorted(line.split()[1] for line in told(decision(cluster))) == ["g", "h"], names
    cluster.advance(GPU_WAIT_S)
    assert sorted(line.split()[1] for line in told(decision(cluster))) == ["a", "g", "h"], names


def test_what_was_measured_outweighs_what_a_gpu_promises():
    cluster = StateBuilder("a")
    cluster.join("c", 4)
    cluster.join("g", 4, gpus=1)

    def speeds() -> dict[str, float]:
        name = cluster.enqueue(NET)
        ranked = NodeSelector(cluster.state).rank_nodes(cluster.state.jobs.active[name])
        return {it.node: it.parts["throughput"] for it in ranked}

    def played(node: str, games: int) -> None:
        name = cluster.enqueue(NET)
        fence = cluster.start_job(name, node)
        cluster.advance(100)
        cluster.do(Complete(job=name, fence=fence, outcome=SelfplayOutcome(games=games, rows=games)))

    assert speeds() == {"g": 1.0, "c": 0.1}
    played("c", 100)
    assert speeds() == {"g": 1.0, "c": 0.1}, "there is nothing on a GPU to compare it with"
    played("g", 50)
    assert speeds() == {"g": 0.5, "c": 1.0}


# ---- memory ----


@pytest.mark.parametrize(
    ("memory_bytes", "machine", "count"),
    [
        (0, None, 4),  # it does not say what it has
        (3 * NET_BYTES, None, 3),
        (NET_BYTES - 1, None, 0),
        (PLENTY, heard(free=2 * NET_BYTES), 2),
        (PLENTY, heard(free=0), 0),
    ],
)
def test_a_node_gets_as_many_jobs_as_its_memory_holds(memory_bytes: int, machine: ReportedCapacity | None, count: int):
    cluster = StateBuilder("a")
    cluster.join("a", 4, memory_bytes=memory_bytes)
    for _ in range(4):
        cluster.enqueue(NET)
    assert len(decision(cluster, None if machine is None else {"a": machine}).commands) == count


def test_jobs_that_run_count_once():
    cluster = StateBuilder("a")
    cluster.join("a", 4, memory_bytes=PLENTY)
    old, new = cluster.enqueue(NET), cluster.enqueue(NET)
    cluster.start_job(old)
    cluster.start_job(new)
    cluster.enqueue(NET)
    assert told(decision(cluster, {"a": heard(old, new, free=NET_BYTES)}))
    assert not told(decision(cluster, {"a": heard(old, free=2 * NET_BYTES - 1)})), "the new one will take its part"


def test_selfplay_gives_its_memory_to_a_training():
    cluster = StateBuilder("a")
    cluster.join("a", 4, memory_bytes=NET_BYTES + GAMES_BYTES)
    players = [cluster.enqueue(RULES) for _ in range(3)]
    for name in players:
        cluster.start_job(name)
        cluster.advance(1)
    wanted = cluster.enqueue(training())
    assert told(decision(cluster)) == [f"-{players[2]}", f"-{players[1]}", f"+{wanted} a"]


def test_a_job_that_no_node_has_the_memory_for_says_so_and_keeps_nobody_out():
    cluster = StateBuilder("a")
    cluster.join("a", 4, memory_bytes=GAMES_BYTES)
    cluster.join("b", 4, memory_bytes=2 * GAMES_BYTES)
    big = cluster.enqueue(training())
    cluster.advance(AGEING_S + 1)
    small = cluster.enqueue(RULES)
    found = decision(cluster)
    assert told(found) == [f"+{small} a"]
    (wait,) = found.waits
    assert (wait.game, wait.subject) == (GAME, "training")
    assert wait.message == (
        f"{big} needs {NET_BYTES / GB:.2f} GB of memory; b has the most memory for jobs "
        f"({2 * GAMES_BYTES / GB:.2f} GB): free some there, or start a node with more"
    )


def test_cores_that_idle_for_want_of_memory_are_told_of():
    cluster = StateBuilder("a")
    cluster.join("a", 4, memory_bytes=NET_BYTES + GB // 10)
    cluster.start_job(cluster.enqueue(NET))
    name = cluster.enqueue(NET)
    (wait,) = decision(cluster).waits
    assert wait.message == (
        f"{name} needs {NET_BYTES / GB:.2f} GB of memory; a has 3 free cores and 0.10 GB left: "
        "close other programs there, or lower its node.cores"
    )


def failed(cluster: StateBuilder, name: str, node: str, reason: str = "not enough memory; choose fewer slots") -> None:
    """An attempt of a job as its node tells of it, under the name of a client that only this attempt has."""
    cause = "out_of_memory" if "memory" in reason else None
    body = Fail(job=name, fence=cluster.start_job(name, node), reason=reason, retry_after_s=5, cause=cause)
    command = CommandEnvelope(client=f"{node}/1/jobs/{name}/{cluster.state.seq}", sequence=1, at=cluster.now, body=body)
    cluster.state, result = StateMachine().apply(cluster.state, encode(command))
    assert result.accepted
    cluster.advance(5)


@pytest.mark.parametrize("task", [training(), NET])
def test_what_ran_out_of_memory_goes_to_another_node_where_there_is_one(task):
    cluster = StateBuilder("a")
    for node in "ab":
        cluster.join(node, 1, memory_bytes=PLENTY)
    name = cluster.enqueue(task)
    failed(cluster, name, "a", "it broke")
    assert told(decision(cluster)) == [f"+{name} a"]
    failed(cluster, name, "a")
    assert told(decision(cluster)) == [f"+{name} b"]
    assert told(decision(cluster, unfit={"b": "silent"})) == [f"+{name} a"], "there is no other one"
    cluster.do(Cancel(job=name, reason="again"))


def test_selfplay_that_finds_no_other_node_comes_back_and_lets_others_pass():
    cluster = StateBuilder("a")
    for node in "ab":
        cluster.join(node, 1, memory_bytes=PLENTY)
    cluster.start_job(cluster.enqueue(NET), "b")
    name = cluster.enqueue(NET)
    failed(cluster, name, "a")
    assert told(decision(cluster)) == []
    other = cluster.enqueue(NET)
    assert told(decision(cluster)) == [f"+{other} a"]
    cluster.do(Cancel(job=other, reason="again"))
    cluster.advance(AGEING_S + 1)
    assert told(decision(cluster)) == [f"+{name} a"]


# ---- work ----


def test_a_decision_looks_at_jobs_plus_nodes_and_not_at_their_product(monkeypatch: pytest.MonkeyPatch):
    """Counted, not timed: how often a room is asked whether a job fits."""
    asked = 0
    fits = FreeCapacity.can_fit

    def counted(room: FreeCapacity, job: Job) -> bool:
        nonlocal asked
        asked += 1
        return fits(room, job)

    monkeypatch.setattr(FreeCapacity, "can_fit", counted)
    cluster = StateBuilder("a")
    count = 60
    for number in range(count):
        cluster.join(f"n{number:03}", 4, gpus=number % 2, memory_bytes=PLENTY)
    for number in range(5 * count):
        cluster.enqueue(RULES if number % 5 else NET)
    assert len(decision(cluster).commands) == 4 * count
    assert asked < 20 * count, "of a product there would be hundreds per node"
