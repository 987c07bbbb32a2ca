"""The use of machines over time stays correct and small."""

import asyncio
import tracemalloc
from types import SimpleNamespace

from managers.cluster.hardware_reports import GpuReport, NodeResources
from managers.cluster.usage_history import CLUSTER, UsageHistory, downsample, pack_heartbeat_usage, unpack_sample
from managers.cluster.usage_records import MachineUsage
from managers.machine.node_store import ResourceSample
from managers.state.commands import TakeRole
from managers.state.records.members import LEADER
from p2p.api.public import nodes
from p2p.api.public.nodes import build_cluster_usage
from p2p.api.query_forwarder import PeerQueryForwarder
from tests.support.builders.cluster_state import selfplay, single_node
from tests.support.nodes.direct_calls import DirectClient, FakeLeader, in_background
from tests.support.system.threadless_loop import threadless

DAY_S = 86_400


def sample(cpu, *gpu_loads, **changes):
    sizes = {"memory_free_bytes": 3, "memory_bytes": 4, "disk_free_bytes": 1, "disk_bytes": 10} | changes
    same = {"index": 0, "name": "", "uuid": "", "memory_bytes": None, "memory_free_bytes": None, "trouble": ""}
    gpus = [GpuReport(busy_percent=load, **same) for load in gpu_loads]
    return pack_heartbeat_usage(NodeResources(cpu_percent=cpu, gpus=len(gpus), **sizes), gpus)


def test_a_report_becomes_percentages_whatever_a_guest_claims():
    assert unpack_sample(sample(12.4, 100, 50, None)) == MachineUsage(cpu=12, memory=25, disk=90, gpu=75)
    assert unpack_sample(sample(1e6, -5, memory_bytes=0, disk_free_bytes=99)) == MachineUsage(cpu=100, disk=0, gpu=0)


def test_an_outage_is_a_gap_and_a_former_member_is_forgotten():
    history = UsageHistory()
    history.record(600, {"a": sample(10), "b": sample(30, 80)}, "ab")
    history.record(660, {"a": sample(20)}, "ab")
    history.record(780, {"a": sample(40), "b": sample(60, 90)}, "ab")
    assert history.recent_minutes("b", 60)["cpu"] == [30, None, None, 60]
    assert "gpu" not in history.recent_minutes("a", 60)
    mean = downsample(history.timeline(CLUSTER, 0)).samples
    assert [(point.at, point.cpu, point.gpu) for point in mean] == [(600, 20, 80), (660, 20, None), (780, 50, 90)]
    history.record(0, {}, "a")  # the clock was set back
    assert (len(history.timeline("a", 660)), history.timeline("b", 0)) == (2, [])


def test_two_days_are_averaged_into_one_chart():
    series = downsample([(60 * minute, sample(minute % 2 * 100)) for minute in range(2880)])
    assert (len(series.samples), series.step_s, {point.cpu for point in series.samples}) == (360, 480, {50})


def test_a_thousand_machines_take_bounded_memory_and_traffic():
    loop, history = single_node(), UsageHistory()
    for number in range(999):
        loop.join(f"guest.a{number:07}")
    loop.start_job(loop.enqueue(selfplay()), "guest.a0000007")
    samples = dict.fromkeys(loop.state.members, sample(100, 100))
    tracemalloc.start()
    try:
        for at in (*range(0, 9 * DAY_S, DAY_S), *range(9 * DAY_S, 9 * DAY_S + 900, 60)):
            history.record(at, samples, samples)
        assert tracemalloc.get_traced_memory()[0] < 7e6
    finally:
        tracemalloc.stop()
    response = build_cluster_usage(loop.state, samples, history)
    assert (response.nodes["guest.a0000007"].role, response.nodes["guest.a0000007"].jobs) == ("rented", {"selfplay": 1})
    assert len(response.model_dump_json()) < 300_000


def resources(cpu):
    return NodeResources(cpu_percent=cpu, gpus=0, memory_free_bytes=1, memory_bytes=2, disk_free_bytes=1, disk_bytes=2)


def heartbeat(at, cpu):
    return SimpleNamespace(at=at, report=SimpleNamespace(resources=resources(cpu), gpus=None))


class UsageNode(FakeLeader):
    """A member of a cluster of three. It has stored a sample half an hour ago, and one two hours ago."""

    def __init__(self, folder, leader):
        super().__init__(folder)
        self.loop.join("peer")
        self.loop.join("silent")
        self.loop.do(TakeRole(role=LEADER, node=leader, session=1, lease_s=60))
        self.is_leader = leader == self.name
        self.report = heartbeat(0, 10).report
        self.silent_nodes = {"silent": "it is down"}
        self.membership.sightings = SimpleNamespace(latest={})
        self.api = nodes.ResourceUsageApi(self, PeerQueryForwarder(self.name, self), self.read_samples)
        self.client = DirectClient(self.api.handlers)

    async def read_samples(self, since):
        stored = [ResourceSample(self.clock() - 7200, 1, 1, 70), ResourceSample(self.clock() - 1800, 1, 1, 80)]
        return [point for point in stored if point.at >= since]


@threadless
async def test_the_leader_records_recent_heartbeats_and_stands_in_for_a_node_that_is_down(tmp_path, monkeypatch):
    monkeypatch.setattr(nodes, "time", SimpleNamespace(monotonic=lambda: DAY_S))
    node = UsageNode(tmp_path, "here")
    node.membership.sightings.latest = {"peer": heartbeat(DAY_S - 1, 20), "silent": heartbeat(0, 30)}
    async with in_background(node.api.usage_recorder_service.run(lambda: None)):
        for _ in range(10):
            await asyncio.sleep(nodes.SAMPLE_S)
            node.loop.advance(60)
    usage = await node.client.json("GET /usage")
    assert [(row["role"], row["now"]["cpu"]) for row in usage["nodes"].values()] == [
        ("leader", 10),
        ("worker", 20),
        ("worker", None),
    ]
    assert usage["note"] == ""
    assert usage["recent_minutes"] >= 9
    recorded = await node.client.json("GET /nodes/peer/usage")
    assert {point["cpu"] for point in recorded["samples"]} == {20}
    assert "Recorded by here" in recorded["note"]


@threadless
async def test_a_node_shows_its_own_samples_of_the_requested_hours(tmp_path):
    client = UsageNode(tmp_path, "here").client
    assert [point["cpu"] for point in (await client.json("GET /nodes/here/usage?hours=1"))["samples"]] == [80]
    await client.error("GET /nodes/stranger/usage", status=404)


@threadless
async def test_a_silent_node_is_not_called_and_a_forwarded_query_goes_no_further(tmp_path):
    node = UsageNode(tmp_path, "peer")
    await node.client.json("GET /nodes/peer/usage", sender="silent")
    await node.client.send("GET /nodes/silent/usage?hours=2")
    assert node.asked == [("peer", "/nodes/silent/usage?hours=2")]
