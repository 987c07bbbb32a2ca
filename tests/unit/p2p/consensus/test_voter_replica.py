"""The control process' side of consensus over Raft, with a raft process that says what the test wants."""

import asyncio
import io
import logging
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest

from managers.log.log_format import RECORD_BYTES_MAX
from managers.state.ports import BusyError
from p2p.consensus import voter_replica
from p2p.consensus.process import pending_requests
from p2p.consensus.process.pending_requests import TAG_BYTES
from p2p.consensus.process.pipe_messages import (
    ControlHeartbeatReply,
    ForwardedLogLine,
    InitialSnapshotChunk,
    InstallSnapshotChunk,
    ProposePayload,
    RaftPeer,
    RaftProcessFailed,
    RaftProcessHeartbeat,
    RequestedSnapshotChunk,
    ResyncFromLeader,
    SetRaftPeers,
    SnapshotUnavailable,
    StartRaft,
    ToControl,
    ToRaft,
    VoterChangeAction,
    VoterChangeRequest,
    VoterChangeResponse,
)
from p2p.consensus.raft.effects import (
    DivergenceKind,
    PayloadsCommitted,
    ProposalFailed,
    RaftRole,
    SnapshotRequested,
    VoterDiverged,
    VoterStatus,
)
from p2p.consensus.voter_replica import APPLY_BATCH, RESTART_MAX_S, STABLE_RUN_S, STARTUP_S, RaftConsensus, VoterConfig
from ringrift_core.errors import RulesError, StorageError
from tests.support.system.threadless_loop import run_threadless
from tests.support.system.waiting import DEADLINE_S

State = tuple[bytes, ...]
TAG = bytes(TAG_BYTES)
VOTERS = ("a", "b", "c")
LEADS = VoterStatus(RaftRole.LEADER, "a", 1, quorum=True, voters=VOTERS, applied_version=0)
ALONE = VoterStatus(RaftRole.FOLLOWER, None, 1, quorum=False, voters=VOTERS, applied_version=0)
HEADLESS = VoterStatus(RaftRole.FOLLOWER, None, 2, quorum=True, voters=VOTERS, applied_version=0)


class History:
    """The state is every body; the result is how many came before."""

    def initial(self) -> State:
        return ()

    def apply(self, state: State, body: bytes) -> tuple[State, int]:
        return (*state, body), len(state)

    def dump(self, state: State) -> bytes:
        return b"\n".join(state)

    def load(self, content: bytes) -> State:
        if content == b"broken":
            raise StorageError("no state")
        return tuple(content.split(b"\n"))


class FakeChild:
    """A raft process in memory."""

    pid = 4711

    def __init__(self) -> None:
        self.told: list[ToRaft] = []
        self.says: asyncio.Queue[ToControl | None] = asyncio.Queue()
        self.reads = True
        self.ended = False

    def send(self, message: ToRaft) -> bool:
        if self.reads:
            self.told.append(message)
        return self.reads

    async def send_and_drain(self, message: ToRaft) -> None:
        self.told.append(message)

    async def read_messages(self) -> AsyncGenerator[ToControl]:
        while (message := await self.says.get()) is not None:
            yield message

    async def stop(self) -> None:
        self.ended = True
        self.says.put_nowait(None)

    def tell(self, *messages: ToControl | None) -> None:
        for message in messages:
            self.says.put_nowait(message)

    async def asked(self, kind: type, count: int = 1) -> Any:
        """The latest thing of a kind that it was told, once there are so many."""
        async with asyncio.timeout(DEADLINE_S):
            while len(found := [it for it in self.told if isinstance(it, kind)]) < count:  # noqa: ASYNC110
                await asyncio.sleep(0)
        return found[-1]


class Children:
    """All raft processes, in the order in which they are started; each says first what `greeting` holds."""

    def __init__(self) -> None:
        self.all: list[FakeChild] = []
        self.greeting: list[ToControl | None] = [LEADS]

    async def start(self) -> FakeChild:
        child = FakeChild()
        child.tell(*self.greeting)
        self.all.append(child)
        return child

    async def next(self, number: int) -> FakeChild:
        async with asyncio.timeout(DEADLINE_S):
            while len(self.all) < number:  # noqa: ASYNC110
                await asyncio.sleep(0)
        return self.all[number - 1]


@pytest.fixture
def children(monkeypatch) -> Children:
    found = Children()
    monkeypatch.setattr(voter_replica, "RaftChildProcess", found)
    monkeypatch.setattr(voter_replica, "RESTART_MIN_S", 0.0)
    return found


def consensus(**given: Any) -> RaftConsensus[State, int]:
    voter = VoterConfig("c-1", "a", Path("/k/node.key"), Path("/s/raft"), VOTERS)
    return RaftConsensus(History(), voter, **given)


def run(what: Callable[[RaftConsensus[State, int], FakeChild], Coroutine[Any, Any, None]], children: Children) -> None:
    """Run it with a consensus that is open and its first raft process."""

    async def live() -> None:
        async with consensus() as served:
            await what(served, children.all[0])
        assert children.all[-1].ended

    asyncio.run(live())


async def settled() -> None:
    """Everything that was said has been heard."""
    for _ in range(20):
        await asyncio.sleep(0)


def test_a_raft_process_is_told_who_it_is_and_nothing_secret(children):
    async def live() -> None:
        peers = (RaftPeer("b", ("10.0.0.2:8770",), bytes(32)),)
        made_in: list[threading.Thread] = []

        def dump() -> bytes:
            made_in.append(threading.current_thread())
            return b"x" * (1 << 20) + b"y"

        served = consensus(base=(7, dump))
        served.set_peers(peers)
        async with served:
            begin, *base, told = children.all[0].told
            assert begin == StartRaft("c-1", "a", "/k/node.key", "/s/raft", VOTERS, "lan", founded=True)
            assert base == [
                InitialSnapshotChunk(7, b"x" * (1 << 20), last=False),
                InitialSnapshotChunk(7, b"y", last=True),
            ]
            assert told == SetRaftPeers(peers)
            assert made_in != [threading.main_thread()], "the loop does not wait for it"

    asyncio.run(live())


def test_a_proposal_has_the_result_of_its_own_body(children):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        waiting = [asyncio.create_task(served.propose(b"same", DEADLINE_S)) for _ in range(2)]
        second = await child.asked(ProposePayload, 2)
        first = next(it for it in child.told if isinstance(it, ProposePayload))
        assert first.body != second.body
        assert first.body[TAG_BYTES:] == second.body[TAG_BYTES:] == b"same"
        child.tell(PayloadsCommitted(1, (second.body, TAG + b"of another node", first.body)))
        assert await asyncio.gather(*waiting) == [2, 0]
        assert (served.state, served.version) == ((b"same", b"of another node", b"same"), 3)

    run(what, children)


def test_a_proposal_that_is_in_no_log_is_tried_again_under_the_same_tag(children):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        waiting = asyncio.create_task(served.propose(b"x", DEADLINE_S))
        first = await child.asked(ProposePayload)
        child.tell(ProposalFailed(first.number, "no leader", maybe=False))
        second = await child.asked(ProposePayload, 2)
        assert second.body == first.body
        assert second.number != first.number
        child.tell(ProposalFailed(first.number, "said late", maybe=True), PayloadsCommitted(1, (second.body,)))
        assert await waiting == 0

    run(what, children)


def test_a_proposal_of_which_nobody_knows_is_told_so_and_not_tried_again(children):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        waiting = asyncio.create_task(served.propose(b"x", DEADLINE_S))
        first = await child.asked(ProposePayload)
        child.tell(ProposalFailed(first.number, "the leader has changed", maybe=True))
        with pytest.raises(StorageError, match="the leader has changed; the change may or may not have been saved"):
            await waiting
        child.tell(PayloadsCommitted(1, (first.body,)))
        assert await served.changed(0, DEADLINE_S) == 1
        assert len([it for it in child.told if isinstance(it, ProposePayload)]) == 1

    run(what, children)


def test_a_timeout_says_what_was_in_the_way(children, monkeypatch):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        with pytest.raises(TimeoutError, match=r"no answer in 0\.01 s; the change may or may not have been saved"):
            await served.propose(b"x", 0.01)
        child.tell(RaftProcessHeartbeat(("b",)), ALONE)
        await settled()
        with pytest.raises(TimeoutError, match="no majority of the 3 voters is connected; missing: c"):
            await served.propose(b"x", 0.01)
        child.reads = False
        monkeypatch.setattr(voter_replica, "SILENT_S", -1.0)
        with pytest.raises(TimeoutError, match="the raft process has not responded for"):
            await served.propose(b"x", 0.01)

    run(what, children)


def test_proposals_have_bounds(children, monkeypatch):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        with pytest.raises(RulesError, match="the maximum is"):
            await served.propose(bytes(RECORD_BYTES_MAX + 1), DEADLINE_S)
        monkeypatch.setattr(pending_requests, "WAITING_BYTES_MAX", 10)
        monkeypatch.setattr(pending_requests, "WAITING_MAX", 2)
        waiting = [asyncio.create_task(served.propose(b"12345", DEADLINE_S)) for _ in range(2)]
        last = await child.asked(ProposePayload, 2)
        for body in (b"", b"1"):
            with pytest.raises(BusyError, match="2 commands are waiting for the voters"):
                await served.propose(body, DEADLINE_S)
        child.tell(PayloadsCommitted(1, (last.body,)))
        await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
        with pytest.raises(BusyError):
            await served.propose(b"123456", DEADLINE_S)
        for task in waiting:
            task.cancel()
        await asyncio.wait(waiting)
        assert served._requests._waiting == {}
        assert served._requests._waiting_bytes == 0
        assert served._requests._in_flight == {}

    run(what, children)


def test_what_a_raft_process_tells_again_after_a_restart_is_applied_once(children):
    heard: list[bytes] = []

    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        served.on_applied(lambda _before, after, _result: heard.append(after[-1]))
        child.tell(InstallSnapshotChunk(0, b"", last=True), PayloadsCommitted(1, (TAG + b"1", TAG + b"2")), None)
        again = await children.next(2)
        assert child.ended
        again.tell(InstallSnapshotChunk(1, b"1", last=True), PayloadsCommitted(2, (TAG + b"2", TAG + b"3")))
        assert await served.changed(2, DEADLINE_S) == 3
        assert served.state == (b"1", b"2", b"3")
        assert heard == [b"1", b"2", b"3"]

    run(what, children)


def test_what_was_under_way_when_the_raft_process_ended_may_have_been_written(children):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        waiting = asyncio.create_task(served.propose(b"x", DEADLINE_S))
        lost = await child.asked(ProposePayload)
        wish = asyncio.create_task(served.add_voter("d"))
        await child.asked(VoterChangeRequest)
        child.tell(None)
        with pytest.raises(StorageError, match="the raft process has ended; the change may or may not have been saved"):
            await waiting
        with pytest.raises(StorageError, match="has ended"):
            await wish
        again = await children.next(2)
        next_one = asyncio.create_task(served.propose(b"y", DEADLINE_S))
        placed = await again.asked(ProposePayload)
        again.tell(PayloadsCommitted(1, (lost.body, placed.body)))
        assert await next_one == 1

    run(what, children)


def test_a_gap_in_what_is_told_ends_the_raft_process_and_nothing_of_it_is_applied(children):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        child.tell(PayloadsCommitted(2, (TAG + b"2",)))
        again = await children.next(2)
        again.tell(PayloadsCommitted(1, (TAG + b"1",)))
        assert await served.changed(0, DEADLINE_S) == 1
        assert served.state == (b"1",)

    run(what, children)


def test_a_dump_takes_the_place_of_the_state_and_is_told_as_a_jump_alone(children):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        served.on_snapshot(lambda version, before, after: jumps.append((version, len(before), len(after))))
        served.on_applied(lambda _before, after, _result: told.append(after[-1]))
        waiting = asyncio.create_task(served.propose(b"x", DEADLINE_S))
        await child.asked(ProposePayload)
        child.tell(InstallSnapshotChunk(5, b"1\n2\n3", last=False), InstallSnapshotChunk(5, b"\n4\n5", last=True))
        child.tell(PayloadsCommitted(6, (TAG + b"6",)))
        assert await served.changed(5, DEADLINE_S) == 6
        assert served.state == (b"1", b"2", b"3", b"4", b"5", b"6")
        assert (told, jumps) == ([b"6"], [(0, 0, 5)])
        with pytest.raises(StorageError, match="the change may or may not have been saved"):
            await waiting

    told: list[bytes] = []
    jumps: list[tuple[int, int, int]] = []
    run(what, children)


def test_a_leaders_dump_takes_back_what_does_not_count_any_more(children):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        jumps: list[tuple[int, State]] = []
        served.on_snapshot(lambda version, _before, after: jumps.append((version, after)))
        child.tell(PayloadsCommitted(1, (TAG + b"1", TAG + b"2", TAG + b"3")))
        child.tell(
            VoterDiverged("a", DivergenceKind.OVERRULED), InstallSnapshotChunk(1, b"1", last=True, rolls_back=True)
        )
        child.tell(PayloadsCommitted(2, (TAG + b"other",)))
        await served.changed(3, 0.1)
        assert (served.version, served.state, jumps) == (2, (b"1", b"other"), [(3, (b"1",))])
        assert "restored from an old backup" in served.outdated.reasons["a"]

    run(what, children)


def test_what_comes_before_the_first_standing_is_told_to_read_back_alone(children):
    children.greeting = [PayloadsCommitted(1, (TAG + b"old",)), LEADS, PayloadsCommitted(2, (TAG + b"new",))]
    told: list[tuple[str, bytes]] = []

    async def live() -> None:
        served = consensus(read_back=lambda _before, after, _result: told.append(("back", after[-1])))
        served.on_applied(lambda _before, after, _result: told.append(("news", after[-1])))
        async with served:
            assert served.version >= 1
            await served.changed(1, DEADLINE_S)

    asyncio.run(live())
    assert told == [("back", b"old"), ("news", b"new")]


def test_a_dump_is_given_of_the_version_that_is_wanted_and_of_no_other(children):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        child.tell(PayloadsCommitted(1, (TAG + b"1",)), SnapshotRequested(1))
        assert await child.asked(RequestedSnapshotChunk) == RequestedSnapshotChunk(1, b"1", last=True)
        child.tell(PayloadsCommitted(2, (TAG + b"2", TAG + b"3")), SnapshotRequested(2))
        assert await child.asked(SnapshotUnavailable) == SnapshotUnavailable(2)

    run(what, children)


def test_wishes_have_an_answer_or_a_reason(children, monkeypatch):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        for count, (call, wish, node, reason) in enumerate(
            (
                (lambda: served.add_voter("d"), VoterChangeAction.ADD, "d", ""),
                (lambda: served.remove_voter("b"), VoterChangeAction.REMOVE, "b", "not the leader"),
                (served.transfer_leadership, VoterChangeAction.TRANSFER, None, ""),
            ),
            1,
        ):
            task = asyncio.create_task(call())
            asked = await child.asked(VoterChangeRequest, count)
            assert (asked.action, asked.node) == (wish, node)
            child.tell(VoterChangeResponse(asked.number, reason))
            if reason:
                with pytest.raises(RulesError, match=reason):
                    await task
            else:
                await task
        monkeypatch.setattr(pending_requests, "CHANGE_S", 0.0)
        with pytest.raises(StorageError, match="no answer in 0 s"):
            await served.transfer_leadership("b")

    run(what, children)


def test_trouble_says_why_nothing_can_be_written(children, monkeypatch):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        assert served.write_problem == ""
        child.tell(HEADLESS)
        await settled()
        assert served.write_problem == ""  # an election takes its time
        monkeypatch.setattr(voter_replica, "LEADERLESS_S", -1.0)
        assert "no leader for 0 s" in served.write_problem
        child.tell(LEADS)
        await settled()
        assert served.write_problem == ""
        children.greeting = []
        child.tell(RaftProcessFailed("the disk is full", passing=False), None)
        await children.next(2)
        await settled()
        assert served.write_problem == "the raft process cannot work: the disk is full"  # until the next one has begun
        monkeypatch.setattr(voter_replica, "RESTART_MIN_S", DEADLINE_S)
        served_again = await children.next(2)
        monkeypatch.setattr(voter_replica, "STABLE_RUN_S", -1.0)
        served_again.tell(RaftProcessFailed("the disk is full", passing=False), None)
        await settled()
        assert served.write_problem == "the raft process cannot work: the disk is full"

    run(what, children)


def test_signs_of_life_are_answered_with_whether_this_node_may_lead(children):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        child.tell(RaftProcessHeartbeat(("b",)))
        assert await child.asked(ControlHeartbeatReply) == ControlHeartbeatReply(may_lead=True)
        served.may_lead = False
        child.tell(RaftProcessHeartbeat(("b",)))
        assert await child.asked(ControlHeartbeatReply, 2) == ControlHeartbeatReply(may_lead=False)

    run(what, children)


def test_standings_are_told_and_the_end_of_a_raft_process_too(children):
    heard: list[VoterStatus | None] = []

    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        served.add_status_listener(heard.append)
        child.tell(HEADLESS, None)
        await children.next(2)
        await settled()
        assert heard == [HEADLESS, None, LEADS]
        assert served.voter_status == LEADS

    run(what, children)


def test_a_raft_process_that_cannot_work_here_lets_nobody_enter(children):
    children.greeting = [RaftProcessFailed("the log is damaged", passing=False), None]

    async def live() -> None:
        with pytest.raises(StorageError, match="the raft process cannot work: the log is damaged"):
            async with consensus():
                pass

    asyncio.run(live())
    assert [it.ended for it in children.all] == [True]


def test_one_whose_folder_is_about_to_be_given_up_is_tried_again(children):
    async def live() -> None:
        children.greeting = [RaftProcessFailed("process 1 is using the log in this folder", passing=True), None]
        entering = asyncio.create_task(consensus().__aenter__())
        await children.next(2)
        children.greeting = [LEADS]
        served = await entering
        await served.__aexit__(None, None, None)

    asyncio.run(live())


def test_a_dump_that_cannot_be_read_is_no_state(children):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        child.tell(PayloadsCommitted(1, (TAG + b"1",)), InstallSnapshotChunk(5, b"broken", last=True))
        await children.next(2)
        assert served.state == (b"1",)

    run(what, children)


def test_a_listener_that_raises_ends_the_service(children):
    def raising(_before: State, _after: State, _result: int) -> None:
        raise ZeroDivisionError

    async def live() -> None:
        async with consensus() as served:
            served.on_applied(raising)
            children.all[0].tell(PayloadsCommitted(1, (TAG + b"1",)))
            await served.changed(5, DEADLINE_S)

    with pytest.raises(BaseExceptionGroup) as caught:
        asyncio.run(live())
    assert caught.group_contains(ZeroDivisionError)


def test_once_closed_it_takes_nothing(children):
    async def live() -> None:
        async with consensus() as served:
            waiting = asyncio.create_task(served.propose(b"x", DEADLINE_S))
            await children.all[0].asked(ProposePayload)
        with pytest.raises(StorageError, match="the log was closed; the change may or may not have been saved"):
            await waiting
        with pytest.raises(StorageError, match="the log is closed"):
            await served.propose(b"x", DEADLINE_S)

    asyncio.run(live())


def test_a_body_that_is_shorter_than_a_tag_is_applied_like_any_other(children):
    async def what(served: RaftConsensus[State, int], child: FakeChild) -> None:
        child.tell(PayloadsCommitted(1, (b"", b"abc")))
        assert await served.changed(1, DEADLINE_S) == 2
        assert served.state == (b"", b"")

    run(what, children)


def test_restarts_back_off_until_a_process_has_run_for_a_while(children, monkeypatch):
    monkeypatch.setattr(voter_replica, "RESTART_MIN_S", 1)

    async def live():
        await asyncio.sleep(100)
        async with consensus() as served:
            for ran_s, pause_s in [(0, 1), (0, 2), (2 * STABLE_RUN_S, 1)]:
                await asyncio.sleep(ran_s)
                children.all[-1].tell(None)
                await asyncio.sleep(pause_s - 0.1)
                assert (served.raft_process_pid, served.voter_status, served.connected_peers) == (None, None, ())
                assert served.write_problem == "the raft process has ended"
                connection = io.BytesIO()
                served.accept_connection(connection)
                assert connection.closed
                await asyncio.sleep(0.2)
                assert (served.raft_process_pid, served.leader_term) == (FakeChild.pid, 1)

    run_threadless(live())


@pytest.mark.parametrize(
    ("greeting", "waited_s"),
    [
        ([], STARTUP_S + RESTART_MAX_S),
        ([RaftProcessFailed("locked", passing=True), None], STARTUP_S + RESTART_MAX_S / 2),
        ([RaftProcessFailed("damaged", passing=False), None], 0),
    ],
)
def test_a_start_waits_for_a_silent_process_or_a_locked_folder_but_not_forever(
    children, monkeypatch, greeting, waited_s
):
    monkeypatch.setattr(voter_replica, "RESTART_MIN_S", RESTART_MAX_S / 2)
    children.greeting = greeting

    async def live():
        await asyncio.sleep(100)
        served = consensus()
        assert "not been started" in served.write_problem
        with pytest.raises(StorageError, match=r"the raft process \w"):
            await served.__aenter__()
        assert children.all[-1].ended
        return asyncio.get_running_loop().time() - 100

    assert run_threadless(live()) == waited_s


def test_the_time_without_a_leader_counts_from_its_loss(children):
    async def live():
        async with consensus() as served:
            for status in (LEADS, LEADS, HEADLESS, HEADLESS):
                await asyncio.sleep(10)
                children.all[0].tell(status)
            await asyncio.sleep(1)
            assert "no leader for 11 s" in served.write_problem
            assert served.leader_term is None

    run_threadless(live())


@pytest.mark.parametrize("problem", ["too large", "fails", "busy"])
def test_the_raft_process_learns_that_a_snapshot_will_not_come(children, monkeypatch, problem):
    if problem == "too large":
        monkeypatch.setattr(voter_replica, "STATE_BYTES_MAX", -1)
    if problem == "fails":
        monkeypatch.setattr(History, "dump", lambda history, _state: history.load(b"broken"))

    async def live():
        async with consensus():
            for _ in range(2):
                children.all[0].tell(*[SnapshotRequested(0)] * (2 if problem == "busy" else 1))
                await asyncio.sleep(1)

    run_threadless(live())
    assert children.all[0].told.count(SnapshotUnavailable(0)) == 2


def test_new_peers_and_resyncs_reach_the_raft_process_and_its_log_lines_come_back(children, caplog):
    peers = (RaftPeer("b", (), bytes(32)),)

    async def live():
        async with consensus() as served:
            served.set_peers(peers)
            served.renew()
            children.all[0].tell(ForwardedLogLine(logging.WARNING, "the disk is slow"))
            await asyncio.sleep(1)

    run_threadless(live())
    assert children.all[0].told[-2:] == [SetRaftPeers(peers), ResyncFromLeader()]
    assert caplog.messages == ["the disk is slow"]


@pytest.mark.parametrize(
    ("update", "woken_at_version"),
    [
        (PayloadsCommitted(1, (TAG,)), 1),
        (InstallSnapshotChunk(5, b"", last=True), 5),
        (PayloadsCommitted(1, (TAG,) * 10 * APPLY_BATCH), 5 * APPLY_BATCH),
    ],
)
def test_waiters_wake_at_once_even_within_a_long_batch(children, update, woken_at_version):
    async def live():
        async with consensus() as served:
            children.all[0].tell(update)
            assert 0 < await served.changed(0, 10) <= woken_at_version
            assert asyncio.get_running_loop().time() == 0

    run_threadless(live())
