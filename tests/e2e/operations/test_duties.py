"""Every duty is reported within its deadline when its work fails or hangs, and cleared when the work succeeds again.

A real node reports, and runs real jobs. Work that needs peers runs on loopback nodes, whose duty the node monitors.
Loops run at short intervals, and the deadline of the broken duty passes in ten virtual steps.
"""

import asyncio
import importlib
import inspect
import re
import shutil
import sys
import time
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import aiohttp
import pytest
from prometheus_client.parser import text_string_to_metric_families

from managers.jobs.local.launcher import JOB_COMMAND
from managers.rental.cost_report import BudgetChangeRequest
from managers.rental.provider import ListedMachine, MachineStatus, ProviderError
from managers.runtime.overdue_duty_monitor import DutySpec
from managers.state.commands import Cancel, ChangeSettings, QueueGauntlet
from p2p.api.tls_and_token_setup import load_listener_security
from p2p.backup import external_drive_scheduler
from p2p.exchange.retention import shard_merger
from p2p.exchange.shard_reader_process import ShardReaderProcess
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.node.display import NullDisplay
from p2p.node.node_http_server import NodeHttpServer
from p2p.node.orchestrator import run_node_without_http
from p2p.serve.champion_cache import ChampionCache
from p2p.serve.champion_sources import ChampionUpdateError, NodeChampionSource
from p2p.serve.champion_updater import ChampionUpdater
from ringrift_core.config.settings_sections import FileExchangeSettings
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.selfplay.reader import handle_request
from ringrift_core.selfplay.shard_manifest import PARTS_MAX
from tests.e2e.guests.test_audited_guests import OWNER, A, B, begin, count, play
from tests.e2e.programs.exchange_cluster import ExchangeCluster
from tests.e2e.programs.loop_process import GAME, short_gate, tiny
from tests.support.builders.training_shards import games, shard
from tests.support.system.ports import free_ports
from tests.support.system.waiting import until
from tests.support.system.webhook_receiver import running_receiver
from tests.unit.p2p.serve.test_champion_updater import FakeWorkers

ROOT = Path(__file__).parents[3]
STEP_S, STEPS, WAIT_S = 0.1, 10, 240.0
SHORT_DELAYS = {
    "managers.pipeline.MONITOR_S": 0, "managers.pipeline.IDLE_S": 0, "managers.deciders.decision.PAUSE_S": 0.2,
    "managers.cluster.learning_loop_watchdog.QUIET_SHARE": 0, "managers.report.status_cache.FRESH_S": 0,
    "managers.report.diagnostics.incident_debouncing.DEBOUNCE_S": 0.01,
    "managers.report.diagnostics.incident_debouncing.QUIET_START_S": 0,
    "managers.report.diagnostics.incident_debouncing.STALE_S": 0,
    "managers.report.diagnostics.notification_planning.THROTTLED_S": 0,
    "p2p.node.monitoring.cluster_notification_dedup.NOTIFY_AFTER_S": 0, "p2p.notify.notifier.GROUP_WAIT_S": 0,
    "p2p.backup.external_drive_scheduler.RETRY_S": 0, "managers.rental.due_machine_actions.DESTROY_S": -10,
}  # fmt: skip


class Harness:
    """Plants faults, and reads what the node reports. A fault lasts while the file with its name exists."""

    def __init__(self, folder, fault, monkeypatch, receiver):
        self.folder, self.fault, self.patch, self.receiver = folder, fault, monkeypatch.setattr, receiver
        self.faults = folder / "faults"
        self.faults.mkdir()

    def plant(self, name):
        (self.faults / name).write_text(self.fault)

    def wrap_command(self, name, command):
        return (sys.executable, "-m", "tests.e2e.programs.faulty_command", f"{self.faults}/{name}", command[-1])

    def break_method(self, name, owner, method, error=StorageError):
        work, file = getattr(owner, method), self.faults / name

        def is_hanging():
            if not file.exists():
                return False
            file.with_suffix(".hit").touch()
            if self.fault == "error":
                raise error("planted")
            return True

        def blocking(*args, **options):
            while is_hanging():
                time.sleep(STEP_S)
            return work(*args, **options)

        async def awaitable(*args, **options):
            await until(lambda: not is_hanging(), limit_s=WAIT_S, poll_s=STEP_S)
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
        file, title = self.faults / (fault or name), duty.status.title
        async with asyncio.TaskGroup() as tasks:
            loop = tasks.create_task(repeat(work) if work else asyncio.sleep(0))
            await until(file.with_suffix(".hit").exists, limit_s=WAIT_S)
            await until(lambda: duty.status.waiting_s or duty.is_unhealthy, limit_s=WAIT_S)
            succeeded_at = duty.status.last_success_at
            for _ in range(STEPS):
                await asyncio.sleep(STEP_S)
                duty.advance_time(duty.status.deadline_s / STEPS)
            assert name in {condition.subject for condition in self.local.conditions.refresh()}, duty.status
            await self.expect(duty, health=True, advice=True, metric=True, events=["CONDITION_RAISED"], messages=1)
            file.unlink()
            await until(lambda: duty.status.last_success_at != succeeded_at, limit_s=WAIT_S)
            events = ["CONDITION_RAISED", "CONDITION_CLEARED"]
            await self.expect(duty, health=False, advice=False, metric=False, events=events, messages=2)
            assert "Resolved" in [text for text in self.receiver.texts if title in text][-1]
            loop.cancel()

    async def expect(self, duty, **expected):
        deadline = time.monotonic() + WAIT_S / 4
        while (reported := await self.read_reports(duty)) != expected:
            assert time.monotonic() < deadline, f"{reported}; {duty.status}; {self.receiver.texts[-3:]}"
            await asyncio.sleep(STEP_S)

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
            "messages": sum(title in text for text in self.receiver.texts),
        }


async def repeat(work):
    while True:
        with suppress(RingriftError):  # as a supervisor would restart it
            await work()
        await asyncio.sleep(STEP_S)


# ---- the learning loop, in its order; its jobs are broken from the start ----


async def selfplay(harness):
    await harness.check("selfplay")
    await until(lambda: harness.local.state.jobs.active_for_game(GAME, "training"), limit_s=WAIT_S)
    (harness.faults / "selfplay").write_text("hang")  # further games would only slow the test down


async def counting(harness):
    harness.break_method("counting", harness.node.exchange.table, "index_and_count")
    await harness.check("counting")


async def training(harness):
    await harness.check("training")


async def evaluation(harness):
    await harness.check("evaluation", fault="gauntlet")


async def promotion(harness):
    local = harness.local
    harness.break_method("promotion", harness.node.pipeline.promotions, "_promote_untested")
    harness.break_method("distribution", local.installer.registry, "install")
    values, (net,) = {"promotion.skip_gauntlet": True}, local.state.learner(GAME).nets  # a tiny net would not pass
    await local.write(ChangeSettings(expected=local.state.settings.revision, values=values, by="test", source="set"))
    gauntlet = await local.write(QueueGauntlet(game=GAME, candidate=net, seed=1, form=short_gate(local.settings)))
    await local.write(Cancel(job=gauntlet.job, reason="its verdict is withdrawn"))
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
    async def read_here(_reader, query):  # a child process would take seconds to start
        return await asyncio.to_thread(handle_request, query)

    async def audit():
        async with asyncio.TaskGroup() as tasks:
            world[OWNER].exchange.audits.start_due_audits(tasks)
        world.elapsed_s += 1

    async with harness.peers("verification", OWNER, A) as world:
        begin(world)
        await asyncio.to_thread(play, world, A)
        await count(world)
        harness.patch("managers.deciders.audit.guest_audit_schedule.INTERVAL_S", 1)
        harness.patch(ShardReaderProcess, "query", read_here)
        harness.break_method("verification", ShardReaderProcess, "query")
        await harness.check("verification", work=audit)


async def merging(harness):
    async with harness.peers("merging", "n1") as world:
        for number, game in enumerate(await asyncio.to_thread(games, count=PARTS_MAX + 1)):
            shard(world["n1"].folder.shards(GAME), [game], hour=number - 100)
        harness.plant("merging")
        harness.patch(shard_merger, "COMMAND", harness.wrap_command("merging", shard_merger.COMMAND))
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

    async def destroy(self, _machine_id):
        self.listed = []


async def rental(harness):
    renting = harness.node.renting
    provider = renting._providers["vast"] = Provider(renting.ledger.machine_name("guest.1000000a"))
    renting._keys["vast"] = None  # only a node with a key has this duty; the fake provider needs none
    harness.break_method("rental", provider, "destroy", ProviderError)
    await renting.set_budget(BudgetChangeRequest(end_all=True))
    await harness.check("rental", work=renting._manage_machines)


LEARNING_ROWS = (selfplay, counting, training, evaluation, promotion, distribution, following)
OTHER_ROWS = (backup, replication, guest_replication, verification, merging, game_retention, net_retention, rental)
ROW_NAMES = {row.__name__ for row in (*LEARNING_ROWS, *OTHER_ROWS)}


def test_every_duty_has_a_row():
    paths = (path for package in ("managers", "p2p") for path in (ROOT / package).rglob("*.py"))
    sources = (path for path in paths if re.search(r"DutySpec|duties\.register", path.read_text()))
    modules = (importlib.import_module(".".join(path.relative_to(ROOT).with_suffix("").parts)) for path in sources)
    specs = (value for module in modules for value in vars(module).values() if isinstance(value, DutySpec))
    assert {spec.name for spec in specs} == ROW_NAMES


@pytest.mark.timeout(900)
@pytest.mark.parametrize("fault", ["error", "hang"])
def test_each_broken_duty_is_reported_and_cleared(tmp_path, monkeypatch, fault):
    async def run_rows(rows):
        for row in rows:
            await row(harness)

    async def run():
        async with run_node_without_http(settings) as node:
            server = NodeHttpServer(node, load_listener_security(settings.node, {}), NullDisplay(), {})
            client = aiohttp.ClientSession(f"http://127.0.0.1:{port}", raise_for_status=True)  # `/health` stays 200
            async with server.serving(settings.node), client as harness.http:
                harness.node, harness.local = node, node.local
                try:
                    async with asyncio.TaskGroup() as tasks:
                        for rows in (LEARNING_ROWS, OTHER_ROWS):
                            tasks.create_task(run_rows(rows))
                finally:
                    shutil.rmtree(harness.faults, ignore_errors=True)
                assert {duty.name for duty in node.local.duties.statuses} == ROW_NAMES

    for target, value in SHORT_DELAYS.items():
        monkeypatch.setattr(target, value)
    monkeypatch.setattr(
        sys.modules["managers.runtime.every"], "next_tick_time", lambda _origin, _s, now: now + 2 * STEP_S
    )
    monkeypatch.setattr(
        "managers.runtime.service.RestartBudget.recent_restarts", lambda *_: []
    )  # no cooldown of ten minutes
    for module in ("training_coordinator", "feedback_loop_controller"):
        monkeypatch.setattr(f"managers.deciders.learning.{module}.gauntlet_options", short_gate)
    with running_receiver() as receiver:
        harness, (port,) = Harness(tmp_path, fault, monkeypatch, receiver), free_ports(1)
        for name in ("selfplay", "training", "gauntlet", "backup"):
            harness.plant(name)
        (harness.faults / "rating").write_text("hang")  # no duty, and it would only slow the test down
        monkeypatch.setattr("p2p.node.orchestrator.job_command", lambda _: harness.wrap_command("", JOB_COMMAND))
        monkeypatch.setattr(
            external_drive_scheduler, "COMMAND", harness.wrap_command("backup", external_drive_scheduler.COMMAND)
        )
        (tmp_path / "drive").mkdir()
        overrides = {
            "node.port": port, "node.metrics_port": 0, "node.health_port": 0, "notify.url": receiver.url,
            "exchange.backup_folder": str(tmp_path / "drive"), "jobs.attempts_max": 1, "rental.proof_seconds": 1,
            "selfplay.bootstrap_games": 8, "training.trigger_threshold_games": 10**6, "training.bootstrap_steps": 2,
            "safety.max_consecutive_failures": 100, "evaluation.games_max": 2,
        }  # fmt: skip
        settings = tiny(tmp_path / "node", overrides)
        asyncio.run(run())
