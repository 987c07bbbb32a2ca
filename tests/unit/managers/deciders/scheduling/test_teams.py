"""In a large cluster selfplay jobs have many cores, fit the machines, and leave the queue to other work."""

import pytest

from managers.deciders.scheduling import queue_populator, teams
from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.job_resources import GAMES_BYTES
from managers.deciders.scheduling.queue_populator import TEAM_WAIT_S, QueuePopulator
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.state.records.members import CLOCK_SESSION_MIN
from ringrift_core.game.config_key import CONFIG_KEYS
from tests.support.builders.cluster_state import StateBuilder, selfplay, training
from tests.support.builders.settings import build_settings

SETTINGS = build_settings()
POPULATOR = QueuePopulator(SETTINGS, SelfplayScheduler(SETTINGS))
DISPATCHER = Dispatcher(SETTINGS, SelfplayScheduler(SETTINGS))


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> StateBuilder:
    """Machines for which teams have up to 16 cores."""
    monkeypatch.setattr(teams, "JOBS_WANTED", 4)
    made = StateBuilder("a")
    for name, cores in (("a", 4), ("b", 40), ("c", 4)):
        made.join(name, cores)
    made.join("short", 16, memory_bytes=5 * GAMES_BYTES)
    return made


def settle(cluster: StateBuilder) -> dict[str, list[int]]:
    """The cores of each node's selfplay jobs when nothing more is decided."""
    for decider in (DISPATCHER, POPULATOR, DISPATCHER):
        cluster.apply_decision(decider.decide(cluster.state, cluster.now))
    assert not POPULATOR.decide(cluster.state, cluster.now).commands
    running = cluster.state.jobs.assigned_by_node().items()
    return {node: sorted(job.cores for job in jobs if job.kind == "selfplay") for node, jobs in running}


def test_teams_fill_the_cores_and_the_memory_of_each_machine(cluster: StateBuilder):
    found = settle(cluster)
    assert {node: sum(cores) for node, cores in found.items()} == {"a": 4, "b": 40, "c": 4, "short": 5}
    assert len(cluster.state.jobs.active) == 6


def test_the_smallest_team_makes_room_and_its_other_cores_play_again(cluster: StateBuilder):
    settle(cluster)
    cluster.enqueue(training(), priority=70)
    cluster.apply_decision(DISPATCHER.decide(cluster.state, cluster.now, dict.fromkeys(("a", "c", "short"), "busy")))
    assert settle(cluster)["b"] == [7, 16, 16]


def test_no_team_is_queued_for_a_silent_machine_and_one_without_room_is_cancelled(cluster: StateBuilder):
    unfit = {"b": "silent", "short": "silent"}
    assert [job.cores for job in cluster.apply_decision(POPULATOR.decide(cluster.state, cluster.now, unfit))] == [4, 4]
    large = cluster.enqueue(selfplay(), cores=16)
    cluster.apply_decision(DISPATCHER.decide(cluster.state, cluster.now, unfit))
    assert not POPULATOR.decide(cluster.state, cluster.advance(TEAM_WAIT_S), unfit).commands
    assert [body.job for body in POPULATOR.decide(cluster.state, cluster.advance(1), unfit).commands] == [large]


def test_selfplay_leaves_places_in_the_queue_for_other_jobs(cluster: StateBuilder, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(queue_populator, "ACTIVE_MAX", 3)
    assert [job.cores for job in cluster.apply_decision(POPULATOR.decide(cluster.state, cluster.now))] == [16, 16, 8]


def test_each_rented_machine_plays_one_of_many_games_and_trains_at_most_one():
    settings, cluster = build_settings(*map(str, CONFIG_KEYS)), StateBuilder("guest.10000000")
    scheduler = SelfplayScheduler(settings)
    for number in range(24):
        cluster.join(f"guest.10{number:06x}", 16, gpus=1, session=CLOCK_SESSION_MIN)
    for decider in (QueuePopulator(settings, scheduler), Dispatcher(settings, scheduler)):
        cluster.apply_decision(decider.decide(cluster.state, cluster.now))
    played = [job.game for (job,) in cluster.state.jobs.assigned_by_node().values()]
    assert sorted(played) == sorted(2 * settings.games)
    for game in settings.games:
        cluster.count_games(1000, game=game)  # all on one machine, which therefore ranks first
    runs = [cluster.enqueue(training(game), priority=70) for game in settings.games]
    cluster.apply_decision(Dispatcher(settings, scheduler).decide(cluster.state, cluster.now))
    assert len({cluster.job(run).node for run in runs}) == len(runs)
