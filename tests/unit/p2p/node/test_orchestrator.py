"""How a node is wired, and what comes out of it when something in it, or in its block, goes wrong."""

import asyncio
import socket
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest

from managers.machine.gpu_probe import Gpu, GpuSnapshot
from managers.machine.node_folder import NodeFolder
from managers.machine.state_manager import StateManager
from managers.pipeline import REQUESTED_PROMOTIONS, Pipeline
from managers.runtime.condition import ConditionRegistry
from managers.runtime.supervisor import ServiceFailedError
from managers.state.commands import CommandEnvelope, HaltAll, ResumeAll, encode
from managers.state.state_machine import StateMachine
from p2p.auth.expiry_warnings import NOTICE_S
from p2p.auth.node_key import NodeKey
from p2p.consensus.nonvoter.polling_replica import NonVoterConsensus, NonVoterTiming
from p2p.membership.join.bootstrap import BootstrapResult, FoundOrJoin, NodeContact
from p2p.node import cluster_link
from p2p.node.data_folder import ConsensusMode, NodeStartupContext
from p2p.node.joining import connect_to_cluster
from p2p.node.orchestrator import run_node_without_http, unwrap_ringrift_error
from ringrift_core.config.loading import parse_override
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RulesError, StorageError
from tests.support.nodes.process_cluster import COMPUTES, is_converged
from tests.support.system.waiting import DEADLINE_S
from tests.support.virtual.cluster import LEARNS, virtual_cluster
from tests.support.virtual.rental import API_KEY, RENTED_MACHINE, open_market
from tests.support.virtual.webhook import Webhook
from tests.virtual.test_services import SCENARIOS

TOKEN = "cluster-token-of-a-test"


def test_a_refusal_in_the_block_comes_out_as_it_is(tmp_path: Path):
    settings = Settings(node=NodeSettings(data_dir=tmp_path, node_id="node", cores=1))

    async def ask() -> None:
        async with run_node_without_http(settings, duty=REQUESTED_PROMOTIONS):
            raise RulesError("unknown version 7 of hex8_2p")

    with pytest.raises(RulesError, match="unknown version 7"):
        asyncio.run(ask())


def test_an_error_of_ours_is_found_in_what_a_group_of_tasks_raises():
    error = ServiceFailedError("JOB_MANAGER failed too often and was stopped")
    assert unwrap_ringrift_error(BaseExceptionGroup("outer", [BaseExceptionGroup("inner", [error])])) is error
    assert unwrap_ringrift_error(BaseExceptionGroup("outer", [StorageError("full")])).__class__ is StorageError


def test_a_fault_beside_it_is_not_hidden():
    assert unwrap_ringrift_error(BaseExceptionGroup("outer", [StorageError("full"), ZeroDivisionError()])) is None


def test_a_follower_that_finds_no_voter_goes_back_to_where_nodes_wait_and_says_why(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    settings = Settings(node=NodeSettings(data_dir=tmp_path, node_id="node", cores=1))
    heard: list[str] = []

    async def arrive(*given: object) -> BootstrapResult:
        heard.append(str(given[-1]))
        if len(heard) == 3:
            raise StorageError("enough")
        return BootstrapResult(FoundOrJoin.FOLLOWER, "c" * 32, (NodeContact(node="v", address="127.0.0.1:9"),))

    async def begin() -> None:
        async with StateManager(NodeFolder(tmp_path).node_state, time.monotonic) as kept:
            basics = NodeStartupContext(settings, NodeFolder(tmp_path), kept, NodeKey(bytes(32)))
            async with connect_to_cluster(basics, ConsensusMode.FOLLOWER, "", arrive):
                raise AssertionError("there is no voter")

    NodeFolder(tmp_path).node_state.parent.mkdir()
    impatient = partial(NonVoterConsensus, timing=NonVoterTiming(startup_s=0.05))
    monkeypatch.setattr(cluster_link, "NonVoterConsensus", impatient)
    with pytest.raises(StorageError, match="enough"):
        asyncio.run(begin())
    assert heard[0] == ""
    assert all(text.startswith("no voter is sending the cluster's state: v") for text in heard[1:])


@pytest.fixture
def cluster(tmp_path):
    """Its nodes have every optional part."""
    with virtual_cluster(tmp_path) as cluster:
        open_market(cluster)
        webhook = Webhook(cluster, status=404)
        cluster.settings += (f"notify.url={webhook.url}", f"exchange.backup_folder={tmp_path}/missing/drive")
        cluster.scheduler.timer_slack_s = 1.0
        yield cluster


def test_a_node_runs_exactly_the_services_that_have_a_scenario(cluster):
    cluster.start("a")
    cluster.until(is_converged)
    cluster.start("b", "a", environment=API_KEY | RENTED_MACHINE)
    cluster.until(is_converged)
    assert cluster.request("b", path="/admin/daemons")["daemons"].keys() == SCENARIOS.keys()


def test_every_source_of_conditions_reaches_the_status(cluster):
    """One node has a fault for each source, so a new source needs one here."""
    silent_sources = []
    add_source = ConditionRegistry.add_source

    def watch_source(registry, source):
        def poll():
            conditions = list(source())
            if conditions and source in silent_sources:
                silent_sources.remove(source)
            return conditions

        silent_sources.append(source)
        add_source(registry, poll)

    for name in "ab":  # two clusters
        cluster.start(name, environment={"RINGRIFT_CLUSTER_AUTH_TOKEN": TOKEN})
    cluster.until(lambda statuses: all(status["role"] == "leader" for status in statuses))
    cluster.stop("a")
    cluster.patch.setattr(ConditionRegistry, "add_source", watch_source)
    missing = start_with_faults(cluster)

    def has_reported_all(statuses):
        missing.difference_update(condition["type"] for condition in statuses[-1]["conditions"])
        return not missing and not silent_sources

    cluster.scheduler.timer_slack_s = 4.0
    with suppress(AssertionError):  # the next two lines say more
        cluster.until(has_reported_all, 120)
    assert not missing
    assert not silent_sources


def start_with_faults(cluster):
    """Returns the types of the conditions that they cause."""
    folder = NodeFolder(cluster.folder / "a")
    folder.rental.write_text("damaged")
    folder.started_settings.unlink()
    folder.started_settings.mkdir()
    folder.shards("hex8_3p").parent.mkdir(parents=True, exist_ok=True)
    folder.shards("hex8_3p").touch()
    token = cluster.folder / "token"
    token.touch(0o600)
    token.write_text(TOKEN)
    cluster.machines["a"].gpus = GpuSnapshot((Gpu(0, "RTX 4090", "GPU-1", 24 << 30, 24 << 30),))
    cluster.jobs.faults["training"] = "error"
    with socket.create_server(("127.0.0.1", 0)) as taken:
        settings = (f"node.metrics_port={taken.getsockname()[1]}", f"node.cluster_token_file={token}", COMPUTES)
        cluster.start("a", "b", *settings, environment=API_KEY | {"RINGRIFT_CLUSTER_AUTH_TOKEN": ""})
        cluster.wait(lambda: cluster.request("a"))
    token.write_text("")
    values = dict(map(parse_override, LEARNS[1:])) | {"jobs.attempts_max": 1}
    assert cluster.request("a", "POST", "/admin/config", {"set": values})["changed"]
    assert cluster.request("a", "POST", "/admin/tokens", {"look": True, "for_s": NOTICE_S + 5})["tokens"]
    (run,) = cluster.wait(lambda: [job for job in cluster.jobs.running if job.request.kind == "training"])
    cluster.report(run, event="fallback", fallback="Uncompiled", warning="no compiler")
    time.sleep(10)
    cluster.machines["a"].is_disk_full = True
    return {
        "RentalBlocked", "SettingsNotApplied", "FilesInaccessible", "PortUnavailable", "PeerMisconfigured",
        "ReloadFailed", "TokenExpiring", "GpuFallback", "TrainingStalled", "BackupDriveMissing",
        "NotificationFailing", "LocalStateFailing", "NodeUnschedulable",
    }  # fmt: skip


@pytest.mark.parametrize(("is_snapshot", "expected"), [(False, "LOOP_HALTED"), (True, "EVENTS_MISSED")])
def test_a_change_of_state_while_a_node_is_starting_reaches_its_journal(tmp_path, monkeypatch, is_snapshot, expected):
    start = Pipeline.__aenter__

    async def halt_and_start(pipeline: Pipeline) -> Pipeline:
        engine = pipeline.consensus.engine
        halt = encode(CommandEnvelope(client="b", sequence=1, at=time.time(), body=HaltAll(by="admin", reason="test")))
        if is_snapshot:
            halted_state, _ = StateMachine().apply(engine.state, halt)
            engine._replace_state(halted_state, engine.version)
        else:
            await engine.propose(halt, DEADLINE_S)
        return await start(pipeline)

    async def list_events() -> list[str]:
        settings = Settings(node=NodeSettings(data_dir=tmp_path, node_id="node", cores=1))
        async with run_node_without_http(settings, duty=REQUESTED_PROMOTIONS) as node:
            await node.local.write(ResumeAll(by="admin"))
            return [entry.row.type for entry in node.link.journal.latest(1000)]

    monkeypatch.setattr(Pipeline, "__aenter__", halt_and_start)
    events = [event for event in asyncio.run(list_events()) if event.startswith(("LOOP_", "EVENTS_"))]
    assert events == [expected, "LOOP_RESUMED"]
