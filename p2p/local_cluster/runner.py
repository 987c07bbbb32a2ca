"""Runs a local cluster: a Supervisor starts the node processes, restarts those that die, and polls them every second.

    result = await run_cluster(spec, display)

A first signal stops all nodes cleanly, a second one kills them. No process is left behind in either case, nor when this
process is killed (tether.py).
"""

import asyncio
import ssl
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Protocol

import numpy as np

from managers.events.records import ActivityLine
from managers.jobs.local.environment import DEVICES_VAR
from managers.report.learning.champion_strength import FinalTestWait, RatingWait
from managers.runtime.every import every
from managers.runtime.service import Beat, RestartBudget, Service, ServiceState, ServiceStatus
from managers.runtime.supervisor import Supervisor
from p2p.local_cluster.child_process import LoggedChildProcess, ProcessExitedError, describe_exit_code
from p2p.local_cluster.launch_plan import NodeLaunchPlan
from p2p.local_cluster.status_poller import POLL_S, TIMEOUT_S, StatusPoller
from p2p.local_cluster.status_snapshot import (
    ActivityLineDeduplicator,
    LocalClusterSnapshot,
    LocalNodeSnapshot,
    describe_missing_champions,
)
from p2p.node.shutdown_signals import ShutdownState, handle_stop_signals
from p2p.transport.client.http_client import HttpClient

BUDGET = RestartBudget(restarts_max=10, window_s=600.0, first_s=1.0, delay_max_s=30.0, jitter=0.0)
KERNELS = "KERNELS"
KERNELS_MODULE = "ringrift_core.kernel_cache"
KERNELS_GRACE_S = 1.0  # the compiler can be killed without loss
KILL_S = 10.0  # time for killed processes to disappear
POLL_TIMEOUT_S = 2 * TIMEOUT_S
NOT_REACHED = 1  # exit code if the goal was not reached, or all nodes have failed
STATE_LABELS = {  # values of `process` in the JSON output, which programs read
    ServiceState.WAITING: "starting",
    ServiceState.BACKOFF: "starts again",
    ServiceState.FAILED: "given up",
    ServiceState.STOPPING: "ends",
    ServiceState.STOPPED: "ended",
    ServiceState.DONE: "ended",
    ServiceState.ABANDONED: "does not end",
}


class ClusterDisplay(Protocol):
    """Shows a cluster's progress to the user. No method may block, however slowly the output is read."""

    def show_outcome(self, outcome: ActivityLine) -> None:
        """Show something that has happened."""

    def show_status(self, view: LocalClusterSnapshot, /) -> None:
        """Show the present state of the cluster."""

    def show_message(self, text: str) -> None:
        """Show a message."""


@dataclass(frozen=True, slots=True)
class LocalClusterSpec:
    """What to run, and until when."""

    plans: tuple[NodeLaunchPlan, ...]
    arguments: Mapping[str, list[str]]  # by node
    environment: Mapping[str, str]
    games: tuple[str, ...]
    drain_s: float  # time that a node may take to stop
    minutes: float | None = None
    until_champion: bool = False
    stays: bool = False  # keep running after that goal is reached, until a signal arrives
    kernels_log: Path | None = None  # log of the compiler; None: the kernels are compiled already
    trust: ssl.SSLContext | None = None  # verifies the certificate of the nodes; None: plain HTTP
    # Whether `games` was chosen explicitly. If not, the cluster may train other games from an earlier start.
    names_games: bool = True
    until_tested: bool = False  # stop once the nets that are untested at the start have their results


@dataclass(frozen=True, slots=True)
class LocalClusterResult:
    """How the cluster ended."""

    code: int  # exit code
    reached: bool  # whether the goal of `until_champion` was reached
    seconds: float
    view: LocalClusterSnapshot


async def run_cluster(spec: LocalClusterSpec, display: ClusterDisplay) -> LocalClusterResult:
    """Run until a signal arrives, time is up, every node has the champions, or every node has failed too often."""
    stop = ShutdownState()
    with handle_stop_signals(stop, display):
        async with HttpClient(spec.trust) as http:
            return await LocalCluster(spec, display, http).run(stop)


class LocalCluster:
    """The node processes of one local cluster, and what is known of them."""

    def __init__(self, spec: LocalClusterSpec, display: ClusterDisplay, http: HttpClient) -> None:
        self._spec = spec
        self._display = display
        self._began = time.monotonic()
        self._kill_now = asyncio.Event()
        self._reached = asyncio.Event()
        self._tested = asyncio.Event()
        self._test_wait: FinalTestWait | None = None
        self._all_failed = asyncio.Event()
        self._has_started = False
        self._rating_wait: RatingWait | None = None  # begins when every node has the champions
        # The latest snapshot in which every node has the champions. In a later one, a node may have missed a poll.
        self._installed_snapshot: LocalClusterSnapshot | None = None
        self._outcomes = ActivityLineDeduplicator()
        self._given_up: set[str] = set()
        self._supervisor: Supervisor | None = None
        self._pollers = {plan.name: StatusPoller(plan, http) for plan in spec.plans}
        self._children = {plan.name: self._create_node_process(plan) for plan in spec.plans}
        self._kernels = None if spec.kernels_log is None else self._create_kernel_compiler(spec.kernels_log)

    async def run(self, stop: ShutdownState) -> LocalClusterResult:
        """Start everything, watch it until the cluster should end, and stop it."""
        stop.kill_now = self._kill_now.set
        services = list(self._build_services())
        rng = np.random.default_rng()
        async with Supervisor(services, rng, on_change=self._report_node_failures) as self._supervisor:
            ends = (stop.requested, self._reached, self._tested, self._all_failed)
            await self._wait_for_any_event(*ends, minutes=self._spec.minutes)
            if self._rating_wait is not None:  # the champions are installed, which counts even without a rating
                self._reached.set()
            snapshot = self._installed_snapshot or self.build_snapshot()
            if self._spec.stays and self._reached.is_set() and not stop.requested.is_set():
                self._display.show_message(self._champion_ready_text(snapshot))
                await self._wait_for_any_event(stop.requested, self._all_failed)
                snapshot = self.build_snapshot()
            reached = self._reached.is_set()
            if not stop.requested.is_set():
                self._display.show_message(self._describe_stop_reason(snapshot))

        if self._all_failed.is_set():
            code = NOT_REACHED
        elif stop.requested.is_set():
            code = 0 if self._spec.stays and reached else stop.exit_code
        else:
            code = NOT_REACHED if self._spec.until_champion and not reached else 0
        return LocalClusterResult(code, reached, time.monotonic() - self._began, snapshot)

    def build_snapshot(self) -> LocalClusterSnapshot:
        """The present state of the cluster."""
        states = {} if self._supervisor is None else self._supervisor.status()
        compiling = KERNELS in states and states[KERNELS].state is ServiceState.RUNNING
        is_ready = self._spec.stays and self._reached.is_set()
        snapshot = LocalClusterSnapshot(
            nodes=tuple(self._build_node_snapshot(plan, states.get(plan.name)) for plan in self._spec.plans),
            games=self._spec.games,
            uptime_s=time.monotonic() - self._began,
            goal="a rated champion on every node" if self._spec.until_champion and not is_ready else "",
            kernels="compiling the rules of the game, only once on this machine" if compiling else "",
            has_started=self._has_started,
        )
        if not self._spec.names_games:
            snapshot = replace(snapshot, games=snapshot.cluster_games)
        return replace(snapshot, ready=self._champion_ready_text(snapshot)) if is_ready else snapshot

    # ---- services ----

    def _build_services(self) -> Iterable[Service]:
        for plan in self._spec.plans:
            run = partial(self._run_node, plan)
            stop_s = self._spec.drain_s + KILL_S
            yield Service(name=plan.name, run=run, budget=BUDGET, stop_timeout_s=stop_s)
            yield Service(name=f"{plan.name} IS ASKED", run=partial(self._poll_node_status, plan))
        yield Service(name="PICTURE", run=self._refresh_display)
        if self._kernels is not None:
            yield Service(name=KERNELS, run=partial(self._compile_kernels, self._kernels), once=True)

    async def _run_node(self, plan: NodeLaunchPlan, _beat: Beat) -> None:
        """Run a node process once; ProcessExitedError when it exits on its own, so that the Supervisor restarts it."""
        child = self._children[plan.name]
        poller = self._pollers[plan.name]
        poller.clear_status("starting")
        try:
            code = await child.run(lambda: None)
        finally:
            poller.clear_status("not running")
        output_note = f": {child.last_output_line}" if child.last_output_line else ""
        raise ProcessExitedError(f"ended with {describe_exit_code(code)}{output_note} ({plan.log_path})")

    async def _poll_node_status(self, plan: NodeLaunchPlan, beat: Beat) -> None:
        poller = self._pollers[plan.name]
        child = self._children[plan.name]

        async def poll() -> None:
            if child.pid is not None:
                await poller.poll()

        await every(poller.interval_s, poll, timeout_s=POLL_TIMEOUT_S, beat=beat)

    async def _refresh_display(self, beat: Beat) -> None:
        async def draw() -> None:
            snapshot = self.build_snapshot()
            self._has_started = not snapshot.is_starting
            for outcome in self._outcomes.filter_new(snapshot.leader_status):
                self._display.show_outcome(outcome)
            self._display.show_status(snapshot)
            if self._spec.until_tested and self._has_started:
                self._check_tests(snapshot)
            if self._spec.until_champion and self._has_started:
                self._check_goal(snapshot)

        await every(POLL_S, draw, timeout_s=POLL_S, beat=beat)

    async def _compile_kernels(self, child: LoggedChildProcess, _beat: Beat) -> None:
        """Compile the kernels while the nodes find each other; their first jobs wait for that."""
        if code := await child.run(lambda: None):
            raise ProcessExitedError(f"compiling ended with {describe_exit_code(code)}: {child.last_output_line}")

    # ---- stopping ----

    def _check_goal(self, snapshot: LocalClusterSnapshot) -> None:
        """Mark the goal as reached once every node has the champions and the wait for their ratings is over."""
        status = snapshot.leader_status
        if status is None or any(describe_missing_champions(snapshot)):
            return
        self._installed_snapshot = snapshot
        if self._rating_wait is None:
            self._rating_wait = RatingWait(status)
        if self._rating_wait.is_over(status):
            self._reached.set()

    def _check_tests(self, snapshot: LocalClusterSnapshot) -> None:
        status = snapshot.leader_status
        if status is not None and status.role == "leader":
            self._test_wait = self._test_wait or FinalTestWait(status)
            if self._test_wait.is_over(status):
                self._tested.set()

    def _champion_ready_text(self, snapshot: LocalClusterSnapshot) -> str:
        address = f"{self._spec.plans[0].url}/dashboard#games/new/against/{snapshot.games[0]}/champion"
        return f"Your champion is ready: play it at {address} (training continues until you press Ctrl-C)"

    async def _wait_for_any_event(self, *events: asyncio.Event, minutes: float | None = None) -> None:
        tasks = [asyncio.create_task(event.wait()) for event in events]
        try:
            timeout_s = None if minutes is None else 60 * minutes
            await asyncio.wait(tasks, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()

    def _describe_stop_reason(self, snapshot: LocalClusterSnapshot) -> str:
        if self._all_failed.is_set():
            return "all nodes have failed too many times; stopping"
        if self._reached.is_set():
            return "every node has installed the champions; stopping"
        if self._tested.is_set():
            return "the newest nets have been tested; stopping"
        missing = "; ".join(describe_missing_champions(snapshot)) if self._spec.until_champion else ""
        return f"{self._spec.minutes:g} minutes have passed{f', but {missing}' if missing else ''}; stopping"

    # ---- state and messages ----

    def _build_node_snapshot(self, plan: NodeLaunchPlan, service: ServiceStatus | None) -> LocalNodeSnapshot:
        poller = self._pollers[plan.name]
        child = self._children[plan.name]
        running = service is not None and service.state is ServiceState.RUNNING and child.pid is not None
        label = "starting" if service is None else STATE_LABELS.get(service.state, "starting")
        return LocalNodeSnapshot(
            plan=plan,
            process="running" if running else label,
            pid=child.pid,
            restarts=0 if service is None else service.restarts,
            status=poller.status,
            silence_reason=poller.silence_reason,
        )

    def _report_node_failures(self, status: ServiceStatus) -> None:
        """Report nodes that have died or exhausted their restarts. Stop the cluster when all have exhausted them."""
        if status.name not in self._children:
            if status.state in {ServiceState.FAILED, ServiceState.BACKOFF}:
                self._display.show_message(f"{status.name}: {status.last_error}")
            return

        error = (status.last_error or "").removeprefix(f"{ProcessExitedError.__name__}: ")
        if status.state is ServiceState.BACKOFF:
            self._display.show_message(f"{status.name} {error}; restarting it")
        elif status.state is ServiceState.FAILED:
            minutes = BUDGET.cooldown_s / 60
            self._display.show_message(f"{status.name} {error}; it will not be restarted for {minutes:.0f} minutes")
        elif status.state is ServiceState.ABANDONED:
            self._display.show_message(f"{status.name} is not stopping")

        if status.state is ServiceState.FAILED:
            self._given_up.add(status.name)
        else:
            self._given_up.discard(status.name)
        if len(self._given_up) == len(self._children):
            self._all_failed.set()

    def _create_node_process(self, plan: NodeLaunchPlan) -> LoggedChildProcess:
        gpus = {} if plan.gpus is None else {DEVICES_VAR: plan.gpus}
        return LoggedChildProcess(
            "p2p",
            self._spec.arguments[plan.name],
            log=plan.log_path,
            environment={**self._spec.environment, **gpus},
            grace_s=self._spec.drain_s,
            kill_now=self._kill_now,
        )

    def _create_kernel_compiler(self, log: Path) -> LoggedChildProcess:
        return LoggedChildProcess(
            KERNELS_MODULE,
            [],
            log=log,
            environment=self._spec.environment,
            grace_s=KERNELS_GRACE_S,
            kill_now=self._kill_now,
        )
