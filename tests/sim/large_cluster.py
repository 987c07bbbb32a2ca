"""A simulated cluster of many machines: it starts, trains, loses a third of its machines and gets them back.

`python -m tests.sim.large_cluster MACHINES GPUS` prints a JSON line. Times in seconds are virtual; those in
milliseconds are CPU time of the shipped deciders.
"""

import argparse
import gc
import json
from collections.abc import Callable
from dataclasses import asdict, dataclass

from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from ringrift_core.config.schema import Settings
from tests.sim.cluster.simulator import ClusterSim, SimPlan

GAME = "hex8_2p"
WRITE_S = (0.001, 0.002)  # for one command of a decision; the leader writes 128 at a time
CORES_PER_GPU = 32
LIMIT_S = 600.0
LOOK_S = 1.0
AWAY_S = 120.0


@dataclass(frozen=True, slots=True)
class LargeClusterResult:
    """How the cluster did."""

    all_busy_s: float  # from the start until every GPU has a job
    jobs: int  # at that time
    training_s: float  # from when a training is due until it runs
    calm_after_loss_s: float  # until no job is assigned to a lost machine or waits, and all other GPUs are busy
    calm_after_return_s: float
    commands_per_s: float  # while nothing happens
    slowest_ms: dict[str, float]  # by decider


def seconds_until(sim: ClusterSim, holds: Callable[[], bool]) -> float:
    """Run until something holds."""
    began = sim.t
    while not holds():
        assert sim.t - began < LIMIT_S, "it does not happen"
        sim.run(LOOK_S)
    return sim.t - began


def is_calm(sim: ClusterSim) -> bool:
    """Whether every GPU of the machines that are up runs a job, and there is no other selfplay job."""
    up = [node for node in sim.nodes.values() if node.up]
    running = {name for node in up for name in node.running}
    return all(sum(it.job.gpus for it in node.running.values()) == node.gpus for node in up) and all(
        job.id in running for job in sim.state.jobs.active_for_game(GAME, "selfplay")
    )


def run(machines: int, gpus: int, calm_s: float = AWAY_S) -> LargeClusterResult:
    """Simulate a cluster that begins with a net."""
    settings = Settings.model_validate({"games": (GAME,)})
    nodes = {f"n{number:04d}": CORES_PER_GPU * gpus for number in range(machines)}
    polled_s = dict.fromkeys(("JOB_REAPER", "QUEUE_POPULATOR", "DISPATCHER"), 1.0)  # as on a real node
    plan = SimPlan(1, settings, nodes, gpus=dict.fromkeys(nodes, gpus), write_s=WRITE_S, wake_s=1.0, polled_s=polled_s)
    sim = ClusterSim(plan)
    sim.force(GAME, 1000.0)
    all_busy_s, jobs = seconds_until(sim, lambda: is_calm(sim)), len(sim.state.jobs.active)

    def trains() -> bool:
        return any(job.started_at for job in sim.state.jobs.active_for_game(GAME, "training"))

    def is_due() -> bool:
        queued = sim.state.jobs.active_for_game(GAME, "training")
        return bool(queued or TrainingCoordinator(settings).decide(sim.state, sim.now()).commands)

    seconds_until(sim, is_due)
    training_s, commands = seconds_until(sim, trains), len(sim.history)
    sim.run(calm_s)
    commands_per_s = (len(sim.history) - commands) / calm_s
    lost = list(sim.nodes.values())[::3]
    for node in lost:
        node.crash(AWAY_S)
    after_loss_s = seconds_until(sim, lambda: is_calm(sim))
    seconds_until(sim, lambda: all(node.up for node in lost))
    after_return_s = seconds_until(sim, lambda: is_calm(sim))
    slowest = {name: round(1000 * cpu_s, 1) for name, cpu_s in sim.load.slowest_s.items()}
    return LargeClusterResult(
        all_busy_s, jobs, training_s, after_loss_s, after_return_s, round(commands_per_s, 1), slowest
    )


def main() -> None:
    """Run it."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim.large_cluster")
    parser.add_argument("machines", type=int)
    parser.add_argument("gpus", type=int)
    asked = parser.parse_args()
    gc.disable()  # a collection would look at all simulated machines, and count as time of a decider
    print(json.dumps(asdict(run(asked.machines, asked.gpus))))


if __name__ == "__main__":
    main()
