"""Nodes on loopback run helper jobs and carry weights; the test stands in for their training processes."""

import asyncio
import json
from contextlib import AsyncExitStack
from functools import cache
from types import SimpleNamespace

import pytest

from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_groups import decide_helper_jobs
from managers.runtime.condition import ConditionRegistry
from managers.runtime.duties import DutyRegistry
from managers.state.commands import Cancel, HaltAll, TakeRole
from managers.state.ports import ExitCause, LaunchError
from managers.state.proposer import Proposer
from p2p.api.peer.distributed_training import ddp_rendezvous_handlers, diloco_helper_handlers
from p2p.file_services.file_exchange import PeerFileExchange
from p2p.training import helper_team
from p2p.training.protocol import WeightsRef
from ringrift_core.training.diloco_files import CLOSED_FILE, DELTA_FILE, START_FILE, RoundDeliveries, RoundHeader
from tests.support.builders.cluster_state import training
from tests.support.nodes.file_holder import advancing_clock, fake_net_admitter
from tests.support.nodes.in_process_mesh import InProcessMesh
from tests.support.system.waiting import DEADLINE_S
from tests.unit.managers.jobs.test_job_manager import JobManagerHarness

OTHERS = ("n2", "n3", "n4")
WEIGHTS = RoundHeader(step=1, steps=1, seconds=0, learning_rate=1).model_dump_json() + "\nweights"


async def until(what):
    async with asyncio.timeout(DEADLINE_S):
        while not what():  # noqa: ASYNC110
            await asyncio.sleep(0.005)


class Machine(JobManagerHarness):
    """What the exchange reads of a LocalNode, with processes that the test plays."""

    def __init__(self, root, mesh, name, machines=3, **training):
        super().__init__(root / name, mesh.cluster, name=name, training={"machines": machines, **training})
        self.name, self.jobs, self.silent_nodes, self.machines = name, self.manager, {}, {}
        self.session = 1
        self.live_settings = self.jobs.host.live_settings
        self.settings, self.folder, self.clock = self.jobs.host.settings, self.jobs.host.folder, lambda: 0.0
        self.proposer = cache(lambda client: Proposer(self.consensus, f"{name}/1/{client}", self.clock))
        self.membership = SimpleNamespace(peer_files_digest=lambda _: "")
        self.duties, self.is_write_blocked = DutyRegistry(ConditionRegistry(self.clock), self.clock), lambda: False
        self.installer = SimpleNamespace(installed={})

    @property
    def state(self):
        return self.consensus.state

    async def answer(self):
        folder = self.child.order.folder
        await until((folder / START_FILE).exists)
        assert (folder / START_FILE).read_text() == WEIGHTS
        (folder / START_FILE).unlink()
        (folder / DELTA_FILE).write_text(f"by {self.name}")
        self.child.emit({"event": "ready"})


class Team:
    """`n1` has the run, and `n2` is the leader, whose settings count."""

    def __init__(self, root, **settings):
        self.mesh = mesh = InProcessMesh()
        for name in ("n1", *OTHERS):
            mesh.join(name)
        self.nodes = {name: Machine(root, mesh, name, **settings) for name in ("n1", *OTHERS)}
        mesh.cluster.do(TakeRole(role="LEADER", node="n2", session=1, lease_s=999))
        mesh.cluster.start_job(name := mesh.cluster.enqueue(training()), "n1")
        self.job = self.nodes["n1"].jobs.background_trainings[name] = mesh.cluster.job(name)
        self.folder = self.nodes["n1"].folder.rounds(name) / "nano"
        self.folder.mkdir(parents=True)
        self.unfit, self.doubted = {}, {}

    async def schedule(self, group):
        cluster, settings = self.mesh.cluster, self.nodes["n2"].settings
        dispatcher = Dispatcher(settings, SelfplayScheduler(settings), lambda: self.doubted)
        while True:
            cluster.apply_decision(decide_helper_jobs(settings, cluster.state, cluster.now))
            cluster.apply_decision(dispatcher.decide(cluster.state, cluster.now, self.unfit))
            for name in OTHERS:
                self.nodes[name].jobs.reconcile(cluster.state, group)
            await asyncio.sleep(0.005)

    def failures(self):
        return {
            job.node: job.reason for job in self.mesh.cluster.state.jobs.finished.values() if job.status == "failed"
        }

    def emit(self, event, **values):
        self.nodes["n1"].exchange.shared_runs.on_job_report(self.job, {"event": event, **values})

    def started(self):
        return [it for it in self.nodes.values() if it.launcher.children]

    async def begin(self):
        """Return the two helpers, once the first round has begun."""
        self.emit("pace", size="nano", alone_s=500.0)
        await until(lambda: len(self.started()) == 2)
        for node in self.started():
            node.child.emit({"event": "ready"})
        await until(lambda: len(self.nodes["n1"].exchange.shared_runs._teams[self.job.id]._helpers) == 2)
        assert await self.changes() == {}
        (self.folder / START_FILE).write_text(WEIGHTS)
        self.emit("round")
        return self.started()

    async def changes(self):
        await until((self.folder / CLOSED_FILE).exists)
        closed = RoundDeliveries.model_validate_json((self.folder / CLOSED_FILE).read_text())
        (self.folder / CLOSED_FILE).unlink()
        return {node: path.read_text() for node, path in closed.changes.items()}

    async def run(self, test):
        async with AsyncExitStack() as stack:
            for name, node in self.nodes.items():
                calls = await stack.enter_async_context(self.mesh.calls(name))
                node.exchange = made = PeerFileExchange(node, calls, fake_net_admitter(node.folder), advancing_clock())
                node.jobs._on_report, helping = made.helper.on_job_report, diloco_helper_handlers(made.helper)
                helping |= ddp_rendezvous_handlers(made.shared_runs)
                await stack.enter_async_context(self.mesh.serving(name, {**made.handlers, **helping}))
            group = await stack.enter_async_context(asyncio.TaskGroup())
            for work in (self.nodes["n1"].exchange.shared_runs.service.run(lambda: None), self.schedule(group)):
                stack.callback(group.create_task(work).cancel)
            await asyncio.sleep(0)
            await test()
            self.mesh.cluster.do(HaltAll(by="test", reason="done"))
            await until(lambda: not any(node.jobs.running for node in self.nodes.values()))


@pytest.fixture
def team(tmp_path, monkeypatch):
    monkeypatch.setattr(helper_team, "POLL_S", 0.01)
    return Team(tmp_path)


@pytest.mark.parametrize("name", OTHERS[1:])  # at least one of them would be chosen
@pytest.mark.parametrize("why", ["doubted", "unfit", "opted out"])
def test_nodes_that_cannot_help_are_passed_over(team, name, why, tmp_path):
    if why == "doubted":
        team.doubted[name] = "its match was false"
    elif why == "unfit":
        team.unfit[name] = "paused"
    else:
        team.nodes[name] = Machine(tmp_path, team.mesh, name, machines=1)

    async def test():
        helpers = await team.begin()
        await asyncio.gather(*(it.answer() for it in helpers))
        assert await team.changes() == {it: f"by {it}" for it in OTHERS if it != name}
        assert len({team.job.task.seed, *(json.loads(it.child.order.spec)["seed"] for it in helpers)}) == 3
        team.mesh.cluster.do(Cancel(job=team.job.id, reason="enough"))
        await until(lambda: all(it.child.stops and not it.child.order.folder.exists() for it in helpers))

    asyncio.run(team.run(test))


@pytest.mark.parametrize("fault", ["hangs", "crashes"])
def test_a_round_ends_without_a_helper_that_fails_and_another_is_asked(team, monkeypatch, fault):
    monkeypatch.setattr(helper_team, "LATE_S", 0.1)

    async def test():
        good, bad = await team.begin()
        if fault == "crashes":
            bad.child.end(ExitCause.FAILED, "the GPU failed")
        await good.answer()
        assert await team.changes() == {good.name: f"by {good.name}"}
        await until(lambda: len(team.started()) == 3 and not bad.jobs.running)
        assert team.failures().keys() == {bad.name}

    asyncio.run(team.run(test))


def test_a_helper_whose_change_is_rejected_is_replaced(team):
    async def test():
        team.emit("rejected", helper=(await team.begin())[0].name, reason="NaN")
        await until(lambda: len(team.started()) == 3)
        assert [*team.failures().values()] == [f"dropped from {team.job.id}: NaN"]

    asyncio.run(team.run(test))


def test_only_the_node_that_has_the_job_gets_help(team):
    async def test():
        first, other = await team.begin()
        helper, job = first.exchange.helper, team.job
        with pytest.raises(LaunchError, match="not waiting for a round"):
            await helper.train_round(other.name, job.id, WeightsRef(sha256="a" * 64))

    asyncio.run(team.run(test))


def test_a_helper_that_never_gets_ready_is_replaced(team, monkeypatch):
    monkeypatch.setattr(helper_team, "READY_S", 0.01)

    async def test():
        team.emit("pace", size="nano", alone_s=500.0)
        await until(lambda: team.failures().keys() == {*OTHERS})
        assert "not ready" in team.failures()["n2"]

    asyncio.run(team.run(test))
