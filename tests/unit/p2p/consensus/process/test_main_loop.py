"""The shell of the raft process, with a voter, connections and a pipe in memory."""

import asyncio
import logging
import socket
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from p2p.auth.node_key import load_or_create_key
from p2p.consensus.process import main_loop, pipe_messages
from p2p.consensus.process.main_loop import (
    UNREAD_BYTES_FEW,
    PipeLogHandler,
    VoterRunner,
    first_leaf_exception,
    run_raft_process,
)
from p2p.consensus.process.pipe_messages import (
    TO_CONTROL,
    ControlHeartbeatReply,
    ForwardedLogLine,
    InitialSnapshotChunk,
    InstallSnapshotChunk,
    InvalidPipeMessageError,
    PipeDecoder,
    ProposePayload,
    RaftPeer,
    RaftProcessHeartbeat,
    RequestedSnapshotChunk,
    ResyncFromLeader,
    SetRaftPeers,
    SnapshotUnavailable,
    StartRaft,
    StopRaft,
    ToControl,
    VoterChangeAction,
    VoterChangeRequest,
    VoterChangeResponse,
)
from p2p.consensus.process.voter_connections import WAN_LINKS
from p2p.consensus.raft.effects import (
    PayloadsCommitted,
    ProposalFailed,
    RaftEffect,
    RaftRole,
    SendToPeer,
    SnapshotInstalled,
    SnapshotRequested,
    VoterStatus,
)
from p2p.consensus.raft.messages import InvalidMessageError
from p2p.consensus.raft.timeouts import LAN, WAN
from ringrift_core.errors import RulesError
from tests.support.system.threadless_loop import run_threadless

LEADS = VoterStatus(RaftRole.LEADER, "a", 1, quorum=True, voters=("a",), applied_version=0)


class FakeRaft:
    """A voter that writes down what is done to it and hands out what it is given."""

    next_tick_in_s = 0.0

    def __init__(self) -> None:
        self.done: list[tuple[Any, ...]] = []
        self.effects: list[RaftEffect] = []
        self.story: list[RaftEffect] = []
        self.error: Exception | None = None

    def __getattr__(self, name: str) -> Any:
        def called(*given: object, **named: object) -> None:
            self.done.append((name, *given, *named.values()))
            if self.error is not None:
                raise self.error

        return called

    def tick(self) -> list[RaftEffect]:
        found, self.effects = self.effects, []
        return found

    def tick_with_full_replay(self) -> list[RaftEffect]:
        return self.story


class FakePipe:
    """The pipe, with as much unread as the test says."""

    def __init__(self) -> None:
        self.said: list[ToControl] = []
        self.unread_bytes = 0

    def send(self, message: ToControl) -> None:
        self.said.append(message)


class FakeLinks:
    """Connections that write down what they are told."""

    connected_peers = ("b",)

    def __init__(self) -> None:
        self.told: list[tuple[Any, ...]] = []

    def __getattr__(self, name: str) -> Any:
        return lambda *given: self.told.append((name, *given))


class Parts:
    """A shell and what is around it."""

    def __init__(self) -> None:
        self.raft, self.pipe, self.links = FakeRaft(), FakePipe(), FakeLinks()
        self.shell = VoterRunner(cast("Any", self.raft), cast("Any", self.pipe))
        self.shell.links = cast("Any", self.links)

    def tick(self, *effects: RaftEffect) -> Sequence[ToControl]:
        """One tick with these effects; what the control process is told."""
        self.raft.effects = list(effects)
        self.pipe.said.clear()

        async def once() -> None:
            ticking = asyncio.create_task(self.shell.tick_loop())
            self.shell._due.set()
            for _ in range(3):
                await asyncio.sleep(0)
            ticking.cancel()

        asyncio.run(once())
        return list(self.pipe.said)


def test_effects_go_where_they_belong_in_their_order():
    it = Parts()
    installed, applied = SnapshotInstalled(1, b"dump"), PayloadsCommitted(2, (b"x",))
    said = it.tick(
        installed, applied, SnapshotRequested(2), LEADS, ProposalFailed(1, "no", maybe=False), SendToPeer("b", b"frame")
    )
    assert said == [
        InstallSnapshotChunk(1, b"dump", last=True),
        applied,
        SnapshotRequested(2),
        LEADS,
        ProposalFailed(1, "no", maybe=False),
    ]
    assert it.links.told == [("send", "b", b"frame")]


def test_what_the_control_process_says_is_done():
    it = Parts()
    peers = (RaftPeer("b", ("h:1",), bytes(32)),)
    for message in (
        ProposePayload(1, b"x"),
        SetRaftPeers(peers),
        RequestedSnapshotChunk(5, b"du", last=False),
        RequestedSnapshotChunk(5, b"mp", last=True),
        SnapshotUnavailable(6),
        VoterChangeRequest(7, VoterChangeAction.ADD, "c"),
        VoterChangeRequest(8, VoterChangeAction.REMOVE, "c"),
        VoterChangeRequest(9, VoterChangeAction.TRANSFER, None),
    ):
        it.shell.handle_control_message(message)
    assert it.raft.done == [
        ("propose", 1, b"x"),
        ("provide_snapshot", 5, b"dump"),
        ("provide_snapshot", 6, None),
        ("add_voter", "c"),
        ("remove_voter", "c"),
        ("transfer_leadership", None),
    ]
    assert it.links.told == [("set_peers", peers)]
    assert it.pipe.said == [VoterChangeResponse(7, ""), VoterChangeResponse(8, ""), VoterChangeResponse(9, "")]
    assert it.shell._due.is_set()


def test_what_cannot_be_is_answered_with_a_reason():
    it = Parts()
    it.raft.error = RulesError("not the leader")
    it.shell.handle_control_message(VoterChangeRequest(7, VoterChangeAction.ADD, "c"))
    it.shell.handle_control_message(ProposePayload(8, b"x"))
    assert it.pipe.said == [VoterChangeResponse(7, "not the leader"), ProposalFailed(8, "not the leader", maybe=False)]
    it.shell.handle_control_message(VoterChangeRequest(9, VoterChangeAction.ADD, None))
    assert it.pipe.said[-1] == VoterChangeResponse(9, "no node was named")


@pytest.mark.parametrize("message", [StopRaft(), StartRaft("c", "a", "k", "s", (), "lan", founded=False)])
def test_what_comes_at_the_wrong_time_is_refused(message):
    with pytest.raises(InvalidPipeMessageError, match="received an unexpected"):
        Parts().shell.handle_control_message(message)


def test_a_frame_that_is_no_message_ends_its_connection_and_nothing_else():
    it = Parts()
    it.raft.error = InvalidMessageError("no message")
    it.shell.on_frame("b", b"garbage")
    assert it.links.told == [("disconnect", "b", "no message")]


def test_connections_are_told_to_the_voter_and_to_the_control_process():
    it = Parts()
    it.shell.on_connected("b")
    it.shell.on_disconnected("c")
    assert it.raft.done == [("on_connected", "b"), ("on_disconnected", "c")]
    assert it.pipe.said == [RaftProcessHeartbeat(("b",)), RaftProcessHeartbeat(("b",))]


def test_a_control_process_that_does_not_read_is_told_nothing_more_and_then_everything_anew():
    it = Parts()
    it.pipe.unread_bytes = main_loop.UNREAD_BYTES_MAX + 1
    assert it.tick(PayloadsCommitted(1, (b"1",)), LEADS, SendToPeer("b", b"frame")) == []
    assert it.links.told == [("send", "b", b"frame")]
    it.shell.on_connected("c")
    assert it.pipe.said == []  # no signs of life pile up either
    it.pipe.unread_bytes = 1
    assert it.tick(PayloadsCommitted(2, (b"2",))) == []
    it.pipe.unread_bytes = 0
    again = PayloadsCommitted(1, (b"1", b"2"))
    it.raft.story = [SnapshotInstalled(0, b""), again, SendToPeer("b", b"later")]
    assert it.tick() == [InstallSnapshotChunk(0, b"", last=True), again, LEADS]
    assert it.links.told[-1] == ("send", "b", b"later")
    assert it.tick(PayloadsCommitted(3, (b"3",))) == [PayloadsCommitted(3, (b"3",))]


def test_a_voter_whose_control_process_does_not_answer_should_not_lead():
    it = Parts()
    it.raft.may_lead = True
    for _ in range(2):
        for _ in range(main_loop.MISSED_BEATS_MAX):
            it.shell.count_missed_heartbeat()
        assert it.raft.may_lead
        it.shell.handle_control_message(ControlHeartbeatReply(may_lead=True))
    for _ in range(main_loop.MISSED_BEATS_MAX + 1):
        it.shell.count_missed_heartbeat()
    assert not it.raft.may_lead
    it.shell.handle_control_message(ControlHeartbeatReply(may_lead=True))
    assert it.raft.may_lead
    it.shell.handle_control_message(ControlHeartbeatReply(may_lead=False))
    assert not it.raft.may_lead


def test_of_groups_of_errors_the_first_is_told():
    inner = ValueError("x")
    assert first_leaf_exception(ExceptionGroup("", [ExceptionGroup("", [inner]), OSError()])) is inner


def test_timeouts_follow_the_round_trips_without_flapping(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(main_loop, "ADAPT_S", 0)
    parts, round_trips_s = Parts(), [0.001, 0.03, 0.1, 0.03, 0.05, 0.001]
    parts.links.longest_round_trip_s = lambda: round_trips_s.pop(0)
    with pytest.raises(IndexError):
        asyncio.run(parts.shell.adapt_timeouts_loop())
    assert parts.raft.done == [("set_timeouts", WAN), ("set_timeouts", LAN)]


def run_process(monkeypatch, *messages):
    """Send one message a second to a raft process in this one, and return its exit code and its messages."""
    monkeypatch.setattr(logging, "basicConfig", lambda **_: None)
    control, control_end = socket.socketpair()
    dialled, dialled_end = socket.socketpair()

    async def run():
        clock = SimpleNamespace(monotonic=asyncio.get_running_loop().time)
        monkeypatch.setattr("p2p.consensus.process.main_loop.time", clock)
        process = asyncio.create_task(run_raft_process(control_end, dialled_end))
        dialled.close()
        for message in messages:
            control.sendall(pipe_messages.encode_message(message))
            await asyncio.sleep(1)
        content = b"".join(iter(partial(control.recv, 1 << 16, socket.MSG_DONTWAIT), b""))  # raises without an EOF
        control.shutdown(socket.SHUT_WR)
        return await process, list(PipeDecoder(TO_CONTROL).feed(content))

    with control, dialled_end:
        return run_threadless(run())


@pytest.fixture
def start(tmp_path):
    load_or_create_key(tmp_path)
    (key,) = tmp_path.rglob("*.key")
    return StartRaft("c" * 32, "a", str(key), str(tmp_path / "raft"), ("a",), "lan", founded=True)


def test_a_restarted_process_continues_its_log_and_ignores_the_base(monkeypatch, start):
    base = InitialSnapshotChunk(5, b"base", last=True)
    for version in (6, 7):
        code, messages = run_process(monkeypatch, start, base, ProposePayload(1, b"command"), StopRaft())
        assert code == 0
        assert PayloadsCommitted(version, (b"command",)) in messages
        assert RaftProcessHeartbeat(()) in messages


def test_a_process_that_cannot_start_says_why(monkeypatch, start):
    Path(start.key_path).write_bytes(b"damaged")
    for messages, reason in [
        ([ResyncFromLeader()], "ResyncFromLeader before"),
        ([start, start], "instead of a base"),
        ([replace(start, founded=False)], "key file is damaged"),
    ]:
        code, (failure,) = run_process(monkeypatch, *messages)
        assert code == 1
        assert reason in failure.reason


def test_a_failed_process_accepts_writes_until_the_control_process_has_read_why(monkeypatch):
    """A write that fails closes the control process's transport, and with it the unread reason."""
    _, (failure,) = run_process(monkeypatch, ResyncFromLeader(), *[SetRaftPeers(())] * 10)
    assert "ResyncFromLeader before" in failure.reason


def test_log_lines_are_forwarded_unless_the_control_process_is_behind():
    pipe = FakePipe()
    for pipe.unread_bytes in (0, 1, UNREAD_BYTES_FEW):
        PipeLogHandler(pipe).emit(logging.makeLogRecord({"msg": "line", "levelno": logging.INFO}))
    assert pipe.said == [ForwardedLogLine(logging.INFO, "line")] * 2


def test_a_follower_sleeps_until_an_event_and_then_ticks_at_once():
    parts = Parts()
    runner = parts.shell
    parts.raft.next_tick_in_s = 1000
    parts.raft.may_lead = True
    parts.links.longest_round_trip_s = lambda: 0.2
    events = [
        partial(runner.on_connected, "b"),
        partial(runner.on_frame, "b", b""),
        partial(runner.on_disconnected, "b"),
        partial(runner.handle_control_message, ResyncFromLeader()),
    ]

    async def run():
        loops = [
            asyncio.create_task(loop())
            for loop in (runner.tick_loop, runner.pipe_heartbeat_loop, runner.adapt_timeouts_loop)
        ]
        for event in events:
            parts.raft.effects = [LEADS]
            await asyncio.sleep(2)
            assert parts.raft.effects
            event()
            await asyncio.sleep(0.001)
            assert not parts.raft.effects
        assert not any(loop.done() for loop in loops)

    run_threadless(run())
    assert ("resync_from_leader",) in parts.raft.done
    assert not parts.raft.may_lead, "no heartbeat was answered"
    assert parts.links.timing is WAN_LINKS
