"""Training and selfplay share the simulated GPU of a real node with default settings.

    python -m tests.soak.gpu_sharing FOLDER [--machine NAME] [--size SIZE] [--minutes N] [--host-cpu]

The node starts with a champion and runs its loop until two training runs have finished. Meanwhile 40 further
nets are added, seconds apart. One line of JSON for each machine; the exit code is 1 if any of them
lists `faults`. CONTRIBUTING.md has the limits.

Jobs are charged the CPU time of the cost model. With `--host-cpu` they are charged what they really use, so the figures
include the cost of our own code, and depend on the host's speed and load.
"""

import argparse
import asyncio
import json
import logging
import sys
import time
from collections import Counter
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import patch

from managers.machine.node_folder import NodeFolder
from managers.pipeline import Pipeline
from managers.state.records import learners
from managers.state.records.jobs import JobStatus
from ringrift_core.config.readers.strict_yaml import Plain
from ringrift_core.nn.architecture_presets import ARCHS
from ringrift_core.selfplay.shard_io import write_shard
from tests.e2e.faults.test_loop_faults import jobs
from tests.fake_gpu.node import add_net, playing_node
from tests.fake_gpu.simulated_gpu import SimulatedGpu
from tests.soak.gpu_ledger import Ledgers, stored_seeds
from tests.support.builders.played_games import played_games, shard_metadata

GAME = "hex8_2p"
MACHINES = {
    "8GiB-12": ("NVIDIA GeForce RTX 3070", 12),
    "24GiB-16": ("NVIDIA GeForce RTX 4090", 16),
    "24GiB-64": ("NVIDIA GeForce RTX 4090", 64),
}
TRAINING_SPEED_MIN = 0.8
BUSY_MIN = 0.9
GROWTH_MIB_MAX = 8  # of a process; to time the compiler it copies its net once, which takes 6 MiB with `small`
FIRST_GAMES = 2200  # that the node is given once it is playing; waiting for its own would triple the time
POLL_S = 0.25
START_S = 900.0  # kernels may have to be compiled
NET_S, NET_BATCHES = 1.5, 32  # at least between two nets: a change restarts all searches, which need 17 batches

logger = logging.getLogger("gpu")


@dataclass(frozen=True)
class Scenario:
    """A machine, and how long its node is watched."""

    gpu: str
    cores: int
    size: str = "small"
    runs: int = 2
    nets: int = 40
    minutes: float = 10.0  # of real time, at most
    host_cpu: bool = False  # see SimulatedGpu
    overrides: Mapping[str, Plain] = field(default_factory=dict)


@dataclass
class Result:
    """What was measured from the first moves of selfplay on; all times are simulated."""

    seconds: float = 0.0
    busy: float = 0.0
    busy_s_by_kind: dict[str, float] = field(default_factory=dict)
    training_speeds: list[float] = field(default_factory=list)  # of each run, as a share of its speed alone
    distillation_speeds: list[float] = field(default_factory=list)  # no limit: it yields to the runs
    finished_runs: int = 0
    runs_on_cpu: int = 0
    failed_attempts: int = 0
    processes_max: int = 0
    memory_mib_max: int = 0
    refused_allocations: int = 0
    nets: int = 0  # that one process has changed to
    growth_mib: int = 0
    games: int = 0
    lost_games: int = 0

    def faults(self, scenario: Scenario) -> list[str]:
        """The fields that miss their limit."""
        passed = {
            "training_speeds": min(self.training_speeds, default=0) >= TRAINING_SPEED_MIN,
            "busy": self.busy >= BUSY_MIN,
            "finished_runs": self.finished_runs >= scenario.runs,
            "runs_on_cpu": not self.runs_on_cpu,
            "failed_attempts": not self.failed_attempts,
            "refused_allocations": not self.refused_allocations,
            "nets": self.nets >= scenario.nets,
            "growth_mib": self.growth_mib <= GROWTH_MIB_MAX,
            "lost_games": self.games > 0 and not self.lost_games,
        }
        return [name for name, ok in passed.items() if not ok]


def busy_by_kind(gpu: SimulatedGpu) -> dict[str, float]:
    """The GPU's seconds so far for each kind of job."""
    processes = list(gpu.processes.values())
    kinds = sorted({process.kind for process in processes})
    return {kind: round(sum(process.busy_s for process in processes if process.kind == kind), 2) for kind in kinds}


def with_current_net(learner, net, with_net=learners.with_net):
    """Makes an added net the current one, as if it had been trained: 40 real runs would take 40 minutes."""
    changed = with_net(learner, net)
    return changed if net.sha256 in learner.nets else changed.model_copy(update={"current": net.sha256})


def selfplay_batches(gpu: SimulatedGpu) -> int:
    """The most batches that a selfplay process has had evaluated."""
    return max(process.finished for process in list(gpu.processes.values()) if process.kind == "selfplay")


async def watch(folder: Path, gpu: SimulatedGpu, pipeline: Pipeline, scenario: Scenario, ledgers: Ledgers) -> Result:
    """Follow the loop and add nets; the log gets a line for each poll."""
    device, result, on_cpu = gpu.device, Result(), set()
    started_at, busy_s = device.now, device.busy_s
    label, added_at, batches = 1, 0.0, 0
    deadline = time.monotonic() + 60 * scenario.minutes
    while time.monotonic() < deadline:
        await asyncio.sleep(POLL_S)
        ledgers.update()
        running = pipeline.node.jobs.running.values()
        on_cpu |= {active.job.id for active in running if active.job.kind == "training" and active.device == "cpu"}
        result.seconds = round(device.now - started_at, 1)
        result.finished_runs = len(jobs(pipeline, JobStatus.SUCCEEDED, kind="training"))
        result.processes_max = max(result.processes_max, len(device.contexts))
        result.memory_mib_max = max(result.memory_mib_max, (device.memory_bytes - device.free_bytes) >> 20)
        contexts = dict(Counter(process.kind for process in tuple(device.contexts)))
        logger.info("%.2f s: busy %s, processes %s, %d nets", device.now, busy_by_kind(gpu), contexts, ledgers.nets)
        if on_cpu or (ledgers.nets >= scenario.nets and result.finished_runs >= scenario.runs):
            break
        is_due = device.now >= added_at + NET_S and selfplay_batches(gpu) >= batches + NET_BATCHES
        if is_due and ledgers.nets < scenario.nets:
            label, added_at, batches = label + 1, device.now, selfplay_batches(gpu)
            with patch.object(learners, "with_net", with_current_net):
                await add_net(pipeline, folder, GAME, scenario.size, label)
    queue = pipeline.consensus.state.jobs
    result.failed_attempts = sum(job.attempts for job in (*queue.active.values(), *queue.finished.values()))
    result.busy = round((device.busy_s - busy_s) / (device.now - started_at), 3)
    result.runs_on_cpu, result.busy_s_by_kind = len(on_cpu), busy_by_kind(gpu)
    return result


async def measure(folder: Path, scenario: Scenario) -> Result:
    """Run a node in a folder, stop it, and count its games."""
    overrides = {"node.cores": scenario.cores, **scenario.overrides}
    node, games = NodeFolder(folder / "node"), played_games(GAME, FIRST_GAMES)
    with SimulatedGpu(folder / "gpus", scenario.gpu, host_cpu=scenario.host_cpu) as gpu:
        ledgers = Ledgers(gpu.folder)
        async with playing_node(folder, gpu, GAME, overrides, scenario.size, "tests.soak.gpu_ledger") as pipeline:
            async with asyncio.timeout(START_S):
                while not ledgers.seeds:
                    await asyncio.sleep(POLL_S)
                    ledgers.update()
            write_shard(node.shards(GAME), games, shard_metadata(GAME, created_at=datetime.now(UTC)))
            result = await watch(folder, gpu, pipeline, scenario, ledgers)
    ledgers.update()
    result.games = len(ledgers.seeds)
    result.lost_games = len(ledgers.seeds - stored_seeds(node, GAME))
    result.nets, result.growth_mib = ledgers.nets, ledgers.growth_bytes >> 20
    for run in gpu.processes.values():
        if len(run.steps) > 1:
            speeds = result.distillation_speeds if run.kind == "distillation" else result.training_speeds
            speeds.append(round(run.training_speed, 3))
    result.refused_allocations = gpu.device.refusals
    return result


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(prog="python -m tests.soak.gpu_sharing")
    parser.add_argument("folder", type=lambda text: Path(text).absolute())
    parser.add_argument("--machine", action="append", choices=MACHINES, help="GPU memory and cores; default: all")
    parser.add_argument("--size", default=Scenario.size, choices=ARCHS, help="of the net")
    parser.add_argument("--minutes", type=float, default=Scenario.minutes, help="limit for each machine")
    parser.add_argument("--host-cpu", action="store_true", help="charge jobs their real CPU time")
    args = parser.parse_args()
    args.folder.mkdir(parents=True, exist_ok=True)
    logging.basicConfig(filename=args.folder / "log", level=logging.INFO, format="%(asctime)s %(name)s %(message)s")
    failed = False
    for name in args.machine or MACHINES:
        scenario = Scenario(*MACHINES[name], args.size, minutes=args.minutes, host_cpu=args.host_cpu)
        result = asyncio.run(measure(args.folder / name, scenario))
        print(json.dumps({"machine": name, **asdict(result), "faults": result.faults(scenario)}), flush=True)
        failed |= bool(result.faults(scenario))
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
