"""The loop on a node with GPUs beside one without: who computes where."""

from dataclasses import replace

import pytest

from ringrift_core.config.schema import Settings
from ringrift_core.game.config_key import CONFIG_KEYS
from tests.sim.cluster.machine_speeds import GpuMachines
from tests.sim.cluster.simulator import ClusterSim, SimPlan

GAME = "hex8_2p"
LOOK_S = 20.0


def test_selfplay_keeps_the_gpus_busy_and_training_always_has_one():
    settings = Settings.model_validate(
        {
            "games": (GAME,),
            "selfplay": {"bootstrap_games": 300, "minutes_per_job": 5},
            "training": {"trigger_threshold_games": 120, "bootstrap_steps": 60, "steps": 40},
        }
    )
    sim = ClusterSim(SimPlan(3, settings, {"c": 4, "g": 4}, gpus={"g": 2}))
    looks = busy = trained = trained_on_gpu = 0
    for _ in range(int(3600 / LOOK_S)):
        sim.run(LOOK_S)
        if sim.state.learner(GAME).current is None:
            continue
        node = sim.nodes["g"]
        looks += 1
        busy += sum(it.job.gpus for it in node.running.values())
        trainings = [it for node in sim.nodes.values() for it in node.running.values() if it.job.kind == "training"]
        trained += len(trainings)
        trained_on_gpu += sum(it.job.gpus > 0 for it in trainings)
    assert len(sim.state.learner(GAME).reigns) > 1
    assert trained_on_gpu == trained > 0
    assert busy / looks == pytest.approx(2, abs=0.2)


def test_twelve_games_take_turns_on_two_gpus_and_four_cores_test_the_small_boards_within_an_hour():
    games = tuple(map(str, CONFIG_KEYS))
    settings = Settings.model_validate({"games": games, "selfplay": {"bootstrap": "expert"}})
    machines = GpuMachines(0.25, slots=7168)
    plan = SimPlan(1, settings, {"a": 4, "b": 4}, gpus={"a": 1, "b": 1}, machines=machines, wake_s=5.0)
    sim = ClusterSim(replace(plan, without=frozenset({"ROLLBACK"})))
    sim.run(1800)
    assert [game for game in games if not sim.state.learner(game).history] == []

    sim.run(1800)
    tested = {
        job.game for job in sim.state.jobs.finished.values() if (job.kind, job.status) == ("gauntlet", "succeeded")
    }
    assert tested >= {game for game in games if game.startswith(("square8", "hex8"))}


def lan(mbit):
    """Four GPUs in a trusted network, whose runs would take one of them five minutes."""
    training = {"trusted_network": "10.0.0.0/24", "size": "small", "batch_size": 4096, "bootstrap_steps": 2000}
    settings = Settings.model_validate({"games": ("hex8_2p",), "training": training | {"steps": 2000}})
    nodes = dict.fromkeys("abcd", 2)
    return ClusterSim(
        SimPlan(1, settings, nodes, gpus=dict.fromkeys(nodes, 1), machines=GpuMachines(0.5), lan_mbit=mbit)
    )


def run_until_grouped(sim):
    for _ in range(400):
        sim.run(5)
        helpers = [job for job in sim.state.jobs.active.values() if (job.kind, job.status) == ("helper", "running")]
        if len(helpers) == 3:
            return sim.state.jobs.active[helpers[0].task.run], helpers
    raise AssertionError("no group has formed")


def test_a_group_outlasts_a_rank_and_the_leader_and_beats_one_machine():
    sim = lan(10_000)
    run, helpers = run_until_grouped(sim)
    sim.run(10)
    assert not sim.state.jobs.active_for_game(GAME, "selfplay")
    sim.nodes[helpers[0].node].crash(600)
    sim.control.restart()
    sim.run(run.pace.alone_s)
    done = sim.state.jobs.finished[run.id]
    assert (done.status, done.fence) == ("succeeded", run.fence)
    assert done.ended_at - done.started_at < run.pace.alone_s


def test_a_slow_network_is_tried_once():
    sim = lan(100)
    run, _ = run_until_grouped(sim)
    sim.run(1800)
    jobs = list(sim.state.jobs.recent_jobs(run.queued_at))
    assert sum(job.kind == "training" for job in jobs) > 2
    assert {job.task.run for job in jobs if job.kind == "helper"} == {run.id}
