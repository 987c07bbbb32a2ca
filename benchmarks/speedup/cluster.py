"""Starts and stops the nodes of a run, and sends them requests."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from benchmarks.speedup.observations import Json
from benchmarks.speedup.reaper import Reaper
from benchmarks.speedup.records import GAME, RunFolder, RunRecord, RunSpec
from benchmarks.speedup.slow_clock import SlowClock, build_library
from managers.runtime.child_processes import THREAD_VARS
from p2p.cli.node_commands.up import ensure_cluster_token, require_free_ports
from p2p.local_cluster.launch_plan import NodeLaunchPlan, SharedNodeOptions, build_node_arguments, plan_nodes
from p2p.transport.client.errors import NodeNotRunningError, NodeRefusal, NodeUnreachable
from p2p.transport.client.unix_socket import fetch_blocking
from ringrift_core.config.environment import cache_dir
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.errors import PreconditionError

OWN_CHECKOUT = Path(__file__).parents[2]
PYTHON_M = (sys.executable, "-P", "-m")
# These times are real seconds.
WAIT_S = 900.0  # for each step of forming a cluster
RETRY_S = 0.5
REQUEST_S = 120.0
STOP_S = 30.0  # for jobs to save their work


@dataclass(frozen=True, slots=True)
class Node:
    """A running node."""

    plan: NodeLaunchPlan
    process: subprocess.Popen[bytes]

    def request(self, path: str, body: dict[str, object] | None = None) -> Json:
        """Send a GET request, or a POST request if there is a body, and return the response."""
        method = "GET" if body is None else "POST"
        response: Json = json.loads(fetch_blocking(self.plan.folder, method, path, body, timeout_s=REQUEST_S))
        return response


@dataclass(frozen=True, slots=True)
class Cluster:
    """The running nodes of a run."""

    nodes: list[Node]

    def state(self) -> Json:
        """Fetch the replicated state from the first node."""
        return self.nodes[0].request("/admin/state")

    def leader(self) -> Node:
        """Return the leader, or the first node during an election."""
        name = self.nodes[0].request("/status")["leader_id"]
        return next((node for node in self.nodes if node.plan.name == name), self.nodes[0])

    def require_running(self) -> None:
        """Raise PreconditionError if a node has exited."""
        for node in self.nodes:
            if node.process.poll() is not None:
                raise PreconditionError(f"{node.plan.name} has exited; see {_output_path(node.plan)}")

    def wait_for(self, description: str, is_done: Callable[[], object]) -> None:
        """Wait until a function returns a true value, retrying its failed requests."""
        deadline = time.monotonic() + WAIT_S
        last_error = "none"
        while time.monotonic() < deadline:
            self.require_running()
            try:
                if is_done():
                    return
            except (NodeNotRunningError, NodeRefusal, NodeUnreachable) as error:
                last_error = str(error)
            time.sleep(RETRY_S)
        raise PreconditionError(f"timed out waiting for {description}; last error: {last_error}")


def compile_kernels(spec: RunSpec) -> None:
    """Compile the kernels of a run's checkout into the shared cache, unless they are there."""
    environment = {**_base_environment(spec), "RINGRIFT_CACHE_DIR": str(cache_dir())}
    command = [*PYTHON_M, "ringrift_core.kernel_cache"]
    subprocess.run(command, env=environment, stdout=subprocess.DEVNULL, check=True)  # noqa: S603


@contextmanager
def running_cluster(folder: RunFolder, record: RunRecord, pinned_cpu: int | None) -> Iterator[Cluster]:
    """Run the nodes on the latest sitting's clock until the block ends. A new cluster starts with its game paused."""
    spec = record.spec
    plans = _plan_nodes(folder, record)
    require_free_ports(plans)
    ensure_cluster_token(plans[0].token_file)
    library = build_library(folder.nodes)
    # `up` lends the first training run the cores of all nodes, which separate machines cannot do.
    settings = {"seed": str(spec.seed), "paused_games": f"[{GAME}]", "training.bootstrap_threads": "null"}
    options = SharedNodeOptions(games=(GAME,), assignments=settings | spec.settings)

    nodes = []
    with Reaper() as reaper:
        try:
            for plan in plans:
                environment = {**_base_environment(spec), "RINGRIFT_CACHE_DIR": str(_prepare_cache(plan))}
                environment |= _clock_variables(record.sittings[-1].clock, library, plan, pinned_cpu)
                command = [*PYTHON_M, "p2p", *build_node_arguments(plan, options)]
                process = reaper.start(command, environment, _output_path(plan))
                if pinned_cpu is not None:
                    os.sched_setaffinity(process.pid, {pinned_cpu})
                nodes.append(Node(plan, process))
            yield Cluster(nodes)
        finally:
            _stop_nodes(nodes)


def _plan_nodes(folder: RunFolder, record: RunRecord) -> tuple[NodeLaunchPlan, ...]:
    cores = record.spec.nodes
    settings = NodeSettings(data_dir=folder.nodes, port=record.port, metrics_port=0, health_port=0)
    plans = plan_nodes(settings, len(cores), sum(cores), many_hosts=True)
    peers = plans[0].peers if len(plans) > 1 else ()
    return tuple(replace(plan, cores=count, peers=peers) for plan, count in zip(plans, cores, strict=True))


def _base_environment(spec: RunSpec) -> dict[str, str]:
    """Return this process's environment without the variables that would change a node's defaults."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("RINGRIFT_", *THREAD_VARS))}
    return inherited | {"PYTHONPATH": spec.checkout or str(OWN_CHECKOUT), "CUDA_VISIBLE_DEVICES": ""}


def _clock_variables(clock: SlowClock, library: Path, plan: NodeLaunchPlan, pinned_cpu: int | None) -> dict[str, str]:
    if pinned_cpu is None:
        return clock.variables(library, plan.cores)
    # A real node needs the library only to hide the pause before a later sitting.
    return {} if clock.is_real else clock.variables(library, cores=None)


def _prepare_cache(plan: NodeLaunchPlan) -> Path:
    """Create a cache folder with the node's own tuning results and the shared kernels."""
    cache = plan.folder.with_suffix(".cache")
    cache.mkdir(exist_ok=True)
    kernels = cache / "kernels"
    kernels.unlink(missing_ok=True)
    kernels.symlink_to(cache_dir().absolute() / "kernels")
    return cache


def _output_path(plan: NodeLaunchPlan) -> Path:
    return plan.folder.with_suffix(".log")


def _stop_nodes(nodes: list[Node]) -> None:
    for node in nodes:
        node.process.terminate()
    deadline = time.monotonic() + STOP_S
    for node in nodes:
        with suppress(subprocess.TimeoutExpired):  # the reaper kills what is left
            node.process.wait(max(0, deadline - time.monotonic()))
