"""VirtualCluster: a ProcessCluster whose nodes run in this process, on virtual time.

Tests are plain blocking code. The nodes run while a test sleeps or waits for a response, and stand still otherwise.
"""

import asyncio
import io
import logging
import random
import shutil
import signal
import sys
import time
from contextlib import contextmanager
from functools import partialmethod
from itertools import product
from unittest import mock

import pytest
from aiohttp import web

from managers.promotion.net_importer import NetImporter
from p2p.auth.token_credentials import ADMIN_VARIABLE, CLUSTER_VARIABLE
from p2p.cli import node as node_cli
from p2p.exchange.shard_reader import ShardReaderProcess
from p2p.membership.join.guest_tokens import redeem_join_token
from p2p.node import orchestrator, running
from p2p.node.display import NullDisplay
from p2p.node.shutdown_signals import ShutdownState
from ringrift_core.config.loading import load_settings, parse_override
from ringrift_core.errors import RingriftError
from ringrift_core.registry import model_registry
from tests.support.nodes.process_cluster import COMPUTES, WAIT_S, ProcessCluster, is_converged
from tests.support.system.cli_runner import run_cli
from tests.support.system.ports import free_port
from tests.support.virtual.clock import install_clock
from tests.support.virtual.fake_jobs import FakeJobs, FakeLauncher, describe_fake_net, read_fake_net
from tests.support.virtual.machines import install_machines
from tests.support.virtual.scheduler import Scheduler

SETTINGS = ("node.disable_local_tasks=true", "node.host=127.0.0.1", "node.metrics_port=0", "node.health_port=0")
# A new champion about every half minute
LEARNS = (
    COMPUTES, "games=[hex8_2p]", "selfplay.bootstrap_games=8", "training.trigger_threshold_games=8",
    "training.batch_size=8", "training.steps=10", "training.bootstrap_steps=10",
)  # fmt: skip
OUTSIDE = "outside"  # the machine of servers that are not nodes


class VirtualCluster(ProcessCluster):
    """Create it with `virtual_cluster`."""

    def __init__(self, folder, names, patch, seed):
        super().__init__(folder, names, SETTINGS)
        self.patch = patch  # undone after the nodes have ended
        self.scheduler = Scheduler()
        self.jobs = FakeJobs(seed)
        self.nodes = {}  # the latest Node of each name
        self.on_node = []  # functions that are called with each new Node, before it starts
        self._shutdowns = {}
        self._suspended_at = {}
        self._serving = {}  # the latest process of each node that has started
        self._build_node = orchestrator.Node
        self._wait_for_stop = running._wait_for_stop
        install_clock(patch, self.scheduler)
        self.machines = install_machines(patch, self.scheduler)
        patch.setattr(random, "_urandom", random.Random(seed).randbytes)  # the source of `secrets`
        patch.setattr(orchestrator, "Node", self._record_node)
        patch.setattr(running, "_wait_for_stop", self._record_start)
        patch.setattr(orchestrator, "LocalLauncher", self._create_launcher)
        patch.setattr(NetImporter, "_read_in_subprocess", partialmethod(read_fake_net, self.jobs))
        patch.setattr(model_registry, "_load_and_verify", describe_fake_net)
        patch.setattr(ShardReaderProcess, "_send_query", self.jobs.shards.check)

    @property
    def current(self):
        """The name of the node whose code is running, for patches that apply to one node."""
        return self.scheduler.current and self.scheduler.current.machine

    # ---- starting and stopping ----

    def start(self, name, peers=(), *own, environment=None, companion=None, display=None):
        hidden_tokens = dict.fromkeys((ADMIN_VARIABLE, CLUSTER_VARIABLE), "") if name.startswith("guest.") else {}
        self.machines[name].environment = hidden_tokens | dict(environment or {})
        overrides = dict(map(parse_override, (*self.settings, *own)))
        overrides |= {"node.node_id": name, "node.port": self.ports[name], "node.data_dir": str(self.folder / name)}
        if peers:
            overrides["node.peers"] = ",".join(f"127.0.0.1:{self.ports[peer]}" for peer in peers)
        loaded = load_settings(overrides=overrides, environment=self.machines[name].environment)
        self.run_node(name, loaded, running.NodeRunOptions(must_listen=True, companion=companion), display)

    def run_node(self, name, loaded, options, display=None):
        """Start a node with the settings that a command has loaded."""
        assert name not in self.processes, f"{name} is already running"
        self._shutdowns[name] = ShutdownState()
        main = running._run_until_stopped(
            self._shutdowns[name], loaded.settings, options, display or NullDisplay(), loaded.provenance
        )
        self.processes[name] = self.scheduler.spawn(name, main)

    def start_voters(self, **own):
        """Let b and c join a, and wait until all three vote; `own` has further settings by node."""
        self.start("a", (), *own.get("a", ()))
        self.until(is_converged)
        for name in "bc":
            self.start(name, "a", *own.get(name, ()))
        return self.until(has_three_voters)

    def start_guest(self, host, *own, token=None, environment=None):
        """Start a node with a join token, by default a new one from `host`; returns its name."""
        token = token or self.request(host, "POST", "/admin/tokens", {})["tokens"][0]["token"]
        name = self.redeem_token(token)
        self.start(name, (), *own, environment=environment)
        return name

    def redeem_token(self, token):
        """Prepare the folder of a guest; returns its name."""
        name = redeem_join_token(self.folder / "guest", token)
        (self.folder / "guest").rename(self.folder / name)
        self.ports[name] = self.choose_port()
        return name

    def send_signal(self, name, number):
        self.processes[name].call_soon_threadsafe(self._shutdowns[name].handle_signal, number, NullDisplay())

    def stop(self, name):
        self.send_signal(name, signal.SIGTERM)
        if error := self.wait_for_exit(name):
            raise error

    def wait_for_exit(self, name):
        """Returns the error with which a node ends, if any."""
        process = self.processes.pop(name)
        assert self.scheduler.run(self.wait_s, process.is_closed), f"{name} is still running"
        return process.main.exception()

    def end(self):
        for machine in sorted({process.machine for process in self.scheduler.processes}):
            self.scheduler.kill(machine, WAIT_S)

    # ---- faults ----

    def kill(self, name):
        """As kill -9 of all its processes: whatever the node writes while it unwinds is discarded."""
        folder = self.folder / name
        self.scheduler.run(WAIT_S, folder.exists)
        crashed = shutil.copytree(folder, f"{folder}.crashed", symlinks=True, ignore=shutil.ignore_patterns("*.sock"))
        self.destroy(name)
        shutil.move(crashed, folder)

    def destroy(self, name):
        """Lose a machine with its disk."""
        self.scheduler.kill(name, WAIT_S)
        self.processes.pop(name, None)
        self.unfreeze(name)
        shutil.rmtree(self.folder / name)

    def freeze(self, name):
        self.frozen.add(name)
        for process in self.scheduler.processes_on(name):
            process.is_frozen = True

    def unfreeze(self, name):
        self.frozen.discard(name)
        if name in self._suspended_at:
            self.scheduler.clocks[name].slept_s += self.scheduler.now - self._suspended_at.pop(name)
        for process in self.scheduler.processes_on(name):
            process.is_frozen = False

    def suspend(self, name):
        """As a laptop that sleeps until `unfreeze`: unlike in a frozen process, its timers do not run out meanwhile."""
        self.freeze(name)
        self._suspended_at.setdefault(name, self.scheduler.now)

    def set_clock(self, name, ahead_s):
        """Step a machine's wall clock to so many seconds ahead of the true time."""
        self.scheduler.clocks[name].ahead_s = ahead_s

    def raft_process(self, name):
        """None while the node has none."""
        return next((child for child in self.scheduler.processes_on(name) if child is not self.processes[name]), None)

    def partition(self, side, other_side):
        """Cut the network between two groups of nodes; the test still reaches all."""
        self.scheduler.network.cuts |= set(map(frozenset, product(side, other_side)))

    def change_address(self, name):
        """As a laptop in another network: its connections stay silent for ever, and new ones work."""
        network = self.scheduler.network
        lost_link = frozenset({"old address"})
        network.cuts.add(lost_link)
        for ports, link in network.links.items():
            if name in link and len(link) > 1:
                network.links[ports] = lost_link

    def heal(self, name):
        """Reconnect a node with all others."""
        network = self.scheduler.network
        network.cuts = {link for link in network.cuts if name not in link}

    # ---- observing ----

    def wait(self, holds, limit_s=None):
        """The first true result of `holds`, within so many virtual seconds. Fails at once if a node fails."""
        began = time.monotonic()
        while not (result := holds()):
            self.raise_node_failures()
            waited_s = time.monotonic() - began
            assert waited_s < (limit_s or self.wait_s), self._describe()
            time.sleep(max(1.0, waited_s / 20))
        return result

    def until(self, what, limit_s=None):
        """Wait until the statuses of all nodes that are not frozen are as they should be."""

        def read_statuses():
            statuses = [self.request(name) for name, process in self.processes.items() if not process.is_frozen]
            return all(statuses) and what(statuses) and statuses

        return self.wait(read_statuses, limit_s)

    def is_serving(self, name):
        """Whether a node has finished starting. Unlike a request, this takes no time."""
        return name in self.processes and self._serving.get(name) is self.processes[name]

    def raise_node_failures(self):
        for process in self.processes.values():
            if process.main.done():
                process.main.result()

    def read_log(self):
        return (self.folder / "cluster.log").read_text()

    def conditions(self, name):
        return self.nodes[name].local.conditions.active

    def command(self, *words, typed=""):
        with mock.patch.object(sys, "stdin", io.StringIO(typed)):
            return run_cli(*words, command=node_cli.main)

    def call(self, name, coroutine):
        """Run a coroutine inside a node."""
        future = asyncio.run_coroutine_threadsafe(coroutine, self.processes[name])
        assert self.scheduler.run(self.wait_s, future.done)
        return future.result()

    def report(self, job, **report):
        """Let a fake job send a report."""
        self.call(job.node.name, job.queue.put(report))

    def serve(self, handler):
        """Run an aiohttp handler outside the cluster, such as a webhook; returns its URL."""
        port = self.choose_port()

        async def run():
            runner = web.ServerRunner(web.Server(handler, access_log=None))
            await runner.setup()
            try:
                await web.TCPSite(runner, "127.0.0.1", port).start()
                await asyncio.Future()
            finally:
                await runner.cleanup()

        self.scheduler.network.listeners[port] = OUTSIDE
        self.scheduler.spawn(OUTSIDE, run())
        return f"http://127.0.0.1:{port}"

    def choose_port(self):
        taken = {*self.ports.values(), *self.scheduler.network.listeners}
        return next(port for port in iter(free_port, None) if port not in taken)

    def _describe(self):
        lines = ["timed out"]
        for name in self.processes:
            status = self.request(name)
            lines.append(f"{name}: {self.summarize_status(status)}")
            lines += [f"  {row['type']}: {row['message']}" for row in status.get("conditions", ())]
        return "\n".join(lines)

    def _record_node(self, *arguments):
        node = self._build_node(*arguments)
        self.nodes[self.current] = node
        for listener in self.on_node:
            listener(node)
        return node

    def _record_start(self, *arguments):
        self._serving[self.current] = self.scheduler.current
        return self._wait_for_stop(*arguments)

    def _create_launcher(self, *_, **__):
        return FakeLauncher(self.jobs, lambda: self.nodes[self.current].local)


class ClusterLog(logging.FileHandler):
    """The lines of all nodes in one file, with the virtual time."""

    def __init__(self, path, scheduler):
        super().__init__(path)
        self._scheduler = scheduler

    def filter(self, _record):
        return self._scheduler.current is None or not self._scheduler.current.is_killed

    def emit(self, record):
        super().emit(record)
        if record.exc_info and not is_expected(record.exc_info[1]):
            self._scheduler.errors.append(self.format(record))

    def format(self, record):
        machine = self._scheduler.current.machine if self._scheduler.current else "test"
        return f"{self._scheduler.now:.2f} {machine} {super().format(record)}"


def is_expected(error):
    """Whether faults may cause an error, or only a bug."""
    if isinstance(error, BaseExceptionGroup):
        return all(map(is_expected, error.exceptions))
    return isinstance(error, RingriftError | OSError)


@contextmanager
def virtual_cluster(folder, names="abcde", seed=0):
    """A cluster without running nodes; they log to `cluster.log` in the folder."""
    with pytest.MonkeyPatch.context() as patch:
        cluster = VirtualCluster(folder, names, patch, seed)
        log = ClusterLog(folder / "cluster.log", cluster.scheduler)
        patch.setattr(logging.root, "handlers", [log])
        level = logging.root.level
        logging.root.setLevel(logging.INFO)
        try:
            yield cluster
            assert not cluster.scheduler.errors, f"unexpected exception: {cluster.scheduler.errors[0]}"
        finally:
            cluster.end()
            logging.root.setLevel(level)
            log.close()


def has_three_voters(statuses):
    return is_converged(statuses) and len(statuses[0]["voters"]) == 3
