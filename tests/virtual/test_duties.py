"""Every duty is reported within its deadline when its work fails or hangs, and cleared when the work succeeds again.

A whole node reports, with its shipped intervals. Work that needs peers runs on loopback nodes, whose duty the node
monitors. Of a deadline, only the last ELAPSED_S pass on the clock, because some are hours long.
"""

import asyncio
import importlib
import inspect
import re
import sys
import time
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import aiohttp
import pytest
from prometheus_client.parser import text_string_to_metric_families

from managers.promotion import gauntlet_verifier
from managers.rental.actions import DESTROY_S
from managers.rental.cost_report import BudgetChangeRequest
from managers.rental.provider import ListedMachine, MachineStatus, ProviderError
from managers.runtime.duties import DutySpec
from p2p.backup import external_sync
from p2p.exchange.retention import shard_merger
from p2p.exchange.shard_reader import ShardReaderProcess
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.serve.champion_cache import ChampionCache
from p2p.serve.champion_sources import ChampionUpdateError, NodeChampionSource
from p2p.serve.champion_updater import ChampionUpdater
from ringrift_core.config.settings_sections import FileExchangeSettings
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.selfplay.shard_manifest import PARTS_MAX
from tests.e2e.guests.test_audited_guests import OWNER, A, B, begin, count, play
from tests.e2e.programs.exchange_cluster import ExchangeCluster
from tests.support.builders.training_shards import games, shard
from tests.support.nodes.file_holder import GAME
from tests.support.nodes.process_cluster import COMPUTES, is_converged
from tests.support.system import waiting
from tests.support.virtual.cluster import LEARNS
from tests.support.virtual.rental import API_KEY, open_market
from tests.support.virtual.scheduler import WouldBlock
from tests.unit.p2p.serve.test_champion_updater import FakeWorkers

ROOT = Path(__file__).parents[2]
STEP_S = 5.0
ELAPSED_S = 60.0
WAIT_S = 2400.0  # after a failure, a service or a notification may rest for a long time
FAILING_COMMAND = ("sh", "-c", "echo error: planted >&2; exit 1")


async def until(holds):
    return await waiting.until(holds, limit_s=WAIT_S, poll_s=STEP_S)


class Harness:
    """Plants faults, and reads what the node reports. Those of jobs are named after their kind."""

    def __init__(self, cluster, fault, webhook):
        self.folder = cluster.folder
        self.patch = cluster.patch.setattr
        self.faults = cluster.jobs.faults
        self.faults_hit = cluster.jobs.faults_hit
        self.fault = fault
        self.webhook = webhook

    def plant(self, name):
        self.faults[name] = self.fault

    def break_child(self, name, command):
        spawn = asyncio.create_subprocess_exec

        async def spawn_faulty(*words, **options):
            if words[: len(command)] == command and name in self.faults:
                self.faults_hit.add(name)
                if self.fault == "error":
                    return await spawn(*FAILING_COMMAND, **options)
                await until(lambda: name not in self.faults)
            return await spawn(*words, **options)

        self.plant(name)
        self.patch(asyncio, "create_subprocess_exec", spawn_faulty)

    def break_method(self, name, owner, method, error=StorageError):
        work = getattr(owner, method)

        def is_hanging():
            if name not in self.faults:
                return False
            self.faults_hit.add(name)
            if self.fault == "error":
                raise error("planted")
            return True

        def blocking(*args, **options):
            if is_hanging():
                raise WouldBlock
            return work(*args, **options)

        async def awaitable(*args, **options):
            await until(lambda: not is_hanging())
            return await work(*args, **options)

        self.plant(name)
        self.patch(owner, method, awaitable if inspect.iscoroutinefunction(work) else blocking)

    @asynccontextmanager
    async def peers(self, name, *nodes):
        """Loopback nodes; the duty `name` of the first takes the place of the real node's."""
        world = ExchangeCluster(self.folder / name, FileExchangeSettings())
        for node in nodes:
            world.join(node)
        async with world.running(*nodes):
            self.local.duties._duties[name, ""] = world[nodes[0]].exchange.node.duties._duties[name, ""]
            yield world

    async def check(self, name, *, fault=None, work=None):
        """The broken duty is reported everywhere, and cleared after the repair. `work` is repeated meanwhile."""
        (duty,) = (duty for duty in self.local.duties._duties.values() if duty.spec.name == name)
        fault = fault or name
        async with asyncio.TaskGroup() as tasks:
            loop = tasks.create_task(repeat(work) if work else asyncio.sleep(0))
            await until(lambda: fault in self.faults_hit)
            await until(lambda: duty.status.waiting_s > 3 * STEP_S or duty.is_unhealthy)
            succeeded_at = duty.status.last_success_at
            duty.advance_time(max(0.0, duty.status.deadline_s - duty.status.waiting_s - ELAPSED_S))
            await asyncio.sleep(ELAPSED_S + STEP_S)
            assert name in {condition.subject for condition in self.local.conditions.refresh()}, duty.status
            await self.expect(duty, health=True, advice=True, metric=True, events=["CONDITION_RAISED"], messages=1)
            del self.faults[fault]
            await until(lambda: duty.status.last_success_at != succeeded_at)
            events = ["CONDITION_RAISED", "CONDITION_CLEARED"]
            await self.expect(duty, health=False, advice=False, metric=False, events=events, messages=2)
            assert "Resolved" in self.webhook.texts_with(duty.status.title)[-1]
            loop.cancel()

    async def expect(self, duty, **expected):
        deadline = time.monotonic() + WAIT_S
        while (reported := await self.read_reports(duty)) != expected:
            assert time.monotonic() < deadline, f"{reported}; {duty.status}; {self.webhook.payloads[-3:]}"
            await asyncio.sleep(6 * STEP_S)

    async def read_reports(self, duty):
        title, labels = duty.status.title, {"type": duty.spec.condition_type, "severity": duty.spec.severity}
        health, advice, events = [
            await (await self.http.get(path)).json()
            for path in ("/health", "/advice", "/events?types=CONDITION_RAISED,CONDITION_CLEARED")
        ]
        families = text_string_to_metric_families(await (await self.http.get("/metrics")).text())
        return {
            "health": any(title in row["message"] and row["remedy"] for row in health.get("conditions", ())),
            "advice": any(title in row["text"] for row in advice["advice"]),
            "metric": any(sample.value for family in families for sample in family.samples if sample.labels == labels),
            "events": [event["type"] for event in events["events"] if title in str(event["payload"])],
            "messages": len(self.webhook.texts_with(title)),
        }


async def repeat(work):
    while True:
        with suppress(RingriftError):  # as a supervisor would restart it
            await work()
        await asyncio.sleep(STEP_S)


# ---- the learning loop, in its order; its jobs are broken from the start ----


async def selfplay(harness):
    await harness.check("selfplay")
    await until(lambda: harness.local.state.jobs.active_for_game(GAME, "training"))
    harness.faults["selfplay"] = "hang"  # further games would only slow the test down


async def counting(harness):
    harness.break_method("counting", harness.node.exchange.table, "index_and_count")
    await harness.check("counting")


async def training(harness):
    await harness.check("training")


async def evaluation(harness):
    harness.break_method("promotion", gauntlet_verifier, "read_gauntlet")
    harness.break_method("distribution", harness.local.installer.registry, "install")
    await harness.check("evaluation", fault="gauntlet")


async def promotion(harness):
    await harness.check("promotion")


async def distribution(harness):
    await harness.check("distribution")


# ---- other work ----


async def backup(harness):
    await harness.check("backup")


async def following(harness):
    source = NodeChampionSource(harness.http._base_url, None)
    follower = ChampionUpdater([source], ChampionCache(harness.folder / "serve", FakeWorkers()), harness.local.duties)
    harness.break_method("following", source, "list_champions", ChampionUpdateError)
    await harness.check("following", work=follower.refresh)


async def replication(harness):
    async with harness.peers("replication", "n1", "n2") as world:
        await world.look()
        world["n1"].make(1)
        await world.look("n1")
        world.elapsed_s += 1
        harness.break_method("replication", world["n2"].exchange.fetcher, "fetch", FetchError)
        peer = asyncio.create_task(repeat(lambda: world.look("n2")))
        await harness.check("replication", work=lambda: world.look("n1"))  # its own passes raise no error
        peer.cancel()
        assert world["n2"].shards()


async def guest_replication(harness):
    async def replicate():
        world.elapsed_s += 10
        await world[A].exchange.replicator.replicate()

    async with harness.peers("guest_replication", A, B, OWNER) as world:
        begin(world)
        await asyncio.to_thread(play, world, A)
        await count(world)
        harness.patch("p2p.exchange.audits.guest_replicator.ATTEMPTS_MAX", sys.maxsize)  # no newer shard follows
        harness.break_method("guest_replication", world[B].exchange.fetcher, "fetch", FetchError)
        await harness.check("guest_replication", work=replicate)


async def verification(harness):
    async def audit():
        async with asyncio.TaskGroup() as tasks:
            world[OWNER].exchange.audits.start_due_audits(tasks)
        world.elapsed_s += 4 * STEP_S

    async with harness.peers("verification", OWNER, A) as world:
        begin(world)
        await asyncio.to_thread(play, world, A)
        await count(world)
        harness.break_method("verification", ShardReaderProcess, "query")
        await harness.check("verification", work=audit)


async def merging(harness):
    async with harness.peers("merging", "n1") as world:
        for number, game in enumerate(await asyncio.to_thread(games, count=PARTS_MAX + 1)):
            shard(world["n1"].folder.shards(GAME), [game], hour=number - 100)
        harness.break_child("merging", shard_merger.COMMAND)
        await harness.check("merging", work=world["n1"].exchange.merger.run_pass)


async def game_retention(harness):
    harness.break_method(
        "game_retention", sys.modules["p2p.exchange.retention.shard_retention"], "disk_shortage_bytes", OSError
    )
    await harness.check("game_retention")


async def net_retention(harness):
    harness.break_method(
        "net_retention", sys.modules["p2p.exchange.retention.net_retention"].NetRetention, "_list_deletable_nets"
    )
    await harness.check("net_retention")


class Provider:
    """Lists one machine until it is destroyed."""

    responded_at = None

    def __init__(self, name):
        self.listed = [
            ListedMachine(
                provider="vast",
                machine_id="1",
                name=name,
                status=MachineStatus.RUNNING,
                dollars_per_hour=1,
                started_at=None,
            )
        ]

    async def list_machines(self):
        return self.listed

    async def read_bill(self, _since, _until):
        return []

    async def destroy(self, _machine_id):
        self.listed = []


async def rental(harness):
    renting = harness.node.renting
    provider = renting._providers["vast"] = Provider(renting.ledger.machine_name("guest.1000000a"))
    harness.break_method("rental", provider, "destroy", ProviderError)
    await renting.set_budget(BudgetChangeRequest(end_all=True))
    await asyncio.sleep(2 * DESTROY_S)  # until then a listed machine is no failure
    await harness.check("rental")


LEARNING_ROWS = (selfplay, counting, training, evaluation, promotion, distribution, following)
OTHER_ROWS = (backup, replication, guest_replication, verification, merging, game_retention, net_retention, rental)
ROW_NAMES = {row.__name__ for row in (*LEARNING_ROWS, *OTHER_ROWS)}


def test_every_duty_has_a_row():
    paths = (path for package in ("managers", "p2p") for path in (ROOT / package).rglob("*.py"))
    sources = (path for path in paths if re.search(r"DutySpec|duties\.register", path.read_text()))
    modules = (importlib.import_module(".".join(path.relative_to(ROOT).with_suffix("").parts)) for path in sources)
    specs = (value for module in modules for value in vars(module).values() if isinstance(value, DutySpec))
    assert {spec.name for spec in specs} == ROW_NAMES


@pytest.mark.parametrize("fault", ["error", "hang"])
def test_each_broken_duty_is_reported_and_cleared(cluster, webhook, fault):
    async def run_rows(rows):
        for row in rows:
            await row(harness)

    async def run():
        url = f"http://127.0.0.1:{cluster.ports['a']}"
        client = aiohttp.ClientSession(url, raise_for_status=True)  # `/health` stays 200
        async with client as harness.http, asyncio.TaskGroup() as tasks:
            for rows in (LEARNING_ROWS, OTHER_ROWS):
                tasks.create_task(run_rows(rows))

    harness = Harness(cluster, fault, webhook)
    for kind in ("selfplay", "training", "gauntlet"):
        harness.plant(kind)
    harness.break_child("backup", external_sync.COMMAND)
    open_market(cluster)
    drive = cluster.folder / "drive"
    drive.mkdir()
    cluster.settings += (*LEARNS, "jobs.attempts_max=1", "training.trigger_threshold_games=1000000")
    cluster.start(
        "a", (), f"exchange.backup_folder={drive}", "safety.max_consecutive_failures=100", environment=API_KEY
    )
    cluster.until(is_converged)
    harness.node = cluster.nodes["a"]
    harness.local = harness.node.local
    cluster.scheduler.timer_slack_s = STEP_S
    cluster.wait_s = len(ROW_NAMES) * WAIT_S
    cluster.call("a", run())
    assert {duty.name for duty in harness.local.duties.statuses} == ROW_NAMES


def test_the_leader_takes_back_a_hung_job_that_its_node_fails_to_stop(cluster):
    cluster.jobs.faults["selfplay"] = "hang"
    cluster.start("a", (), COMPUTES, "node.cores=1")
    (hung,) = cluster.wait(lambda: cluster.jobs.running)
    cluster.scheduler.timer_slack_s = 5.0
    time.sleep(19 * 60)
    assert cluster.jobs.running == [hung]
    cluster.wait(lambda: cluster.jobs.running not in ([], [hung]), 2 * 60)
    assert "showed no activity on a" in cluster.read_log()
