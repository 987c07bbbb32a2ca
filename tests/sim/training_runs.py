"""A training run on simulated machines: its downloads, its helpers and its duration."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from managers.deciders.net_traffic import helper_bytes
from managers.state.commands import ReportPace
from managers.state.jobs import Job, JobStatus, TrainingPace
from ringrift_core.nn.net_size import WEIGHT_BYTES, weights_of
from tests.sim.machines import HELPED_WORTH, HELPER_BEGIN_S, LINK_BYTES_S, shared_speed
from tests.sim.shards import Shard

if TYPE_CHECKING:
    from tests.sim.loop_node import Attempt, FakeNode

RUN_FILES = 9  # size of a run's folder at its peak, in nets
ROUND_S = 10.0  # between two counts of a run's helpers


@dataclass(frozen=True, slots=True)
class Run:
    """What a run needs."""

    window: list[Shard]
    ready_t: float  # when its shards have arrived
    sizes: list[str]
    folder_bytes: int


def start_run(node: "FakeNode", job: Job) -> Run:
    """Begin the transfers of a run."""
    sim, task = node.sim, job.task
    sizes = [size for size in (task.size or sim.world.net_size(task.parent), task.rival_size) if size]
    window, ready_t = sim.shards.fetch_window(task, node)
    return Run(window, ready_t, sizes, RUN_FILES * WEIGHT_BYTES * sum(weights_of(job.game, size) for size in sizes))


def train(node: "FakeNode", attempt: "Attempt") -> Iterator[float]:
    """Make a run; yields the seconds that pass."""
    sim, task, machines, began_t = node.sim, attempt.job.task, node.machines, node.sim.t
    costs = [machines.cost(size) for size in attempt.run.sizes]
    trainings = sum(other.job.process_kind == "training" for other in node.running.values())
    slowdown = max(1.0, trainings / node.gpus) if node.gpus else 1.0  # runs on the same device take turns
    yield slowdown * (machines.job_s(task, sim.rng, sum(costs)) - machines.steps_s(task, sum(costs)))
    for size, cost in zip(attempt.run.sizes, costs, strict=True):
        if alone_s := slowdown * machines.steps_s(task, cost):
            yield from _make_steps(node, attempt, TrainingPace(size=size, alone_s=alone_s))
    if task.rival_size:
        yield slowdown * machines.matches_s(*costs)
    sim.nets.copy_run(node, attempt.run.folder_bytes // RUN_FILES, sim.t - began_t)


def _make_steps(node: "FakeNode", attempt: "Attempt", pace: TrainingPace) -> Iterator[float]:
    """Train one net, with the helper jobs that are running in each round."""
    sim, job, began_t = node.sim, attempt.job, node.sim.t
    attempt.client.propose(ReportPace(job=job.id, fence=job.fence, pace=pace))
    yield min(pace.alone_s, HELPER_BEGIN_S)
    weights, left_s, team = weights_of(job.game, pace.size), pace.alone_s - HELPER_BEGIN_S, {}
    while left_s > 0:
        running = (other for other in sim.state.jobs.of_game(job.game, "helper") if other.status is JobStatus.RUNNING)
        helpers = {other.node: sim.nodes[other.node] for other in running if sim.nodes[other.node].reachable}
        speed = shared_speed(pace.alone_s, 1 + len(helpers), weights, min(LINK_BYTES_S, node.link.up.bytes_per_s))
        yield min(ROUND_S, left_s / speed)
        left_s, team = left_s - ROUND_S * speed, team | helpers
    saved_s = pace.alone_s - (sim.t - began_t)
    sim.world.worth[job.task.seed, pace.size] = 1 - (1 - HELPED_WORTH) * saved_s / pace.alone_s
    for helper in team.values():
        for channel in (node.link.up, node.link.down, helper.link.up, helper.link.down):
            channel.carried["helpers"] += helper_bytes(WEIGHT_BYTES * weights) / 2  # `shared_speed` has their time
