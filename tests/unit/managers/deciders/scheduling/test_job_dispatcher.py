"""Which node gets which job, and who gives way."""

from collections.abc import Mapping

import pytest

from managers.deciders.scheduling.job_dispatcher import RETURN_WAIT_S, RETURNS_MAX, Dispatcher, aged_priority
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.state.commands import Assign, Cancel, Drain, Enqueue, Fail, HaltAll
from managers.state.records.ladder_ratings import RatingTask
from managers.state.records.tasks import CanaryTask
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A, B, StateBuilder, selfplay, training
from tests.support.builders.settings import build_settings
from tests.unit.managers.split_gauntlet_state import SplitGauntletState

GAMES = (GAME, OTHER_GAME, "hex8_3p")


def decide(cluster: StateBuilder, unfit: dict[str, str] | None = None, **sections: Mapping[str, object]) -> list[str]:
    """What the dispatcher would do, as text: + job node, - job."""
    settings = build_settings(*GAMES, **sections)
    decision = Dispatcher(settings, SelfplayScheduler(settings)).decide(cluster.state, cluster.now, unfit or {})
    told = []
    for body in decision.commands:
        match body:
            case Assign():
                told.append(f"+{body.job} {body.node}")
            case Cancel():
                told.append(f"-{body.job}")
            case _:
                raise AssertionError(body)
    return told


def carried_out(cluster: StateBuilder, **sections: Mapping[str, object]) -> list[str]:
    settings = build_settings(*GAMES, **sections)
    cluster.apply_decision(Dispatcher(settings, SelfplayScheduler(settings)).decide(cluster.state, cluster.now))
    return sorted(job.id for job in cluster.state.jobs.on("a"))


def canary(cluster: StateBuilder) -> str:
    """A shadow tournament of champion A."""
    task = CanaryTask(game=GAME, model=A, opponents=("heuristic",), number=0, games=16, seed=1)
    return cluster.do(Enqueue(task=task, priority=90)).job or ""


def nodes(*cores: int) -> StateBuilder:
    cluster = StateBuilder("a")
    for name, count in zip("abc", cores, strict=False):
        cluster.join(name, count)
    return cluster


# ---- who gets what ----


def interrupt_on_b(kind: str, restarts: int) -> tuple[StateBuilder, str]:
    """Return a cluster whose match was running each time that node b restarted. Node a ranks higher."""
    cluster = nodes(1, 1)
    cluster.force_promote(A)
    if kind == "gauntlet":
        job = cluster.add_candidate(B)
    else:
        task = RatingTask(game=GAME, model=A, bundled="expert-v2", games=200, no_net_baseline=False, seed=1)
        job = cluster.enqueue(task)
    cluster.advance(3600)  # the node that trained the net may test it by now
    for session in range(2, 2 + restarts):
        cluster.start_job(job, "b")
        cluster.join("b", 1, session)
    return cluster, job


@pytest.mark.parametrize("kind", ["gauntlet", "rating"])
def test_an_interrupted_match_returns_to_the_node_that_has_its_games_if_that_is_fit(kind):
    cluster, job = interrupt_on_b(kind, restarts=1)
    assert decide(cluster) == [f"+{job} b"]
    assert decide(cluster, {"b": "no heartbeat yet"}) == []
    cluster.advance(RETURN_WAIT_S)
    assert decide(cluster, {"b": "no heartbeat yet"}) == [f"+{job} a"]


def test_a_match_does_not_keep_returning_to_a_node_that_crashes():
    cluster, job = interrupt_on_b("rating", restarts=RETURNS_MAX + 1)
    assert decide(cluster) == [f"+{job} a"]


def test_a_job_goes_to_a_node_with_a_free_core():
    cluster = nodes(1, 1)
    first, second, third = (cluster.enqueue(selfplay()) for _ in range(3))
    assert decide(cluster) == [f"+{first} a", f"+{second} b"], third


def test_the_more_important_job_goes_first():
    cluster = nodes(1)
    low, high = cluster.enqueue(training(), 70), cluster.enqueue(training(OTHER_GAME), 80)
    assert decide(cluster) == [f"+{high} a"], low


def test_of_equals_the_older_one_goes_first():
    cluster = nodes(1)
    old = cluster.enqueue(training())
    cluster.advance(1)
    cluster.enqueue(training(OTHER_GAME))
    assert decide(cluster) == [f"+{old} a"]


def test_a_job_rises_by_waiting():
    cluster = nodes(1)
    old = cluster.enqueue(training(), 70)
    cluster.advance(599)
    young = cluster.enqueue(training(OTHER_GAME), 80)
    assert decide(cluster) == [f"+{young} a"]
    cluster.advance(2)
    job = cluster.state.jobs.active[old]
    assert aged_priority(job, job.queued_at + 600) == 80
    cluster.do(Cancel(job=young, reason="again"))
    young = cluster.enqueue(training(OTHER_GAME), 80)
    assert decide(cluster) == [f"+{old} a"], young


def test_selfplay_does_not_rise_above_what_trains():
    cluster = nodes(1)
    cluster.enqueue(selfplay())
    cluster.advance(1e6)
    young = cluster.enqueue(training(), 70)
    assert decide(cluster) == [f"+{young} a"]


def test_a_failed_job_waits_for_its_next_attempt():
    cluster = nodes(1)
    name = cluster.enqueue(selfplay())
    cluster.do(Fail(job=name, fence=cluster.start_job(name), reason="it broke", retry_after_s=10))
    assert decide(cluster) == []
    settings = build_settings(*GAMES)
    (wait,) = Dispatcher(settings, SelfplayScheduler(settings)).decide(cluster.state, cluster.now).waits
    assert wait.message == f"{name}: next attempt in 10 s; attempt 1 failed: it broke"
    cluster.advance(10)
    assert decide(cluster) == [f"+{name} a"]


# ---- who gets nothing ----


def test_nothing_is_assigned_while_all_is_halted():
    cluster = nodes(2)
    cluster.enqueue(selfplay())
    cluster.do(HaltAll(by="people", reason="a look"))
    assert decide(cluster) == []


def test_draining_unfit_and_coreless_nodes_get_nothing():
    cluster = nodes(2, 2, 0)
    name = cluster.enqueue(selfplay())
    cluster.do(Drain(node="a"))
    assert decide(cluster) == [f"+{name} b"]
    assert decide(cluster, {"b": "disk: 0.1 GB free"}) == []


def test_selfplay_of_a_draining_node_ends_and_what_else_it_has_goes_on():
    cluster = nodes(2, 2)
    player, other = cluster.enqueue(selfplay()), cluster.enqueue(selfplay())
    cluster.start_job(player)
    cluster.start_job(other, "b")
    cluster.start_job(cluster.enqueue(training()))
    cluster.do(Drain(node="a"))
    assert decide(cluster) == decide(cluster, {"a": "silent"}) == [f"-{player}"]


# ---- cores ----


def test_a_job_takes_its_cores():
    cluster = nodes(4)
    names = [cluster.enqueue(training(game), cores=2) for game in GAMES]
    assert carried_out(cluster) == sorted(names[:1])
    assert carried_out(cluster, selfplay={"minimum_share_of_cores": 0.0}) == sorted(names[:2])


def test_a_job_that_asks_for_more_than_there_is_runs_with_what_there_is():
    cluster = nodes(2)
    big = cluster.enqueue(training(), cores=64)
    assert carried_out(cluster) == [big]
    cluster.enqueue(selfplay())
    assert decide(cluster) == []


@pytest.mark.parametrize(("cores", "others"), [(1, 1), (2, 1), (3, 1), (4, 2), (6, 3)])
def test_selfplay_keeps_its_share_however_many_others_wait(cores, others):
    cluster = nodes(cores)
    for _ in range(cores):
        cluster.enqueue(selfplay())
    carried_out(cluster)
    for game in GAMES:
        cluster.enqueue(training(game), 70)
    carried_out(cluster)
    kinds = [job.kind for job in cluster.state.jobs.on("a")]
    assert (kinds.count("training"), kinds.count("selfplay")) == (others, cores - others)


def test_the_first_other_job_gets_in_even_if_it_takes_more_than_the_rest():
    cluster = nodes(4)
    for _ in range(4):
        cluster.start_job(cluster.enqueue(selfplay()))
    big = cluster.enqueue(training(), cores=3)
    assert [line for line in decide(cluster) if line.startswith("+")] == [f"+{big} a"]


def test_a_job_that_has_waited_is_not_overtaken_for_ever_by_smaller_ones():
    """Canaries and gauntlets of other configurations come all the time, and each would take the core that it needs."""
    cluster = nodes(4)
    small = cluster.enqueue(training(OTHER_GAME), 90)
    cluster.start_job(small)
    big = cluster.enqueue(training(), 70, cores=2)
    cluster.advance(300)
    smaller = cluster.enqueue(training("hex8_3p"), 70)
    assert decide(cluster) == [f"+{smaller} a"], "for a while it may"
    cluster.advance(301)
    assert decide(cluster) == [], "now the core is kept for the old one"
    player = cluster.enqueue(selfplay())
    assert decide(cluster) == [f"+{player} a"], "selfplay goes on"
    cluster.do(Cancel(job=small, reason="over"))
    assert decide(cluster)[0] == f"+{big} a"


def test_a_canary_gets_in_where_a_training_has_all_that_selfplay_leaves():
    cluster = nodes(2)
    cluster.add_champion(A)
    cluster.start_job(cluster.enqueue(training()))
    player = cluster.enqueue(selfplay())
    cluster.start_job(player)
    name = canary(cluster)
    assert decide(cluster) == [f"-{player}", f"+{name} a"], "it is short, and a champion depends on it"


def test_a_canary_waits_for_no_job_that_has_waited_long():
    cluster = nodes(3)
    cluster.add_champion(A)
    cluster.start_job(cluster.enqueue(training(OTHER_GAME)))
    cluster.enqueue(training(), 70, cores=2)
    cluster.advance(601)
    name = canary(cluster)
    assert decide(cluster) == [f"+{name} a"]


def test_a_training_does_not_wait_for_a_gauntlet_and_a_gauntlet_waits_for_a_training():
    cluster = nodes(2)
    cluster.add_candidate(A)
    gauntlet = cluster.gauntlet().id
    cluster.start_job(gauntlet)
    player = cluster.enqueue(selfplay())
    cluster.start_job(player)
    name = cluster.enqueue(training())
    assert decide(cluster) == [f"-{player}", f"+{name} a"]
    cluster.start_job(name)
    cluster.do(Cancel(job=gauntlet, reason="over"))
    cluster.add_candidate(B, OTHER_GAME)
    assert decide(cluster) == []


def test_a_training_does_not_take_selfplays_share_beside_a_canary():
    cluster = nodes(2)
    cluster.add_champion(A)
    cluster.start_job(canary(cluster))
    cluster.start_job(cluster.enqueue(selfplay()))
    cluster.enqueue(training())
    assert decide(cluster) == []


# ---- making room ----


def test_the_selfplay_that_has_run_for_the_shortest_time_makes_room():
    cluster = nodes(2)
    old = cluster.enqueue(selfplay())
    cluster.start_job(old)
    cluster.advance(10)
    young = cluster.enqueue(selfplay(OTHER_GAME))
    cluster.start_job(young)
    wanted = cluster.enqueue(training())
    assert decide(cluster) == [f"-{young}", f"+{wanted} a"]


def test_a_selfplay_that_has_not_begun_makes_room_first():
    cluster = nodes(2)
    begun, assigned = cluster.enqueue(selfplay()), cluster.enqueue(selfplay(OTHER_GAME))
    cluster.do(Assign(job=assigned, node="a", session=1))
    cluster.start_job(begun)
    wanted = cluster.enqueue(training())
    assert decide(cluster) == [f"-{assigned}", f"+{wanted} a"]


def test_what_made_room_has_ended_and_what_it_played_counts():
    """Put back into the queue it would begin anew each time, never be over, and keep the other configurations out."""
    cluster = nodes(1)
    player = cluster.enqueue(selfplay())
    cluster.start_job(player)
    cluster.advance(250)
    cluster.enqueue(training())
    carried_out(cluster)
    assert player in cluster.state.jobs.finished
    settings = build_settings(*GAMES)
    assert SelfplayScheduler(settings).recent_core_seconds(cluster.state, cluster.now)[GAME] == 250


def test_nobody_makes_room_where_a_core_is_free():
    cluster = nodes(2)
    cluster.start_job(cluster.enqueue(selfplay()))
    wanted = cluster.enqueue(training())
    assert decide(cluster) == [f"+{wanted} a"]


def test_only_selfplay_makes_room():
    cluster = nodes(1)
    cluster.start_job(cluster.enqueue(training(), 10))
    cluster.enqueue(training(OTHER_GAME), 100)
    assert decide(cluster) == []


def test_a_canary_comes_before_a_gauntlet_and_that_before_a_training():
    cluster = nodes(1)
    cluster.add_champion(A)
    cluster.add_candidate(B)
    cluster.enqueue(training(), 70)
    name = canary(cluster)
    order = []
    for _ in range(3):
        (line,) = decide(cluster)
        order.append(line[1:].split()[0])
        cluster.do(Cancel(job=order[-1], reason="next"))
    assert [job.split("-")[0] for job in order] == ["canary", "gauntlet", "training"], name


# ---- parts of gauntlets ----


def test_a_part_takes_a_core_of_selfplay_on_any_node_but_that_of_its_judge():
    cluster = SplitGauntletState("b")
    played = cluster.enqueue(selfplay())
    cluster.start_job(played, "b")
    part = cluster.part()
    assert decide(cluster) == [f"-{played}", f"+{part} b"]


def test_a_part_waits_where_only_its_judge_has_room_and_keeps_nobody_out():
    cluster = SplitGauntletState(cores=4)
    part, other = cluster.part(), cluster.enqueue(selfplay())
    cluster.advance(10_000)
    assert decide(cluster) == [f"+{other} a"], part


def test_a_part_that_has_no_place_does_not_stand_in_the_way_of_another_gauntlets_job():
    cluster = SplitGauntletState(cores=4)
    cluster.part()
    wanted = cluster.enqueue(training())
    assert decide(cluster) == [f"+{wanted} a"]


@pytest.mark.parametrize(("rented", "expected"), [(2, "guest.a0000000"), (3, "a")])
def test_the_first_rented_machines_get_the_training_run_that_their_proof_needs(rented, expected):
    cluster = StateBuilder("a")
    for node in ("a", *(f"guest.a{number:07x}" for number in range(rented))):
        cluster.join(node)
    job = cluster.enqueue(training())
    assert decide(cluster) == [f"+{job} {expected}"]
