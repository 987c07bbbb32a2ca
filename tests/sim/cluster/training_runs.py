"""A training run on simulated machines: its downloads, its helpers and its duration."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from managers.deciders.learning.traffic_budgets import helper_traffic_bytes
from managers.state.commands import Fail, ReportSoloTrainingTime
from managers.state.records.jobs import Job, JobEndCause, JobStatus, SoloTrainingTime, assigned_helpers
from managers.state.records.tasks import TrainingTask
from ringrift_core.nn.net_cost import WEIGHT_BYTES, count_parameters
from ringrift_core.training.diloco_files import DILOCO_ROUNDS
from tests.sim.cluster.machine_speeds import Workload
from tests.sim.cluster.resources import MBIT
from tests.sim.cluster.shards import Shard

if TYPE_CHECKING:
    from tests.sim.cluster.fake_node import FakeNode, JobAttempt

RUN_FILES = 9  # size of a run's folder at its peak, in nets
ROUND_S = 10.0  # between two counts of a run's helpers
HELPER_BEGIN_S = 35.0  # at least, from a helper's assignment until it is ready
LINK_BYTES_S = 125e6  # of the machine that has a DiLoCo run
RESTART_S = 15.0  # of all ranks, whenever a DDP group changes
LAN_LATENCY_S = 1e-4


@dataclass(frozen=True, slots=True)
class TrainingPlan:
    """What a run needs."""

    window: list[Shard]
    ready_t: float  # when its shards have arrived
    size: str
    folder_bytes: int


def start_run(node: "FakeNode", job: Job) -> TrainingPlan:
    """Begin the transfers of a run."""
    sim, task = node.sim, job.task
    size = task.size or sim.world.net_size(task.parent)
    window, ready_t = sim.shards.fetch_replay_window(task, node)
    return TrainingPlan(window, ready_t, size, RUN_FILES * WEIGHT_BYTES * count_parameters(job.game, size))


def train(node: "FakeNode", attempt: "JobAttempt") -> Iterator[float]:
    """Make a run; yields the seconds that pass."""
    sim, task, began_t = node.sim, attempt.job.task, node.sim.t
    yield node.machines.job_s(task, sim.rng)
    if alone_s := _steps_s(node, attempt.job, attempt.run.size):
        yield from _make_steps(node, attempt, SoloTrainingTime(size=attempt.run.size, alone_s=alone_s))
    node.training_gpu_s += alone_s * attempt.job.gpus
    sim.nets.copy_run(node, attempt.run.folder_bytes // RUN_FILES, sim.t - began_t)


def _steps_s(node: "FakeNode", job: Job, size: str) -> float:
    samples = job.task.batch / max(1, job.gpus)
    return job.task.steps * node.machines.step_s(Workload(job.game, size), samples)


def _make_steps(node: "FakeNode", attempt: "JobAttempt", pace: SoloTrainingTime) -> Iterator[float]:
    """Train one net, with the helper jobs that are running at each time."""
    sim, job = node.sim, attempt.job
    attempt.client.propose(ReportSoloTrainingTime(job=job.id, fence=job.fence, pace=pace))
    left_s = pace.alone_s
    ddp_group = []
    diloco_team = {}
    while left_s > 0:
        helpers = {"ddp": [], "diloco": []}
        for helper in assigned_helpers(sim.state.jobs, job):
            if helper.status is JobStatus.RUNNING and sim.nodes[helper.node].reachable:
                helpers[helper.task.engine].append(sim.nodes[helper.node])
        if helpers["ddp"] != ddp_group:
            ddp_group = helpers["ddp"]
            yield RESTART_S
        diloco_speed = _diloco_speed(node, job.task, pace, len(helpers["diloco"]))
        ddp_speed = _ddp_speed([node, *ddp_group], job, pace)
        speed = diloco_speed * ddp_speed
        done_s = min(left_s, ROUND_S * sim.plan.coarseness * speed)
        yield done_s / speed
        left_s -= done_s
        diloco_team |= dict.fromkeys(helpers["diloco"])
        if ddp_speed < 1 and sim.settings.training.machines == "auto":
            for helper in assigned_helpers(sim.state.jobs, job):
                attempt.client.propose(Fail(job=helper.id, fence=helper.fence, reason="", cause=JobEndCause.SLOW_GROUP))
    for helper in diloco_team:
        for channel in (node.link.up, node.link.down, helper.link.up, helper.link.down):
            channel.carried["helpers"] += helper_traffic_bytes(WEIGHT_BYTES * count_parameters(job.game, pace.size)) / 2


def _ddp_speed(group: list["FakeNode"], job: Job, pace: SoloTrainingTime) -> float:
    """Relative to the first machine alone. A step waits for the slowest rank, and then for a ring all-reduce."""
    host, machines, task = group[0], len(group), job.task
    if machines == 1:
        return 1.0
    samples = task.batch / machines / max(1, job.gpus)
    compute_s = max(node.machines.step_s(Workload(task.game, pace.size), samples) for node in group)
    chunk_s = WEIGHT_BYTES * count_parameters(task.game, pace.size) / machines / (host.sim.plan.lan_mbit * MBIT)
    return pace.alone_s / task.steps / (compute_s + 2 * (machines - 1) * (chunk_s + LAN_LATENCY_S))


def _diloco_speed(host: "FakeNode", task: TrainingTask, pace: SoloTrainingTime, helpers: int) -> float:
    """Relative to the host alone. Helpers wait while weights and changes pass through its link."""
    round_s, link_bytes_s = pace.alone_s / DILOCO_ROUNDS / (1 + helpers), min(LINK_BYTES_S, host.link.up.bytes_per_s)
    transfers_s = 1 + 2 * helpers * 2 * count_parameters(task.game, pace.size) / link_bytes_s
    return 1 + helpers * round_s / (round_s + transfers_s)
