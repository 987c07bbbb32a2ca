"""Nodes on loopback find helpers and carry weights; the test stands in for their training processes."""

import asyncio
import json
from contextlib import AsyncExitStack
from dataclasses import replace
from types import SimpleNamespace

import pytest

from managers.jobs import own_training
from managers.state.commands import Cancel, TakeRole
from managers.state.ports import EndCause, LaunchError
from p2p.api.run_helper_api import run_helper_handlers
from p2p.exchange import helper_team
from p2p.exchange.exchange import Exchange
from p2p.exchange.round_transfer import HelpRequest, WeightsRef
from ringrift_core.training.round_files import CHANGE, CLOSED, START, ClosedRound, RoundHead
from tests.commanded import training
from tests.exchange_files import fresh, intake_of
from tests.mesh_nodes import Mesh
from tests.unit.managers.jobs.test_job_manager import Node

OTHERS = ("n2", "n3", "n4")
WEIGHTS = RoundHead(step=1, steps=1, seconds=0, learning_rate=1).model_dump_json() + "\nweights"


async def until(what):
    async with asyncio.timeout(30):
        while not what():  # noqa: ASYNC110
            await asyncio.sleep(0.005)


class Machine(Node):
    """What the exchange reads of a LocalNode, with processes that the test plays."""

    def __init__(self, root, mesh, name):
        super().__init__(root / name, mesh.cluster, training={"machines": 3 if name == "n2" else "auto"})
        self.name, self.jobs, self.silent, self.machines = name, self.manager, {}, {}
        self.live_settings = self.jobs.host.live_settings
        self.settings, self.folder, self.clock = self.jobs.host.settings, self.jobs.host.folder, lambda: 0.0
        self.jobs.host = replace(self.jobs.host, node=name)
        self.membership = SimpleNamespace(files_of=lambda _: "", reliance=SimpleNamespace(doubted={}))
        self.unfit = {}
        self.installer = SimpleNamespace(installed={})

    @property
    def state(self):
        return self.consensus.state

    async def answer(self):
        folder = self.child.order.folder
        await until((folder / START).exists)
        assert (folder / START).read_text() == WEIGHTS
        (folder / START).unlink()
        (folder / CHANGE).write_text(f"by {self.name}")
        self.child.say({"event": "ready"})


class Team:
    """`n1` has the run, and `n2` is the leader, whose settings count."""

    def __init__(self, root):
        self.mesh = mesh = Mesh()
        for name in ("n1", *OTHERS):
            mesh.join(name)
        self.nodes = {name: Machine(root, mesh, name) for name in ("n1", *OTHERS)}
        mesh.cluster.do(TakeRole(role="LEADER", node="n2", session=1, lease_s=999))
        mesh.cluster.running(name := mesh.cluster.queued(training()), "n1")
        self.job = self.nodes["n1"].jobs.own_trainings[name] = mesh.cluster.job(name)
        self.folder = self.nodes["n1"].folder.rounds(name) / "nano"
        self.folder.mkdir(parents=True)

    def say(self, event, **values):
        self.nodes["n1"].exchange.shared_runs.on_report(self.job, {"event": event, **values})

    def started(self):
        return [it for it in self.nodes.values() if it.launcher.children]

    async def begin(self):
        """Return the two helpers, once the first round has begun."""
        self.say("pace", size="nano", alone_s=500.0)
        await until(lambda: len(self.started()) == 2)
        for node in self.started():
            node.child.say({"event": "ready"})
        await until(lambda: len(self.nodes["n1"].exchange.shared_runs._teams[self.job.id]._helpers) == 2)
        assert await self.changes() == {}
        (self.folder / START).write_text(WEIGHTS)
        self.say("round")
        return self.started()

    async def changes(self):
        await until((self.folder / CLOSED).exists)
        closed = ClosedRound.model_validate_json((self.folder / CLOSED).read_text())
        (self.folder / CLOSED).unlink()
        return {node: path.read_text() for node, path in closed.changes.items()}

    async def run(self, test, old=""):
        async with AsyncExitStack() as stack:
            for name, node in self.nodes.items():
                calls = await stack.enter_async_context(self.mesh.calls(name))
                node.exchange = made = Exchange(node, calls, intake_of(node.folder), fresh())
                helping = {} if name == old else run_helper_handlers(made.helper, made.shared_runs)
                await stack.enter_async_context(self.mesh.serving(name, {**made.handlers, **helping}))
            group = await stack.enter_async_context(asyncio.TaskGroup())
            for node in self.nodes.values():
                for part in (node.exchange.helper, node.exchange.shared_runs):
                    stack.callback(group.create_task(part.service.run(lambda: None)).cancel)
            await asyncio.sleep(0)
            await test()


@pytest.fixture
def team(tmp_path, monkeypatch):
    monkeypatch.setattr(own_training, "CHECK_S", 0.01)
    return Team(tmp_path)


@pytest.mark.parametrize("name", OTHERS[1:])  # at least one of them would be chosen
@pytest.mark.parametrize("why", ["old", "doubted", "unfit", "paused", "training"])
def test_nodes_that_cannot_help_are_passed_over(team, name, why):
    if why == "doubted":
        team.nodes["n2"].membership.reliance.doubted[name] = "its match was false"
    elif why == "unfit":
        team.nodes["n2"].unfit[name] = "it does not start its jobs"
    elif why == "paused":
        team.nodes[name].machine.unfit = "paused"
    elif why == "training":
        team.nodes[name].jobs.own_trainings["other"] = team.job

    async def test():
        helpers = await team.begin()
        await asyncio.gather(*(it.answer() for it in helpers))
        assert await team.changes() == {it: f"by {it}" for it in OTHERS if it != name}
        assert len({team.job.task.seed, *(json.loads(it.child.order.spec)["seed"] for it in helpers)}) == 3
        team.mesh.cluster.do(Cancel(job=team.job.id, reason="enough"))
        await until(lambda: all(it.child.stops and not it.child.order.folder.exists() for it in helpers))

    asyncio.run(team.run(test, old=name if why == "old" else ""))


@pytest.mark.parametrize("fault", ["hangs", "crashes"])
def test_a_round_ends_without_a_helper_that_fails_and_another_is_asked(team, monkeypatch, fault):
    monkeypatch.setattr(helper_team, "LATE_S", 0.1)

    async def test():
        good, bad = await team.begin()
        if fault == "crashes":
            bad.child.end(EndCause.FAILED, "the GPU failed")
        await good.answer()
        assert await team.changes() == {good.name: f"by {good.name}"}
        await until(lambda: len(team.started()) == 3)

    asyncio.run(team.run(test))


def test_a_helper_whose_change_is_rejected_is_replaced(team):
    async def test():
        team.say("rejected", helper=(await team.begin())[0].name, reason="NaN")
        await until(lambda: len(team.started()) == 3)

    asyncio.run(team.run(test))


def test_only_the_node_that_has_the_job_gets_help(team):
    async def test():
        first, other = await team.begin()
        helper, job = first.exchange.helper, team.job
        for node, fence in ((other.name, job.fence), ("n1", job.fence - 1)):
            with pytest.raises(LaunchError, match="not a training job assigned to"):
                await helper.join(node, job.id, HelpRequest(fence=fence, size="nano", machines=2))
        with pytest.raises(LaunchError, match="not waiting for a round"):
            await helper.round(other.name, job.id, WeightsRef(sha256="a" * 64))

    asyncio.run(team.run(test))
