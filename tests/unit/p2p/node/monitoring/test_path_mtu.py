"""When PathMtuMonitor probes which address; tests/e2e/cluster/test_lossy_path.py has a real path."""

import asyncio

import pytest

from p2p.node.monitoring import path_mtu
from p2p.node.monitoring.path_mtu import FIRST_MAX, ROUTINE_ROUNDS, PathMtuMonitor
from p2p.transport.path_mtu import SEGMENT_BYTES_MIN, MtuBlackHole
from tests.support.system.threadless_loop import threadless
from tests.unit.p2p.node.test_cluster_link import build_link

MEMBERS = {"b:1": "b", "c:1": "c"}


class Paths:
    """Stands in for the network, and notes each probe."""

    def __init__(self, watch):
        self.watch, self.lossy, self.failed, self.probed = watch, set(), set(), []

    async def from_address(self, address, _tls):
        self.probed.append(address)
        return Probe(address, address in self.lossy)

    def pop_failed_nodes(self):
        failed, self.failed = self.failed, set()
        return failed

    def rounds(self, count):
        self.probed = []
        for _ in range(count):
            asyncio.run(self.watch.probe_due_addresses())
        return sorted(self.probed)


class Probe:
    def __init__(self, ip, drops):
        self.ip, self.drops = ip, drops

    async def drops_large_packets(self):
        return self.drops

    async def measure_mtu(self):
        return MtuBlackHole(self.ip, 1260, 1300, outward=True, inward=True)


@pytest.fixture
def paths(monkeypatch):
    made = Paths(PathMtuMonitor((), None))
    made.watch.members_by_address, made.watch.pop_failed_nodes = MEMBERS.copy, made.pop_failed_nodes
    monkeypatch.setattr(path_mtu, "PathMtuProbe", made)
    assert made.rounds(FIRST_MAX) == [*MEMBERS]
    return made


def test_sound_paths_are_probed_rarely_and_in_turn(paths):
    assert paths.rounds(2 * ROUTINE_ROUNDS) == [*MEMBERS]


def test_a_failed_call_has_its_path_probed_in_the_next_round(paths):
    paths.lossy, paths.failed = {"c:1"}, {"c"}
    assert paths.rounds(1) == ["c:1"]
    assert [it.node for it in paths.watch.conditions("a")] == ["c"]


def test_a_repaired_path_is_no_longer_reported_after_a_minute(paths):
    paths.lossy, paths.failed = {"c:1"}, {"c"}
    paths.rounds(1)
    paths.lossy = set()
    paths.rounds(4)
    assert paths.watch.conditions("a") == ()


def test_many_failed_calls_cause_few_probes(paths):
    many = {f"n{it}:1": f"n{it}" for it in range(100)}
    paths.watch.members_by_address, paths.failed = many.copy, {*many.values()}
    assert len(paths.rounds(1)) == FIRST_MAX


def test_a_node_that_keeps_failing_does_not_keep_the_other_paths_from_being_probed(paths):
    paths.watch.pop_failed_nodes = lambda: {"c"}
    assert "b:1" in paths.rounds(ROUTINE_ROUNDS)


@threadless
async def test_requests_use_small_segments_while_a_path_is_lossy(monkeypatch):
    tasks_before = asyncio.all_tasks()
    monitor = PathMtuMonitor(["seed:1"], None)
    monitor.attach_cluster(build_link("a", "b"))
    network = Paths(monitor)
    network.lossy = {"seed:1", "a:8770", "b:8770"}
    loss = MtuBlackHole("ip", 1260, 1300, outward=True, inward=False)
    monkeypatch.setattr(path_mtu, "PathMtuProbe", network)
    monkeypatch.setattr(Probe, "measure_mtu", lambda _: asyncio.sleep(1.5, loss))
    async with monitor.running():
        limits = path_mtu.SEGMENT_LIMITS.get()
        for segment_bytes in (SEGMENT_BYTES_MIN, 1260):
            await asyncio.sleep(1)
            assert limits == {"seed:1": segment_bytes, "b:8770": segment_bytes}
        assert {condition.message.split()[-1] for condition in monitor.conditions("a")} == {"seed:1", "b"}

        monitor.peers.clear()
        network.lossy.clear()
        await asyncio.sleep(ROUTINE_ROUNDS * path_mtu.ROUND_S)
        assert "b:8770" not in limits
        assert monitor.conditions("a") == ()
    assert not path_mtu.SEGMENT_LIMITS.get(None)
    assert asyncio.all_tasks() == tasks_before


def test_a_new_address_is_probed_at_once_only_while_some_path_is_lossy(paths):
    paths.watch.peers.add("new:1")
    paths.lossy = {"c:1"}
    paths.failed = {"c"}
    assert paths.rounds(1) == ["c:1"]
    paths.watch.peers.add("new:2")
    assert paths.rounds(1) == ["new:1", "new:2"]


def test_a_probe_without_a_result_is_repeated_in_the_first_rounds(paths, monkeypatch):
    monkeypatch.setattr(Probe, "drops_large_packets", lambda _: asyncio.sleep(0))
    paths.watch = PathMtuMonitor(["starting:1"], None)
    assert len(paths.rounds(FIRST_MAX + 1)) == FIRST_MAX
