"""Heartbeats: who tells whom, what the leader keeps, and that silence has a reason."""

import asyncio
from collections.abc import Awaitable, Callable
from types import SimpleNamespace

import pytest

from managers.cluster.hardware_reports import OWN_VERSIONS, GpuReport, MachineReport, NodeGpus
from managers.cluster.heartbeat_table import NodeReport, ReportedRunningJob
from managers.cluster.leader_summary import LeaderSummary
from managers.jobs.progress_summary import JobProgress, ProgressMetrics
from managers.log.local_consensus import LocalConsensus
from managers.runtime.condition import Condition, ConditionType
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandEnvelope, CommandPayload, InitClusterId, Join, TakeRole, encode
from managers.state.field_bounds import OUT_OF_BOUNDS
from managers.state.records.members import LEADER
from managers.state.records.settings import ClusterSettings
from managers.state.state_machine import StateMachine
from p2p.api.peer.liveness import heartbeat_handlers
from p2p.membership.liveness.heartbeat_sender import (
    BAD_BODY,
    CALL_MAX_S,
    Clocks,
    HeartbeatResponse,
    HeartbeatSender,
    RoundTripAndSkew,
)
from p2p.transport.client.signed_calls import CallRefusedError, UnreachableError
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.in_process_mesh import WALL, InProcessMesh
from tests.support.nodes.lone_node import StubNode
from tests.support.nodes.scripted_parts import call_later, run_services
from tests.support.system.threadless_loop import loop_time, threadless
from tests.support.system.virtual_time import run_virtual
from tests.support.system.waiting import DEADLINE_S

GPU = GpuReport(
    index=0,
    name="H100",
    uuid="GPU-1",
    memory_bytes=80,
    memory_free_bytes=70,
    busy_percent=None,
    trouble="",
    jobs=("j",),
)
GPUS = NodeGpus(devices=(GPU,))
ODD_GPU = GPU.model_copy(update={"memory_bytes": 1 << 63}).model_dump_json().encode()
MACHINE = MachineReport(cores=4, unreached={"c": "it is down"})

MEASURED = JobProgress(progress="step 3 of 9", gauge=ProgressMetrics(share=0.3))


class Cluster:
    """A state in memory, and a leader that answers what it is told to."""

    def __init__(self, consensus: LocalConsensus[ClusterState, CommandResult]) -> None:
        self.consensus = consensus
        self.asked: list[tuple[str, NodeReport]] = []
        self.heard: list[tuple[str, LeaderSummary | None]] = []
        self.down = self.refuses = self.calm = False
        self.refused = 0
        self.sequence = 0
        self.wall = WALL + 3.25
        self.slips = 0  # reports whose GPUs cannot be true

    def record_heartbeat(self, leader: str, word: LeaderSummary | None, _at: float) -> None:
        self.heard.append((leader, word))

    async def do(self, *bodies: CommandPayload) -> None:
        for body in bodies:
            self.sequence += 1
            command = CommandEnvelope(client="a", sequence=self.sequence, at=1000.0, body=body)
            assert (await self.consensus.propose(encode(command), DEADLINE_S)).accepted

    async def request(
        self, node: str, method: str, path: str, body: bytes = b"", *, timeout_s: float, bytes_max: int
    ) -> bytes:
        assert (method, path) == ("POST", "/cluster/heartbeat")
        if self.down:
            raise UnreachableError(node, "it is down")
        if self.refuses:
            raise CallRefusedError(node, 409, "not_leader", "it does not lead", {})
        if self.slips and b'"gpus"' in body:
            self.slips -= 1
            raise CallRefusedError(node, 400, OUT_OF_BOUNDS, "gpus.devices.memory_bytes is beyond", {})
        self.asked.append((node, NodeReport.model_validate_json(body)))
        await asyncio.sleep(0.5)
        return HeartbeatResponse(epoch=1, wall=self.wall, known=True).model_dump_json().encode()


def leads(node: str, term: int) -> TakeRole:
    return TakeRole(role=LEADER, node=node, session=1, lease_s=60.0, term=term)


def run(test: Callable[[Cluster, HeartbeatSender], Awaitable[None]]) -> None:
    async def body() -> None:
        async with LocalConsensus(StateMachine(), None) as consensus:
            cluster, loop = Cluster(consensus), asyncio.get_running_loop()

            def report(measured: RoundTripAndSkew) -> NodeReport:
                return NodeReport(
                    session=1,
                    versions=OWN_VERSIONS,
                    round_trip_s=measured.round_trip_s,
                    clock_ahead_s=measured.clock_ahead_s,
                    jobs=(ReportedRunningJob(job="j", fence=1, word=MEASURED),),
                    gpus=GPUS,
                    machine=MACHINE,
                    conditions=(Condition(type=ConditionType.DISK_FILLING, message="soon"),),
                )

            clocks = Clocks(lambda: WALL + loop.time(), loop.time)
            heartbeat = HeartbeatSender(
                "w",
                cluster,
                consensus,
                report,
                clocks,
                40.0,
                hear=cluster.record_heartbeat,
                is_calm=lambda: cluster.calm,
            )
            await cluster.do(
                InitClusterId(cluster_id="c" * 32), *(Join(node=it, session=1, cores=1) for it in ("w", "v", "u"))
            )
            await test(cluster, heartbeat)

    run_virtual(body())


def test_a_node_tells_the_leader_four_times_per_lease_and_at_once_when_it_changes():
    async def test(cluster: Cluster, heartbeat: HeartbeatSender) -> None:
        task = asyncio.ensure_future(heartbeat.run(lambda: None))
        await asyncio.sleep(15.0)
        assert cluster.asked == []
        await cluster.do(leads("v", 1))
        await asyncio.sleep(1.0)
        assert [node for node, _ in cluster.asked] == ["v"]
        await cluster.do(leads("u", 2))
        await asyncio.sleep(1.0)
        assert [node for node, _ in cluster.asked] == ["v", "u"]
        await asyncio.sleep(40.0)
        assert len(cluster.asked) == 6
        await cluster.do(leads("w", 3))
        await asyncio.sleep(40.0)
        assert (len(cluster.asked), heartbeat.answer) == (6, None)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    run(test)


def test_a_node_that_has_something_to_tell_tells_it_soon():
    async def test(cluster: Cluster, heartbeat: HeartbeatSender) -> None:
        await cluster.do(leads("v", 1))
        task = asyncio.ensure_future(heartbeat.run(lambda: None))
        await asyncio.sleep(1.0)
        told = len(cluster.asked)
        for _ in range(3):
            heartbeat.wake()
        await asyncio.sleep(1.0)
        assert len(cluster.asked) == told + 1
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    run(test)


def test_a_calm_node_tells_the_leader_half_as_often_and_at_once_when_it_is_calm_no_more():
    async def test(cluster: Cluster, heartbeat: HeartbeatSender) -> None:
        await cluster.do(leads("v", 1))
        task = asyncio.ensure_future(heartbeat.run(lambda: None))
        await asyncio.sleep(1.0)
        cluster.calm = True
        await asyncio.sleep(11.0)
        told = len(cluster.asked)
        assert told == 2, "the leader hears that it is calm"
        await asyncio.sleep(80.0)
        assert len(cluster.asked) == told + 4
        heartbeat.wake()
        await asyncio.sleep(1.0)
        assert len(cluster.asked) == told + 5
        cluster.calm = False
        await asyncio.sleep(40.0)
        assert len(cluster.asked) == told + 9
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    run(test)


def test_a_leader_that_says_that_it_does_not_lead_is_there_all_the_same():
    async def test(cluster: Cluster, heartbeat: HeartbeatSender) -> None:
        await cluster.do(leads("v", 1))
        await heartbeat.send()
        cluster.refuses = True
        await heartbeat.send()
        cluster.down = True
        await heartbeat.send()
        assert cluster.heard == [("v", LeaderSummary()), ("v", None)]
        assert heartbeat.trouble

    run(test)


def test_the_way_to_the_leader_is_measured_and_told_with_the_next_one():
    async def test(cluster: Cluster, heartbeat: HeartbeatSender) -> None:
        await cluster.do(leads("v", 1))
        await heartbeat.send()
        await heartbeat.send()
        first, second = (report for _, report in cluster.asked)
        assert (first.round_trip_s, first.clock_ahead_s) == (None, None)
        assert (second.round_trip_s, second.clock_ahead_s) == pytest.approx((0.5, -3.0), abs=1e-5)

    run(test)


def test_a_node_whose_clock_has_no_battery_is_heard_all_the_same():
    async def test(cluster: Cluster, heartbeat: HeartbeatSender) -> None:
        cluster.wall = 2 * WALL
        await cluster.do(leads("v", 1))
        await heartbeat.send()
        await heartbeat.send()
        assert cluster.asked[-1][1].clock_ahead_s == -1e6
        assert heartbeat.trouble == ""

    run(test)


def test_a_slip_of_a_driver_costs_one_report_of_the_gpus():
    async def test(cluster: Cluster, heartbeat: HeartbeatSender) -> None:
        cluster.slips = 1
        await cluster.do(leads("v", 1))
        await heartbeat.send()
        await heartbeat.send()
        assert [report.gpus for _, report in cluster.asked] == [None, GPUS]

    run(test)


def test_a_leader_whose_answer_is_not_true_has_not_answered():
    async def test(cluster: Cluster, heartbeat: HeartbeatSender) -> None:
        cluster.wall = 1e300
        await cluster.do(leads("v", 1))
        await heartbeat.send()
        assert (heartbeat.answer, heartbeat.trouble) == (None, "v: wall is beyond 100,000,000,000")

    run(test)


def facade_of_leader(mesh: InProcessMesh, is_twin, hear, summary: LeaderSummary) -> StubNode:
    """The leader v as the handler of heartbeats sees it."""
    sightings = SimpleNamespace(twins=SimpleNamespace(record_heartbeat=is_twin))
    membership = SimpleNamespace(sightings=sightings, record_heartbeat=hear, leader_summary=lambda *_: summary)
    return StubNode(mesh, "v", is_leader=True, membership=membership)


def test_a_leader_that_does_not_hear_is_trouble_until_it_does():
    async def test(cluster: Cluster, heartbeat: HeartbeatSender) -> None:
        await cluster.do(leads("v", 1))
        cluster.down = True
        await heartbeat.send()
        assert heartbeat.trouble == "v: it is down"
        cluster.down = False
        await heartbeat.send()
        assert heartbeat.trouble == ""

    run(test)


def test_a_refusal_is_known_by_its_code_whatever_the_leader_is_called():
    async def test(cluster: Cluster, heartbeat: HeartbeatSender) -> None:
        await cluster.do(Join(node="twin", session=1, cores=1), leads("twin", 1))
        cluster.down = True
        await heartbeat.send()
        assert (heartbeat.trouble, heartbeat.refusals) == ("twin: it is down", frozenset())
        cluster.down, cluster.refuses = False, True
        await heartbeat.send()
        assert heartbeat.refusals == {"not_leader"}

    run(test)


@pytest.mark.parametrize(("session", "known"), [(1, True), (2, False)])
def test_the_leader_takes_reports_of_members_in_their_session(session: int, known: bool):
    mesh, twins = InProcessMesh(), [False]
    heard: list[tuple[str, NodeReport, float]] = []
    mesh.join("v", "w")

    async def body() -> None:
        side = facade_of_leader(
            mesh, lambda *_: twins[0], lambda *it: heard.append(it), LeaderSummary(silent_s={"u": 31.0})
        )
        content = NodeReport(session=session, versions=OWN_VERSIONS).model_dump_json().encode()
        async with (
            mesh.serving("v", heartbeat_handlers(side, Clocks(lambda: WALL, lambda: 7.0))),
            mesh.calls("w") as calls,
        ):

            async def tell() -> bytes:
                return await calls.request(
                    "v", "POST", "/cluster/heartbeat", content, timeout_s=DEADLINE_S, bytes_max=4096
                )

            good, content = content, content.replace(b'"gpus":null', b'"gpus":{"devices":[' + ODD_GPU + b"]}")
            with pytest.raises(CallRefusedError, match="beyond 1,125,899,906,842,624") as refused:
                await tell()
            assert refused.value.status == BAD_BODY, "it leaves out the optional part then"
            content = good
            answer = HeartbeatResponse.model_validate_json(await tell())
            assert (answer.wall, answer.known, answer.word.silent_s) == (WALL, known, {"u": 31.0})
            twins[0] = True
            with pytest.raises(CallRefusedError, match="another process is running as w"):
                await tell()
            side.is_leader = False
            with pytest.raises(CallRefusedError, match="is not the leader"):
                await tell()

    asyncio.run(body())
    assert heard == ([("w", NodeReport(session=session, versions=OWN_VERSIONS), 7.0)] if known else [])


def test_a_shorter_lease_does_not_wait_for_the_end_of_the_old_interval():
    async def test(cluster: Cluster, heartbeat: HeartbeatSender) -> None:
        await cluster.do(leads("v", 1))
        task = asyncio.ensure_future(heartbeat.run(lambda: None))
        await asyncio.sleep(1.2)
        heartbeat._get_lease_s, state = lambda: 8.0, cluster.consensus.state
        heartbeat._on_applied(state, state.model_copy(update={"settings": ClusterSettings()}), None)
        await asyncio.sleep(6.0)
        assert len(cluster.asked) == 5
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    run(test)


class IdleWorker(StateBuilder):
    """A worker that has a lease of 400 s, and its leader, which takes a second to respond."""

    error = None

    def __init__(self):
        super().__init__("v")
        self.join()
        self.do(leads("v", 1))
        self.sent_at = []
        self.measured = []
        self.snapshot_listeners = []
        self.on_snapshot = self.snapshot_listeners.append
        self.on_applied = lambda _listener: None
        clocks = Clocks(lambda: WALL, lambda: 1000 + loop_time())
        self.sender = HeartbeatSender("w", self, self, self.report, clocks, 400.0, is_calm=lambda: True)

    def report(self, measured):
        self.measured.append(measured)
        return NodeReport(session=1, versions=OWN_VERSIONS)

    async def request(self, *_, timeout_s, **__):
        assert timeout_s <= CALL_MAX_S
        self.sent_at.append(loop_time())
        await asyncio.sleep(1)
        if self.error:
            raise self.error
        return HeartbeatResponse(epoch=1, wall=WALL, known=True).model_dump_json()


@pytest.mark.parametrize("change", ["", "leader", "settings"])
@threadless
async def test_a_snapshot_with_another_leader_or_other_settings_triggers_a_heartbeat(change):
    worker = IdleWorker()
    async with run_services(worker.sender):
        (listener,) = worker.snapshot_listeners
        before = worker.state
        worker.join("u")
        if change == "leader":
            worker.do(leads("u", 2))
        if change == "settings":
            worker.configure({})
        call_later(20, listener, 7, before, worker.state)
        await asyncio.sleep(50)
    assert worker.sent_at == ([0, 20] if change else [0])


@threadless
async def test_an_idle_node_skips_no_heartbeat_after_a_refusal_and_forgets_it_once_it_is_heard():
    worker = IdleWorker()
    worker.error = CallRefusedError("v", 409, "not_leader", "it does not lead", {})
    async with run_services(worker.sender):
        await asyncio.sleep(50)
        assert worker.sender.refusals == {"not_leader"}
        worker.error = None
        await asyncio.sleep(100)
    assert worker.sent_at == [0, 100]
    assert (worker.sender.refusals, worker.sender.answer.known) == (set(), True)
    await worker.sender.send()
    assert worker.measured[-1] == RoundTripAndSkew(1.0, 0.5)
