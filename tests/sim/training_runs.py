"""A training run on simulated machines: its downloads, its helpers and its duration."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from managers.deciders.net_traffic import helper_bytes
from managers.deciders.training_machines import helpers_for, machines_for
from managers.state.jobs import Job
from ringrift_core.nn.net_size import WEIGHT_BYTES, weights_of
from tests.sim.machines import HELPED_WORTH, LINK_BYTES_S, helped_s
from tests.sim.shards import Shard

if TYPE_CHECKING:
    from tests.sim.loop_node import FakeNode

RUN_FILES = 9  # size of a run's folder at its peak, in nets


@dataclass(frozen=True, slots=True)
class Run:
    """What a run needs."""

    window: list[Shard]
    ready_t: float  # when its shards have arrived
    seconds: float  # from then on
    folder_bytes: int


def start_run(node: "FakeNode", job: Job) -> Run:
    """Begin the transfers of a run, and work out how long it takes."""
    sim, task, machines = node.sim, job.task, node.machines
    sizes = [size for size in (task.size or sim.world.net_size(task.parent), task.rival_size) if size]
    seconds, team, all_bytes = machines.job_s(task, sim.rng, sum(map(machines.cost, sizes))), {node.name: node}, 0
    if len(sizes) > 1:
        seconds += machines.matches_s(*map(machines.cost, sizes))
    for size in sizes:
        alone_s, weights = machines.steps_s(task, machines.cost(size)), weights_of(job.game, size)
        all_bytes += WEIGHT_BYTES * weights
        if not alone_s or (count := machines_for(sim.state, sim.settings, job, alone_s)) == 1:
            continue
        able = (sim.nodes[name] for name in helpers_for(sim.state, sim.settings, job))
        helpers = [helper for helper in able if helper.reachable][: count - 1]
        saved_s = helped_s(alone_s, 1 + len(helpers), weights, min(LINK_BYTES_S, node.link.up.bytes_per_s))
        sim.world.worth[task.seed, size] = 1 - (1 - HELPED_WORTH) * saved_s / alone_s
        seconds -= saved_s
        for helper in helpers:
            team[helper.name] = helper
            for channel in (node.link.up, node.link.down, helper.link.up, helper.link.down):
                channel.carried["helpers"] += helper_bytes(WEIGHT_BYTES * weights) / 2  # `helped_s` has their time
    if node.gpus:  # runs on the same device take turns
        seconds *= max(1.0, sum(attempt.job.kind == "training" for attempt in node.running.values()) / node.gpus)
    window, ready_t = sim.shards.fetch_window(task, list(team.values()))
    sim.nets.copy_run(node, all_bytes, seconds)
    return Run(window, ready_t, seconds, RUN_FILES * all_bytes)
