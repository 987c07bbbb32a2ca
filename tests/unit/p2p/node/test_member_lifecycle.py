"""A node pauses, hands over its work before its machine is reclaimed, and leaves its cluster."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from managers.machine.node_pause import NodePause
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import RemoveMember
from p2p.auth.node_key import NodeKey
from p2p.membership.addresses.clone_check import ADDRESSES_FACT, CLONE_CODE
from p2p.membership.addresses.dial_back import sign_key_proof
from p2p.membership.join.client import PeerError
from p2p.membership.member_admin import SetPausedRequest
from p2p.membership.repair.stopped_node import REMOVED_FACT
from p2p.node import member_lifecycle
from p2p.node.data_folder import NodeStartupContext
from p2p.node.member_lifecycle import FREE_S, HANDOVER_S, POLL_S, SILENCES, STORE_S, MemberLifecycle
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import StateBuilder, selfplay, training
from tests.support.builders.settings import build_settings
from tests.support.nodes.scripted_parts import MemoryStore, call_later, run_services, threadless_with_monotonic
from tests.support.system.threadless_loop import loop_time

KEY = NodeKey(bytes(32))
SETTINGS = build_settings(node={"forget_after_hours": 1})


class FakeExchange:
    def __init__(self):
        self.peers = set()
        self.only_copies = []
        self.sent = []
        self.unfinished = self.runs = self.handover = self

    def live_peers(self):
        return self.peers

    async def send_to_peers(self, recipients):
        self.sent.append(("games", recipients, round(loop_time())))

    async def replicate_saved_runs(self, *, at_once):
        self.sent.append(("checkpoints", at_once, round(loop_time())))

    async def list_unreplicated(self, _node):
        return self.only_copies


class FakeNode(StateBuilder):
    """The member `a`, with all that its lifecycle reads."""

    name = "a"
    session = 1
    settings = SETTINGS
    live_settings = LiveSettings(SETTINGS)
    folder = NodeFolder(Path("data"))
    own_record = SimpleNamespace(addresses=("new:1",))
    consensus = SimpleNamespace(write_problem="")
    is_leader = False
    is_clone_running = False
    has_clone_exited = False

    def __init__(self):
        super().__init__("a")
        self.join()
        self.store = MemoryStore()
        self.exchange = FakeExchange()
        self.machine = SimpleNamespace(apply=self.machine.apply, pause=NodePause(self.clock))
        self.jobs = SimpleNamespace(running={})
        self.own_selfplay = SimpleNamespace(processes=[])
        self.woken = set()
        self.heartbeat = SimpleNamespace(wake=lambda: self.woken.add("heartbeat"), refusals=(), trouble="refused")
        self.must_rejoin = asyncio.Event()
        self.silent_s = {}
        self.membership = SimpleNamespace(
            silent_nodes_s=lambda *_: self.silent_s, is_newer_session_gone=lambda *_: self.has_clone_exited
        )

    def lifecycle(self, *, is_guest=False):
        basics = NodeStartupContext(SETTINGS, self.folder, self.store, KEY, is_guest=is_guest)
        link = SimpleNamespace(basics=basics, calls=None)
        pipeline = SimpleNamespace(
            node=self, own_selfplay=self.own_selfplay, wake_controllers=lambda: self.woken.add("controllers")
        )
        return MemberLifecycle(link, pipeline, self.exchange, self.heartbeat, SimpleNamespace(moved=self.must_rejoin))

    def run_job(self, name, *, ended=False, child="process", stop_reason=""):
        self.jobs.running[name] = SimpleNamespace(ended=ended, child=child, stop_reason=stop_reason)

    def clock(self):
        return self.now

    def leader_proposer(self, _name):
        return self

    async def propose_once(self, payload):
        return self.do(payload)

    async def request_key_proof(self, address, request, _public_key):
        if address != "old:1" or not self.is_clone_running:
            raise PeerError("no response")
        return sign_key_proof(KEY, request)


@pytest.fixture
def node(monkeypatch):
    node = FakeNode()
    monkeypatch.setattr(member_lifecycle, "KeyProofClient", lambda *_, **__: node)
    monkeypatch.setattr(member_lifecycle, "wall_clock", node.clock)
    return node


async def run_until_exit(lifecycle, limit_s=2.5 * POLL_S):
    """Return why the node exits, or "" if it keeps running."""
    async with run_services(lifecycle.service):
        try:
            await asyncio.wait_for(lifecycle.raise_when_removed(), limit_s)
        except RingriftError as error:
            return str(error)
        except TimeoutError:
            return ""


@threadless_with_monotonic
async def test_a_preempted_node_stops_its_jobs_sends_their_work_and_waits_until_peers_have_its_files(node):
    tasks_before = asyncio.all_tasks()
    node.run_job("selfplay-1")
    node.exchange.peers = {"b"}
    node.exchange.only_copies = ["shard"]
    call_later(1, node.jobs.running.clear)
    call_later(3, node.exchange.only_copies.clear)
    await node.lifecycle().hand_over_on_preemption(asyncio.Event())
    assert node.machine.pause.reason
    assert node.store.facts == {}  # the next start is not paused
    assert node.woken == {"heartbeat", "controllers"}
    assert node.exchange.sent == [("games", ["b"], 1), ("checkpoints", True, 1)]
    assert round(loop_time()) == 3
    assert asyncio.all_tasks() == tasks_before


@threadless_with_monotonic
async def test_a_preempted_node_without_live_peers_waits_only_for_its_jobs(node):
    node.start_job(node.enqueue(selfplay()), "dead")
    node.own_selfplay.processes = ["own-selfplay"]
    node.exchange.only_copies = ["shard"]
    call_later(1, node.own_selfplay.processes.clear)
    await node.lifecycle().hand_over_on_preemption(asyncio.Event())
    assert node.exchange.sent[0] == ("games", [], 1)
    assert round(loop_time()) == 1


@threadless_with_monotonic
async def test_unfinished_games_go_first_to_live_peers_that_run_selfplay(node):
    for peer in ("dead", "d", "d"):
        node.start_job(node.enqueue(selfplay()), peer)
    node.start_job(node.enqueue(training()), "c")
    node.exchange.peers = {"b", "c", "d"}
    await node.lifecycle().hand_over_on_preemption(asyncio.Event())
    assert node.exchange.sent[0] == ("games", ["d", "b", "c"], 0)


@pytest.mark.parametrize(("cause", "end_s"), [("second signal", 1), ("last peer lost", 1), ("deadline", HANDOVER_S)])
@threadless_with_monotonic
async def test_a_handover_that_cannot_finish_is_abandoned(node, cause, end_s):
    tasks_before = asyncio.all_tasks()
    at_once = asyncio.Event()
    node.exchange.peers = {"b"}
    node.exchange.only_copies = ["shard"]
    if cause == "second signal":
        call_later(1, at_once.set)
    if cause == "last peer lost":
        call_later(1, node.exchange.peers.clear)
    await node.lifecycle().hand_over_on_preemption(at_once)
    assert round(loop_time()) == end_s
    assert asyncio.all_tasks() == tasks_before


@threadless_with_monotonic
async def test_a_pause_returns_when_the_machine_is_free_and_lasts_until_it_is_lifted(node):
    lifecycle = node.lifecycle()
    node.run_job("selfplay-1")
    call_later(1, node.jobs.running.clear)
    paused = await lifecycle.apply_pause_request(SetPausedRequest(paused=True))
    assert (paused.done, round(loop_time())) == (True, 1)
    assert node.machine.pause.is_paused_for_owner
    assert node.woken == {"heartbeat", "controllers"}
    assert not lifecycle.is_draining

    resumed = await lifecycle.apply_pause_request(SetPausedRequest(paused=False))
    assert resumed.text == "a is accepting jobs again"
    assert not node.machine.pause.is_paused_for_owner


@threadless_with_monotonic
async def test_a_pause_names_the_jobs_that_have_not_stopped_in_time(node):
    node.run_job("stopping", stop_reason="paused")
    node.run_job("starting", child=None)
    node.run_job("cancelled", child=None, stop_reason="paused")
    node.run_job("finished", ended=True)
    progress = await node.lifecycle().apply_pause_request(SetPausedRequest(paused=True))
    assert (progress.done, progress.waits) == (False, ("stopping must stop", "starting must stop"))
    assert loop_time() == pytest.approx(FREE_S)


@threadless_with_monotonic
async def test_a_removed_node_records_that_and_exits(node):
    lifecycle = node.lifecycle()
    call_later(POLL_S / 2, node.do, RemoveMember(node="a"))
    assert "will not rejoin automatically" in await run_until_exit(lifecycle)
    assert node.store.facts[REMOVED_FACT]
    assert not node.must_rejoin.is_set()
    assert not lifecycle.is_draining


@pytest.mark.parametrize("is_guest", [True, False])
@threadless_with_monotonic
async def test_only_a_guest_exits_if_it_is_removed_before_the_first_check(node, is_guest):
    lifecycle = node.lifecycle(is_guest=is_guest)
    node.do(RemoveMember(node="a"))
    reason = await run_until_exit(lifecycle)
    assert bool(reason) == ("new token" in reason) == is_guest
    assert await run_until_exit(node.lifecycle(is_guest=True)) == ""  # this one has not joined yet


@threadless_with_monotonic
async def test_a_node_that_was_forgotten_while_it_slept_joins_again(node):
    call_later(POLL_S / 2, lambda: node.do(RemoveMember(node="a"), after_s=7200))
    assert await run_until_exit(node.lifecycle()) == ""
    assert node.must_rejoin.is_set()
    assert REMOVED_FACT not in node.store.facts


@pytest.mark.parametrize("is_spot", [False, True])
@threadless_with_monotonic
async def test_a_spot_node_knows_that_it_is_forgotten_sooner(node, is_spot):
    node.settings = build_settings(node={"spot": is_spot, "forget_after_hours": 3, "forget_spot_after_hours": 1})
    call_later(POLL_S / 2, lambda: node.do(RemoveMember(node="a"), after_s=7200))
    await run_until_exit(node.lifecycle())
    assert node.must_rejoin.is_set() is is_spot


@pytest.mark.parametrize(("appears_s", "exits"), [(STORE_S / 4, True), (STORE_S + POLL_S / 2, False)])
@threadless_with_monotonic
async def test_a_copy_exits_if_its_original_responds_soon_after_the_start(node, appears_s, exits):
    node.store.facts[ADDRESSES_FACT] = ["old:1"]
    call_later(appears_s, setattr, node, "is_clone_running", True)
    reason = await run_until_exit(node.lifecycle(), appears_s + 2 * POLL_S)
    assert ("already running at old:1" in reason) == exits
    assert node.store.facts == {ADDRESSES_FACT: ["new:1"]}


@threadless_with_monotonic
async def test_a_copy_that_the_leader_refuses_exits(node):
    node.heartbeat.refusals = {CLONE_CODE}
    assert "refused; to add another node" in await run_until_exit(node.lifecycle())


@threadless_with_monotonic
async def test_the_original_joins_again_once_its_copy_has_exited_even_on_a_full_disk(node):
    node.has_clone_exited = True
    node.store.is_full = True
    assert await run_until_exit(node.lifecycle()) == ""
    assert node.must_rejoin.is_set()


@pytest.mark.parametrize(("is_leader", "members"), [(True, {"a", "c"}), (False, {"a", "b", "c"})])
@threadless_with_monotonic
async def test_silence_adds_up_across_restarts_and_only_the_leader_removes_members(node, is_leader, members):
    node.join("b")
    node.join("c")
    node.is_leader = is_leader
    node.store.facts[SILENCES] = {"b": 3590.0, "c": "damaged"}
    node.silent_s = {"b": 0.0, "c": 0.0}
    await run_until_exit(node.lifecycle(), STORE_S + 2 * POLL_S)
    assert node.state.members.keys() == members
    assert node.store.facts[SILENCES] == {"b": 3590 + STORE_S, "c": STORE_S}
