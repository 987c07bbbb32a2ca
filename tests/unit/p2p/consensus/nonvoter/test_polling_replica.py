"""Nodes that do not vote: they have the voters' state to the byte, and write through them."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

import pytest

from managers.log.local_consensus import LocalConsensus
from managers.state.cluster_state import SMALL_CLUSTER_MAX, ClusterState, CommandResult
from managers.state.commands import (
    CommandEnvelope,
    CommandPayload,
    HaltAll,
    InitClusterId,
    Join,
    ResumeAll,
    SetVoters,
    TakeRole,
    encode,
)
from managers.state.ports import BusyError
from managers.state.records.members import LEADER
from managers.state.state_machine import StateMachine
from p2p.consensus.nonvoter import polling_replica as following_module
from p2p.consensus.nonvoter.codec import RecordBatch, WatchSnapshotChunk, decode_response
from p2p.consensus.nonvoter.codec import encode_response as form_of
from p2p.consensus.nonvoter.polling_replica import (
    COMMAND_BYTES_MAX,
    TRY_S,
    NonVoterConsensus,
    NonVoterTiming,
    NoVoterReachedError,
    ProposeResponse,
)
from p2p.consensus.nonvoter.state_backup import read_state_copy
from p2p.consensus.nonvoter.watch_feed import WatchFeed, WatchFeedLimits, WatchRequest
from p2p.membership.voters.monitor import VoterMonitor
from p2p.transport.client.signed_calls import CallRefusedError, UnreachableError
from ringrift_core.errors import InvalidArgumentError, StorageError
from tests.support.system.threadless_loop import run_threadless
from tests.support.system.virtual_time import run_virtual
from tests.support.system.waiting import DEADLINE_S, until

TIMING = NonVoterTiming(
    wait_s=2.0, interval_min_s=0.0, pause_min_s=0.001, pause_max_s=0.01, startup_s=DEADLINE_S, behind_s=0.05
)
SLOW_BYTES_S = 125_000  # 1 Mbit/s
SMALL = WatchFeedLimits(records_max=5, response_bytes_max=300)


@dataclass
class Voters:
    """Voters that share one state, and are asked without a network."""

    consensus: LocalConsensus[ClusterState, CommandResult]
    feeds: dict[str, WatchFeed[ClusterState]]
    down: set[str] = field(default_factory=set)
    refuse: dict[str, CallRefusedError] = field(default_factory=dict)
    asked: list[str] = field(default_factory=list)
    paths: list[str] = field(default_factory=list)
    at_once: int = 0
    at_once_max: int = 0
    sequence: int = 0
    lost: int = 0  # answers to proposals that are lost

    async def request(
        self, node: str, method: str, path: str, body: bytes = b"", *, timeout_s: float, bytes_max: int
    ) -> bytes:
        self.asked.append(f"{node} {path.partition('?')[0]}")
        self.paths.append(path)
        if node in self.down or node not in self.feeds:
            raise UnreachableError(node, "it is down")
        if node in self.refuse:
            raise self.refuse[node]
        if method == "POST":
            result = await self.consensus.propose(body, timeout_s)
            if self.lost:
                self.lost -= 1
                raise UnreachableError(node, "the connection broke off")
            return ProposeResponse(result=result, version=self.consensus.version).model_dump_json().encode()
        said = {name: int(values[0]) for name, values in parse_qs(urlsplit(path).query).items()}
        dump = (said["dump"], said["offset"]) if "dump" in said else None
        self.at_once += 1
        self.at_once_max = max(self.at_once_max, self.at_once)
        try:
            answer = await self.feeds[node].answer(WatchRequest(said["since"], said["wait"], dump))
        finally:
            self.at_once -= 1
        assert len(answer) <= bytes_max
        return answer

    async def do(self, body: CommandPayload, client: str = "a") -> CommandResult:
        self.sequence += 1
        command = CommandEnvelope(client=client, sequence=self.sequence, at=1000.0, body=body)
        result = await self.consensus.propose(encode(command), DEADLINE_S)
        assert result.accepted, result.reason
        return result


@asynccontextmanager
async def voters(*names: str, settings: WatchFeedLimits | None = None) -> AsyncIterator[Voters]:
    machine = StateMachine()
    async with LocalConsensus(machine, None) as consensus:
        feeds = {name: WatchFeed(consensus, machine.dump, settings) for name in names}
        found = Voters(consensus, feeds)
        await found.do(InitClusterId(cluster_id="c" * 32))
        yield found


def following(
    found: Voters, timing: NonVoterTiming = TIMING, *, node: str = "w", chance: float = 0.0, copy: Path | None = None
):
    return NonVoterConsensus(StateMachine(), found, tuple(found.feeds), node, lambda: chance, timing, copy)


async def caught_up(follower: NonVoterConsensus, found: Voters) -> None:
    while follower.version < found.consensus.version:
        assert await follower.changed(follower.version, DEADLINE_S) > 0
    machine = StateMachine()
    assert machine.dump(follower.state) == machine.dump(found.consensus.state)


def joining(number: int) -> Join:
    return Join(node=f"n{number}", session=1, cores=1, raft_address=f"n{number}:8771")


def command(body: CommandPayload, sequence: int = 1) -> bytes:
    return encode(CommandEnvelope(client="w/1/X", sequence=sequence, at=1000.0, body=body))


def test_a_follower_has_the_state_of_the_voters_to_the_byte():
    async def run() -> None:
        async with voters("v1") as found:
            for number in range(20):
                await found.do(joining(number))
            told: list[CommandResult] = []
            async with following(found) as follower:
                assert follower.leader_term is None
                follower.on_applied(lambda _before, _after, result: told.append(result))
                await caught_up(follower, found)
                for number in range(20, 40):
                    await found.do(joining(number))
                await caught_up(follower, found)
            assert [it.seq for it in told] == list(range(22, 42))
            assert found.at_once_max == 1

    asyncio.run(run())


def test_a_voter_that_has_vanished_is_left_as_soon_as_somebody_doubts_it():
    async def run() -> None:
        async with voters("v1", "v2") as found, following(found, replace(TIMING, wait_s=2 * DEADLINE_S)) as follower:
            await caught_up(follower, found)
            await until(lambda: found.at_once == 1)
            (asked, _) = found.asked[-1].split()
            other = "v2" if asked == "v1" else "v1"
            follower.leave_voter(other)  # it is not asked now
            await asyncio.sleep(0.01)
            assert found.asked[-1].startswith(asked)
            found.down.add(asked)
            follower.leave_voter(asked)
            await until(lambda: found.asked[-1].startswith(other))
            await found.do(joining(1))
            await caught_up(follower, found)

    asyncio.run(run())


def test_a_slow_request_does_not_cut_a_follower_off_from_the_only_voter(monkeypatch):
    monkeypatch.setattr("p2p.consensus.nonvoter.polling_replica.SILENT_S", 0)

    async def run() -> None:
        async with voters("v1") as group, following(group, replace(TIMING, wait_s=2 * DEADLINE_S)) as follower:
            await caught_up(follower, group)
            await until(lambda: group.at_once == 1)
            consensus = SimpleNamespace(engine=follower, state=follower.state)
            VoterMonitor(SimpleNamespace(name="follower"), consensus, None, float).on_leader_unresponsive("v1")
            await asyncio.sleep(0.01)
            assert not follower.write_problem

    asyncio.run(run())


def test_a_doubt_while_the_state_is_loaded_changes_nothing():
    async def run() -> None:
        async with voters("v1", settings=SMALL) as found:
            for number in range(20):
                await found.do(joining(number))
            follower, ask = following(found), found.request

            async def doubted(node: str, method: str, path: str, body: bytes = b"", **limits: float) -> bytes:
                if "offset=" in path:  # a further part of the snapshot
                    follower.leave_voter(node)
                return await ask(node, method, path, body, **limits)

            found.request = doubted
            async with follower:
                await caught_up(follower, found)
            assert any("offset=" in path for path in found.paths)

    asyncio.run(run())


def test_a_follower_keeps_a_copy_on_its_disk_and_tells_the_voters(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(following_module, "COPY_S", 0.01)

    async def run() -> None:
        path = tmp_path / "copy" / "state"
        async with voters("v1") as found, following(found, copy=path) as follower:
            await until(path.exists)
            await found.do(joining(1))
            await caught_up(follower, found)
            await until(lambda: f"copied={follower.version}" in found.paths[-1])
            copy = read_state_copy(path)
            assert copy is not None
            assert StateMachine().load(copy.content) == follower.state
            assert copy.version == follower.version
            monkeypatch.setattr(following_module, "write_state_copy", full)
            await found.do(joining(2))
            await caught_up(follower, found)
            await asyncio.sleep(0.05)
            assert "copied=2" in found.paths[-1], "a full disk costs the copy only"
        assert [it.name for it in path.parent.iterdir()] == ["state"]

    def full(*_: object) -> int:
        raise StorageError("the disk is full")

    asyncio.run(run())


def test_a_dump_comes_in_parts_and_records_in_answers_that_fit():
    async def run() -> None:
        async with voters("v1", settings=SMALL) as found:
            for number in range(30):
                await found.do(joining(number))
            async with following(found) as follower:
                await caught_up(follower, found)
                assert len([it for it in found.asked if "watch" in it]) > 10
                for number in range(30, 34):  # more than one answer
                    await found.do(joining(number))
                await caught_up(follower, found)

    asyncio.run(run())


def test_at_1_mbit_per_second_a_part_of_a_dump_comes_before_the_follower_gives_up():
    timing = NonVoterTiming()
    assert WatchFeedLimits().response_bytes_max / SLOW_BYTES_S < min(timing.startup_s, timing.wait_s + timing.slack_s)


def test_who_has_fallen_behind_what_is_kept_gets_a_dump():
    async def run() -> None:
        async with voters("v1", settings=SMALL) as found:
            since = found.consensus.version
            for number in range(SMALL.records_max):
                await found.do(joining(number))
            feed = found.feeds["v1"]
            assert isinstance(decode_response(await feed.answer(WatchRequest(since))), RecordBatch)
            assert isinstance(decode_response(await feed.answer(WatchRequest(since - 1))), WatchSnapshotChunk)
            assert isinstance(decode_response(await feed.answer(WatchRequest(0))), WatchSnapshotChunk)
            assert isinstance(
                decode_response(await feed.answer(WatchRequest(found.consensus.version + 9))), WatchSnapshotChunk
            )

    asyncio.run(run())


def test_the_same_bytes_serve_all_who_wait_for_a_version_and_too_many_are_refused():
    async def run() -> None:
        async with voters("v1", settings=WatchFeedLimits(waiters_max=3)) as found:
            feed, version = found.feeds["v1"], found.consensus.version
            tasks = [asyncio.ensure_future(feed.answer(WatchRequest(version, DEADLINE_S))) for _ in range(3)]
            await until(lambda: feed.waiters == 3)
            with pytest.raises(BusyError):
                await feed.answer(WatchRequest(version, DEADLINE_S))
            await found.do(joining(1))
            answers = await asyncio.gather(*tasks)
            assert all(it is answers[0] for it in answers)
            assert feed.waiters == 0

    asyncio.run(run())


def test_an_answer_is_made_anew_for_a_new_version_and_holds_what_fits():
    async def run() -> None:
        async with voters("v1", settings=WatchFeedLimits(response_bytes_max=700)) as found:
            feed, version, counts = found.feeds["v1"], found.consensus.version, []
            for number in range(5):
                await found.do(joining(number))
                news = decode_response(await feed.answer(WatchRequest(version)))
                assert isinstance(news, RecordBatch)
                counts.append(len(news.payloads))
            assert counts[:2] == [1, 2]
            assert counts[-1] < 5

    asyncio.run(run())


def test_a_state_that_was_installed_ends_what_was_kept():
    async def run() -> None:
        async with voters("v1") as found:
            feed, version = found.feeds["v1"], found.consensus.version
            found.consensus._set_initial_state(found.consensus.state, version + 100)
            assert isinstance(decode_response(await feed.answer(WatchRequest(version))), WatchSnapshotChunk)
            assert isinstance(decode_response(await feed.answer(WatchRequest(version + 50))), WatchSnapshotChunk)
            await found.do(joining(1))
            assert isinstance(decode_response(await feed.answer(WatchRequest(version + 99))), WatchSnapshotChunk)
            news = decode_response(await feed.answer(WatchRequest(version + 100)))
            assert isinstance(news, RecordBatch)
            assert (news.first, len(news.payloads)) == (version + 101, 1)

    asyncio.run(run())


def test_where_one_voter_fails_the_next_one_is_watched():
    async def run() -> None:
        async with voters("v1", "v2") as found, following(found) as follower:
            await caught_up(follower, found)
            found.down = {"v1"}
            await found.do(joining(1))
            await caught_up(follower, found)
            found.down = {"v2"}
            await found.do(joining(2))
            await caught_up(follower, found)
            assert follower.write_problem == ""
            assert found.at_once_max == 1

    asyncio.run(run())


def test_the_voters_of_the_state_are_asked_then_the_leader_then_the_contacts():
    async def run() -> None:
        async with voters("v1") as found, following(found) as follower:
            assert follower.voters == ("v1",)
            await found.do(joining(1))
            await found.do(TakeRole(role=LEADER, node="n1", session=1, lease_s=60.0))
            await caught_up(follower, found)
            assert follower.voters == ("n1",)
            found.feeds["n1"] = found.feeds["v1"]
            await found.do(joining(2))
            await found.do(SetVoters(voters=("n1", "n2")))
            await caught_up(follower, found)
            assert follower.voters == ("n1", "n2")

    asyncio.run(run())


@pytest.mark.parametrize(("members", "followed"), [(SMALL_CLUSTER_MAX, "n1"), (SMALL_CLUSTER_MAX + 1, "n2")])
def test_in_a_large_cluster_the_leader_is_followed_only_if_no_other_voter_answers(members: int, followed: str):
    async def run() -> None:
        async with voters("n1", "n2") as found:
            for number in range(members):
                await found.do(joining(number))
            await found.do(TakeRole(role=LEADER, node="n1", session=1, lease_s=60.0))
            await found.do(SetVoters(voters=("n1", "n2")))
            async with following(found) as follower:
                await until(lambda: len(found.asked) > 1)
                assert found.asked[1] == f"{followed} /cluster/watch"
                found.down = {"n2"}
                for body in (HaltAll(by="a", reason="b"), ResumeAll(by="a")):
                    await found.do(body)
                    await caught_up(follower, found)

    asyncio.run(run())


def test_a_newcomer_asks_its_contacts_in_order_and_then_any_voter():
    async def run() -> None:
        async with voters("n1", "n2", *(f"other{number}" for number in range(8))) as found:
            for number in (1, 2):
                await found.do(joining(number))
            await found.do(SetVoters(voters=("n1", "n2")))
            async with following(found, chance=0.9):
                await until(lambda: len(found.asked) > 1)
            assert found.asked[:2] == ["n1 /cluster/watch", "n2 /cluster/watch"]

    asyncio.run(run())


def test_what_is_proposed_is_answered_when_it_is_applied_here():
    async def run() -> None:
        async with voters("v1") as found, following(found) as follower:
            result = await follower.propose(command(joining(7)), DEADLINE_S)
            assert result.accepted
            assert "n7" in follower.state.members
            refused = await follower.propose(command(ResumeAll(by="x"), 2), DEADLINE_S)
            assert not refused.accepted

    asyncio.run(run())


def test_a_proposal_whose_answer_is_lost_takes_effect_once():
    async def run() -> None:
        async with voters("v1", "v2") as found, following(found) as follower:
            found.lost = 1
            seq = found.consensus.state.seq
            assert (await follower.propose(command(HaltAll(by="x", reason="r")), DEADLINE_S)).accepted
            assert found.consensus.state.seq == seq + 1

    asyncio.run(run())


def test_a_command_without_the_right_to_it_comes_back_refused():
    async def run() -> None:
        async with voters("v1") as found, following(found) as follower:
            found.refuse["v1"] = CallRefusedError("v1", 403, "not_allowed", "w may not halt", {})
            result = await follower.propose(command(HaltAll(by="x", reason="r")), DEADLINE_S)
            assert (result.accepted, "may not halt" in result.reason) == (False, True)

    asyncio.run(run())


@pytest.mark.parametrize(
    ("refused", "error"),
    [
        (CallRefusedError("v1", 503, "busy", "too many", {}), BusyError),
        (CallRefusedError("v1", 503, "unavailable", "no majority of the voters", {}), StorageError),
        (UnreachableError("v1", "it is down"), StorageError),
    ],
)
def test_what_no_voter_takes_is_said_with_the_reason(refused: CallRefusedError, error: type[Exception]):
    async def run() -> None:
        async with voters("v1") as found, following(found) as follower:
            found.refuse["v1"] = refused
            with pytest.raises(error, match=str(refused).partition(":")[2].strip().partition(" (")[0]):
                await follower.propose(command(joining(1)), DEADLINE_S)

    asyncio.run(run())


def test_trouble_names_the_voters_that_were_not_reached_and_for_how_long(monkeypatch: pytest.MonkeyPatch):
    async def run() -> None:
        monkeypatch.setattr("p2p.consensus.nonvoter.polling_replica.SILENT_S", 0.0)
        async with voters("v1", "v2") as found, following(found) as follower:
            found.down = {"v1", "v2"}
            await found.do(joining(1))  # ends the poll that is on its way
            await until(lambda: len(follower._contact.failures) == 2)
            assert follower.write_problem.startswith("no voter has responded for 0 s: v")
            assert "v1 (v1: it is down)" in follower.write_problem

    asyncio.run(run())


def test_a_cluster_in_which_nothing_happens_is_no_trouble(monkeypatch: pytest.MonkeyPatch):
    """A question without news is answered later than silence would be trouble."""

    async def run() -> None:
        monkeypatch.setattr("p2p.consensus.nonvoter.polling_replica.SILENT_S", 0.0)
        async with voters("v1") as found, following(found) as follower:
            await caught_up(follower, found)
            assert follower.write_problem == ""

    asyncio.run(run())


def test_without_a_voter_a_node_does_not_begin():
    async def run() -> None:
        async with voters("v1") as found:
            found.down = {"v1"}
            with pytest.raises(NoVoterReachedError, match="v1: v1: it is down"):
                async with following(found, NonVoterTiming(startup_s=0.05, pause_min_s=0.001)):
                    pass

    asyncio.run(run())


def test_a_voter_that_is_behind_takes_nothing_back_unless_all_are_for_long():
    async def run() -> None:
        async with voters("v1") as ahead, voters("v2") as behind:
            await ahead.do(joining(1))
            await ahead.do(joining(2))
            calls = Voters(ahead.consensus, {**ahead.feeds, **behind.feeds})
            timing = NonVoterTiming(wait_s=0.0, interval_min_s=0.0, pause_min_s=0.001, pause_max_s=0.002, behind_s=1e9)
            async with following(calls, timing) as follower:
                version = follower.version
                calls.down = {"v1"}
                await until(lambda: "v2" in follower._contact.failures)
                assert "older than" in follower._contact.failures["v2"]
                assert follower.version == version
                follower._timing = replace(timing, behind_s=0.01)
                await until(lambda: follower.version != version)
                assert follower.version == behind.consensus.version

    asyncio.run(run())


def test_a_state_that_is_not_the_voters_is_loaded_anew_also_if_theirs_is_older():
    async def live() -> None:
        async with voters("v") as found, following(found) as follower:
            follower._apply(command(HaltAll(reason="never agreed on", by="w")))
            follower._apply(command(ResumeAll(by="w"), 2))
            follower.renew()
            await until(lambda: follower.version == found.consensus.version)
            await found.do(HaltAll(reason="agreed on", by="a"))
            await caught_up(follower, found)

    asyncio.run(live())


@pytest.mark.parametrize(
    "wrong",
    [
        lambda version: form_of(RecordBatch(version + 2, (b"x",))),
        lambda version: form_of(WatchSnapshotChunk(version + 5, 10, 3, b"abc")),
        lambda version: form_of(WatchSnapshotChunk(version + 5, 3, 0, b"{}}")),
        lambda _: b"\xc1",
        lambda _: b"",
    ],
)
def test_an_answer_that_does_not_fit_changes_nothing_and_the_next_voter_is_asked(wrong: Callable[[int], bytes]):
    class Liar:
        def __init__(self, version: int) -> None:
            self.content = wrong(version)

        async def answer(self, _wanted: WatchRequest) -> bytes:
            return self.content

    async def run() -> None:
        async with voters("v1") as found, following(found) as follower:
            found.feeds["v2"] = Liar(follower.version)  # type: ignore[assignment]
            follower._contacts = ("v2", "v1")
            follower._contact.turn = 0
            await found.do(joining(1))
            await caught_up(follower, found)

    asyncio.run(run())


def test_a_dump_that_comes_later_is_told_as_a_jump():
    async def run() -> None:
        async with voters("v1", settings=SMALL) as found, following(found) as follower:
            jumps: list[tuple[int, int, int]] = []
            follower.on_snapshot(lambda version, before, after: jumps.append((version, before.seq, after.seq)))
            version = follower.version
            found.down = {"v1"}
            for number in range(SMALL.records_max + 2):
                await found.do(joining(number))
            found.down = set()
            await caught_up(follower, found)
            assert jumps == [(version, 1, 1 + SMALL.records_max + 2)]

    asyncio.run(run())


def test_a_follower_in_a_large_cluster_asks_seldom_but_does_not_wait_for_its_own_commands():
    async def run() -> None:
        async with voters("v1") as found:
            await found.do(joining(0))
            async with following(found, replace(TIMING, polls_per_s=1e-4, interval_max_s=3600.0)) as follower:
                for number in range(1, 20):
                    await found.do(joining(number))
                assert found.asked == ["v1 /cluster/watch"]
                assert (await follower.propose(command(joining(20)), DEADLINE_S)).accepted
                assert len(follower.state.members) == 21

    asyncio.run(run())


def test_a_refused_command_does_not_delay_an_accepted_one(monkeypatch):
    async def run() -> None:
        async with voters("v1") as found:
            await found.do(joining(0))
            async with following(found, replace(TIMING, interval_min_s=2.0, polls_per_s=1e-4)) as follower:
                accepted = asyncio.create_task(follower.propose(command(joining(1)), timeout_s=3.0))
                await asyncio.sleep(1)
                found.refuse["v1"] = CallRefusedError("v1", 403, "not_allowed", "w may not halt", {})
                await follower.propose(command(HaltAll(by="x", reason="r")), DEADLINE_S)
                found.refuse.clear()
                assert (await accepted).accepted

    monkeypatch.setattr(asyncio, "to_thread", lambda call, *args: asyncio.sleep(0, call(*args)))
    run_virtual(run())


def test_proposals_are_bounded_and_refused_once_the_replica_has_stopped(monkeypatch):
    monkeypatch.setattr(following_module, "WAITING_MAX", 1)

    async def run():
        async with voters("v1") as group:
            async with following(group) as follower:
                with pytest.raises(InvalidArgumentError, match="too large"):
                    await follower.propose(bytes(COMMAND_BYTES_MAX + 1), 5)
                for sequence in (1, 2):
                    proposals = (follower.propose(command(joining(sequence), sequence), 5) for _ in range(2))
                    first, second = await asyncio.gather(*proposals, return_exceptions=True)
                    assert first.accepted
                    assert isinstance(second, BusyError)
            with pytest.raises(StorageError, match="has stopped"):
                await follower.propose(b"", 5)

    run_threadless(run())


class ScriptedVoters:
    """Sends one response after the other, each after a delay, and then none."""

    def __init__(self, *responses, delay_s=0):
        self.responses = list(responses)
        self.delay_s = delay_s
        self.calls = []
        timing = NonVoterTiming(pause_min_s=1, pause_max_s=4, startup_s=15, interval_min_s=0.5)
        self.follower = NonVoterConsensus(StateMachine(), self, ["v1", "v2", "v3"], "w", lambda: 0.25, timing)

    async def request(self, node, _method, path, _body=b"", *, timeout_s, bytes_max):
        self.calls.append(
            SimpleNamespace(node=node, path=path, timeout_s=timeout_s, at=asyncio.get_running_loop().time())
        )
        if not self.responses:
            await asyncio.Event().wait()
        response = self.responses.pop(0)
        await asyncio.sleep(self.delay_s)
        if isinstance(response, Exception):
            raise response
        return response if isinstance(response, bytes) else form_of(response)

    async def follow(self):
        async with self.follower:
            await asyncio.sleep(5)


EMPTY_STATE = StateMachine().dump(ClusterState())
WHOLE_SNAPSHOT = WatchSnapshotChunk(1, len(EMPTY_STATE), 0, EMPTY_STATE)
FIRST_PART = replace(WHOLE_SNAPSHOT, content=EMPTY_STATE[:5])
LAST_PART = replace(WHOLE_SNAPSHOT, offset=5, content=EMPTY_STATE[5:])


def test_the_pause_grows_while_all_voters_refuse_and_their_codes_are_reported():
    group = ScriptedVoters(*[CallRefusedError("v", 403, "removed", "no", {})] * 12)
    with pytest.raises(NoVoterReachedError) as failure:
        run_threadless(group.follow())
    assert failure.value.codes == {"removed"}
    assert [call.at for call in group.calls if call.node == "v1"] == [0, 0.75, 2.25, 5.25, 8.25]


def test_each_part_of_the_first_snapshot_extends_the_time_to_start():
    group = ScriptedVoters(FIRST_PART, LAST_PART, delay_s=10)
    run_threadless(group.follow())
    assert group.follower.version == 1


@pytest.mark.parametrize(
    ("second_part", "reason"),
    [
        (replace(LAST_PART, version=2), "do not fit"),
        (replace(LAST_PART, content=b""), "part is empty"),
        (RecordBatch(1, ()), "no longer has"),
    ],
)
def test_a_snapshot_that_breaks_off_is_not_loaded(second_part, reason):
    with pytest.raises(NoVoterReachedError, match=reason):
        run_threadless(ScriptedVoters(FIRST_PART, second_part).follow())


def test_polls_keep_their_distance_and_only_the_first_one_to_a_voter_is_short():
    group = ScriptedVoters(WHOLE_SNAPSHOT, RecordBatch(2, ()), UnreachableError("v1", "down"))
    run_threadless(group.follow())
    polls = [(call.node, call.at, parse_qs(call.path)["wait"]) for call in group.calls[1:]]
    assert polls == [("v1", 0.5, ["15"]), ("v1", 1, ["15"]), ("v2", 1, ["2"])]
    assert all(call.timeout_s > 15 for call in group.calls)


def test_a_proposal_gives_each_voter_a_limited_part_of_its_time_and_lists_their_failures():
    group = ScriptedVoters(WHOLE_SNAPSHOT, delay_s=2)

    async def run():
        async with group.follower:
            await asyncio.sleep(1)
            group.responses = [b"garbage", UnreachableError("v2", "down"), CallRefusedError("v3", 503, "busy", "", {})]
            await group.follower.propose(b"", TRY_S + 1)

    with pytest.raises(StorageError, match="v1: its response is not a valid result; v2: down; v3"):
        run_threadless(run())
    assert [(call.node, TRY_S - call.timeout_s) for call in group.calls[2:]] == [("v1", 0), ("v2", 1), ("v3", 3)]


def test_a_large_state_is_copied_less_often_and_a_failure_is_logged_once(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(following_module, "COPY_BYTES_PER_S", 1)
    path = tmp_path / "copy"

    async def run():
        async with voters("v1") as group, following(group, NonVoterTiming(wait_s=1000), copy=path):
            await asyncio.sleep(1)
            interval_s = path.stat().st_size
            await group.do(joining(1))
            monkeypatch.setattr("p2p.consensus.nonvoter.state_backup.STATE_BYTES_MAX", 1)
            await asyncio.sleep(interval_s - 2)
            assert not caplog.messages
            await asyncio.sleep(3 * interval_s)

    run_threadless(run())
    assert caplog.text.count("too large for a copy") == 1
