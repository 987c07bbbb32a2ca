"""Heartbeats and generations between a host and a helper, through a store in memory."""

from threading import Event, Semaphore
from types import SimpleNamespace

import pytest
from torch.distributed import HashStore

from ringrift_core.jobs.ddp import heartbeat_membership
from ringrift_core.jobs.ddp.group_messages import GroupGeneration, HelperHeartbeat
from ringrift_core.jobs.ddp.heartbeat_membership import LOST_S, GroupMembership, HelperHeartbeatThread
from tests.support.system.module_clock import ModuleClock
from tests.support.system.waiting import DEADLINE_S

STATUS = HelperHeartbeat(job="helper-1", size="nano", processes=2, on_gpu=False, machines=2)


class SteppedEvent(Event):
    """An event whose waits time out only when the test says so."""

    def __init__(self):
        super().__init__()
        self.waiting = Semaphore(0)
        self._woken = Semaphore(0)

    def wait(self, timeout=None):
        self.waiting.release()
        assert self._woken.acquire(timeout=DEADLINE_S)
        return self.is_set()

    def set(self):
        super().set()
        self._woken.release()

    def time_out(self):
        """End the present wait, and return when the next one has begun."""
        self._woken.release()
        assert self.waiting.acquire(timeout=DEADLINE_S)


@pytest.fixture
def link(monkeypatch):
    """A host and a registered helper, which sends one heartbeat for each `beat()`."""
    store = HashStore()
    event = SteppedEvent()
    clock = ModuleClock(monkeypatch, heartbeat_membership)
    monkeypatch.setattr(heartbeat_membership, "serve_tcp_store", lambda _: store)
    monkeypatch.setattr(heartbeat_membership, "TCPStore", lambda *_, **__: store)
    monkeypatch.setattr(heartbeat_membership, "Event", lambda: event)
    monkeypatch.setattr(heartbeat_membership, "LEAVE_S", DEADLINE_S)
    host = GroupMembership(SimpleNamespace(address="127.0.0.1", listen_on_free_port=lambda: (-1, 4000)), seed=3)
    helper = HelperHeartbeatThread(host.endpoint, 3, STATUS)
    assert event.waiting.acquire(timeout=DEADLINE_S)
    yield SimpleNamespace(host=host, helper=helper, clock=clock, beat=event.time_out)
    helper.leave()


def test_a_helper_follows_the_generations_and_the_host_sees_how_far(link):
    assert (link.helper.key, link.helper.generation) == ("1", None)
    link.beat()
    link.host.read_heartbeats()
    assert link.host.helpers == {"1": STATUS}
    assert link.helper.generation == GroupGeneration(number=1)

    link.host.publish_generation(("1",), 5000)
    link.helper.seen_generation = 1
    link.beat()
    link.host.read_heartbeats()
    assert link.helper.generation == GroupGeneration(number=2, helpers=("1",), port=5000)
    assert link.host.helpers["1"].generation == 1


def test_both_sides_measure_silence_from_the_latest_heartbeat(link):
    link.clock.advance(5)
    assert link.helper.silent_s == 5
    for _ in range(2):
        link.beat()
        link.host.read_heartbeats()
        assert not link.host.is_silent("1")
        link.clock.advance(LOST_S + 1)
        link.host.read_heartbeats()
        assert link.host.is_silent("1")
        assert link.helper.silent_s == LOST_S + 1


def test_a_leaving_helper_says_so_in_its_last_heartbeat(link):
    link.helper.leave()
    assert not link.helper.is_alive()
    link.host.read_heartbeats()
    assert link.host.helpers["1"].has_left
