"""NonVoterConsensus: the replicated state at a node that does not vote, copied from a voter.

    async with NonVoterConsensus(machine, calls, contacts, node, ...) as consensus: ...

It sends long polls to one voter, one at a time, and moves on to the next voter when that fails. A proposal is sent to
one voter after the other while there is time; commands are numbered, so a repeated one takes effect once. After a lost
response the same command is sent again, not a new one. The result is returned once the command is applied here too.

It keeps a copy of the state on the disk, in case the voters are lost, and tells the voters its version.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import Protocol, Self

from pydantic import ValidationError

from managers.log.base import ConsensusBase, StateMachineProtocol
from managers.runtime.cancellation import exit_task_group
from managers.state.cluster_state import ClusterState, CommandResult, is_large_cluster
from managers.state.ports import BusyError, LeaderAwareConsensus
from managers.state.records.base import Count, StateRecord
from managers.state.records.members import LEADER
from p2p.consensus.nonvoter.codec import (
    RESPONSE_BYTES_MAX,
    STATE_BYTES_MAX,
    RecordBatch,
    WatchSnapshotChunk,
    decode_response,
)
from p2p.consensus.nonvoter.state_backup import write_state_copy
from p2p.consensus.raft.effects import DivergenceKind
from p2p.consensus.recent_divergences import RecentDivergences
from p2p.transport.client.signed_calls import CallError, CallRefusedError
from ringrift_core.backoff import backoff_s
from ringrift_core.errors import InvalidArgumentError, StorageError

COMMAND_BYTES_MAX = 1 << 20
RESULT_BYTES_MAX = 1 << 20
TRY_S = 10.0  # how long one voter may take to add a command to the log
WAITING_MAX = 1024  # most proposals that may wait at once
APPLY_BATCH = 64  # records applied before other tasks get a turn on the event loop
FORBIDDEN = 403  # HTTP status for a command that this node is not allowed to send
BUSY = "busy"  # error code of an overloaded voter
SILENT_S = 10.0  # time without a response from any voter before `write_problem` reports it
NAMED_MAX = 8  # most voters that an error message names
COPY_S = 60.0  # the least time between two copies; decisions since the latest copy are lost if the voters are
COPY_BYTES_PER_S = 50_000  # limits the average write rate: a state of 10 MB is copied every 200 s, which is 4 GB a day

logger = logging.getLogger(__name__)


class SignedRequestSender(Protocol):
    """Signed calls to other nodes (p2p/transport/client/signed_calls.py)."""

    async def request(
        self, node: str, method: str, path: str, body: bytes = b"", *, timeout_s: float, bytes_max: int
    ) -> bytes:
        """Send a request to a node and return the response body. Raises CallError if that fails."""


class ProposeResponse(StateRecord):
    """A voter's answer to a command: its result, and a version that includes it."""

    result: CommandResult
    version: Count


@dataclass(frozen=True, slots=True)
class NonVoterTiming:
    """Timeouts and intervals in seconds."""

    wait_s: float = 15.0  # how long a voter holds a long poll that has no updates
    # The first poll of a voter is shorter, because its response clears the earlier failures from `write_problem`.
    first_wait_s: float = 2.0
    slack_s: float = 5.0  # extra time for a poll's response to arrive
    snapshot_s: float = 60.0  # time limit for each further part of a snapshot
    interval_min_s: float = 0.1  # the least time between polls; a voter accepts 34 calls per second from a node
    polls_per_s: float = 100.0  # the rate of all non-voters together, as long as each can poll every `interval_max_s`
    interval_max_s: float = 5.0
    pause_min_s: float = 0.2  # the first pause after all voters have failed; it doubles each time
    pause_max_s: float = 5.0
    startup_s: float = 15.0  # how long to wait for the first state, or for its next part
    # This node rolls back once all responding voters have had an older state for this long.
    behind_s: float = 60.0


class NoVoterReachedError(StorageError):
    """No voter has sent the state of the cluster; it may be requested again."""

    def __init__(self, message: str, codes: frozenset[str] = frozenset()) -> None:
        super().__init__(message)
        self.codes = codes  # the error codes with which voters have refused


@dataclass(slots=True)
class _VoterContactState:
    since_s: float  # time of the last response, or of the start, on the loop's clock
    failures: dict[str, str] = field(default_factory=dict)  # why requests have failed since then, by node
    codes: frozenset[str] = frozenset()  # the error codes of those failures
    turn: int = 0  # index of the voter to poll
    voter: str = ""  # the voter that responded last
    behind_s: float | None = None  # since when all responding voters have an older state


class NonVoterConsensus(ConsensusBase[ClusterState, CommandResult], LeaderAwareConsensus[ClusterState, CommandResult]):
    """The replicated state as copied from voters; `async with`, once only, loads the state and follows it."""

    def __init__(
        self,
        machine: StateMachineProtocol[ClusterState, CommandResult],
        calls: SignedRequestSender,
        contacts: Iterable[str],
        node: str,
        chance: Callable[[], float],
        timing: NonVoterTiming | None = None,
        copy: Path | None = None,
    ) -> None:
        """Create a replica with an empty state.

        Args:
            contacts: The nodes to poll while the state names no voter.
            chance: Returns random numbers from 0 to 1.
            copy: The file in which to keep a copy of the state, or None to keep no copy.
        """
        super().__init__(machine)
        self._calls = calls
        self._contacts = tuple(dict.fromkeys(contacts))
        self._node = node
        self._random = chance
        self._timing = timing or NonVoterTiming()
        self._copy = copy
        self._copied_version = 0  # the version of the copy on disk
        self._contact = _VoterContactState(0.0)
        self._tasks = asyncio.TaskGroup()
        self._background_tasks: list[asyncio.Task[None]] = []
        self._loaded = asyncio.Event()
        self._serving = False
        self._waiting_proposals = 0
        self._awaited_versions: list[int] = []  # the versions that this node's proposals are waiting for
        self._hurry = asyncio.Event()  # set when a proposal begins to wait for a version
        self._needs_resync = False
        self._offloaded_epoch = 0  # the latest epoch in which this node skipped the leader to reduce its load
        self.outdated = RecentDivergences()
        self._startup_deadline: asyncio.Timeout | None = None  # deadline for the first state
        self._poll: tuple[str, asyncio.Timeout] | None = None  # the voter that is being polled, and the deadline

    # ---- status ----

    @property
    def leader_term(self) -> None:
        """Always None: a node that does not vote never leads."""
        return

    @property
    def write_problem(self) -> str:
        """Why the state cannot be written to, or "" if no reason is known. Read it only on the event loop's thread."""
        silent_s = asyncio.get_running_loop().time() - self._contact.since_s
        if silent_s < SILENT_S or not self._contact.failures:  # an idle long poll alone takes longer than SILENT_S
            return ""
        failures = [f"{node} ({reason})" for node, reason in self._contact.failures.items()]
        details = ", ".join(failures[:NAMED_MAX]) or ", ".join(self.voters[:NAMED_MAX]) or "none is known"
        return f"no voter has responded for {silent_s:.0f} s: {details}"

    @property
    def voters(self) -> tuple[str, ...]:
        """The other nodes to poll: the voters, or else the leader, or else the contacts."""
        other_voters = tuple(node for node in self._state.acting_voters if node != self._node)
        return other_voters or tuple(node for node in self._contacts if node != self._node)

    # ---- proposals ----

    async def propose(self, body: bytes, timeout_s: float) -> CommandResult:
        """Send a command to a voter, and return its result once it is applied here too.

        A command that this node may not send is returned as refused. managers/state/ports.py lists the errors.
        """
        if not self._serving:
            raise StorageError("this node has stopped receiving the cluster's state from the voters")
        if len(body) > COMMAND_BYTES_MAX:
            raise InvalidArgumentError(
                f"a command of {len(body)} bytes is too large; the maximum is {COMMAND_BYTES_MAX}"
            )
        if self._waiting_proposals >= WAITING_MAX:
            raise BusyError(f"{self._waiting_proposals} commands are waiting for the voters to respond; try again")

        self._waiting_proposals += 1
        try:
            async with asyncio.timeout(timeout_s):
                response = await self._forward_proposal(body, asyncio.get_running_loop().time() + timeout_s)
                await self._wait_for_version(response.version, timeout_s)
                return response.result
        finally:
            self._waiting_proposals -= 1

    async def _wait_for_version(self, version: int, timeout_s: float) -> None:
        """Wait until a version is applied here, and poll without the usual pauses meanwhile."""
        self._awaited_versions.append(version)
        self._hurry.set()
        try:
            while self._version < version:
                await self.changed(version - 1, timeout_s)
        finally:
            self._awaited_versions.remove(version)

    async def _forward_proposal(self, body: bytes, end_s: float) -> ProposeResponse:
        """Send a command to one voter after the other, until one accepts it.

        If none does, raises BusyError if all were busy, and otherwise StorageError.
        """
        loop = asyncio.get_running_loop()
        voters = self.voters
        turn = self._contact.turn
        if not voters:
            raise StorageError("no voter is known")

        failures: list[str] = []
        busy_voters = 0
        for offset in range(len(voters)):
            voter = voters[(turn + offset) % len(voters)]
            left_s = max(0.0, min(TRY_S, end_s - loop.time()))
            try:
                return await self._propose_to(voter, body, left_s)
            except CallRefusedError as error:
                if error.status == FORBIDDEN:
                    refusal = CommandResult(accepted=False, seq=self._state.seq, reason=str(error))
                    return ProposeResponse(result=refusal, version=0)
                if error.code == BUSY:
                    busy_voters += 1
                failures.append(str(error))
            except CallError as error:
                failures.append(str(error))
            except ValidationError:
                failures.append(f"{voter}: its response is not a valid result")

        text = f"no voter confirmed the command: {'; '.join(failures[:NAMED_MAX])}"
        raise BusyError(text) if busy_voters == len(failures) else StorageError(text)

    async def _propose_to(self, voter: str, body: bytes, left_s: float) -> ProposeResponse:
        path = f"/cluster/propose?version={self._version}"
        content = await self._calls.request(voter, "POST", path, body, timeout_s=left_s, bytes_max=RESULT_BYTES_MAX)
        return ProposeResponse.model_validate_json(content)

    def leave_voter(self, node: str) -> None:
        """Stop polling `node`, because other calls to it have failed, and turn to the next voter.

        A voter without updates is silent for `wait_s` anyway, so the poll itself would be late to notice a failure.
        """
        if self._poll is None:
            return
        polled_voter, deadline = self._poll
        if polled_voter == node and not deadline.expired():
            deadline.reschedule(asyncio.get_running_loop().time())

    def renew(self) -> None:
        """Reload the state with the next request, because it differs from that of the voters."""
        self._needs_resync = True
        self.outdated.record(self._node, DivergenceKind.OVERRULED)

    # ---- start and end ----

    async def __aenter__(self) -> Self:
        """Load the state from a voter.

        Raises NoVoterReachedError when none sends it in time.
        """
        await self._tasks.__aenter__()
        self._contact.since_s = asyncio.get_running_loop().time()
        self._background_tasks = [self._tasks.create_task(self._replicate_loop(), name="watch")]
        try:
            async with asyncio.timeout(self._timing.startup_s) as self._startup_deadline:
                await self._loaded.wait()
        except BaseException as error:
            self._background_tasks[0].cancel()
            await exit_task_group(self._tasks, None)
            if isinstance(error, TimeoutError):
                failures = "; ".join(f"{node}: {reason}" for node, reason in self._contact.failures.items())
                text = f"no voter is sending the cluster's state: {failures or 'nobody is known'}"
                raise NoVoterReachedError(text, self._contact.codes) from None
            raise

        self._serving = True
        if self._copy is not None:
            self._background_tasks.append(self._tasks.create_task(self._save_copy_loop(self._copy), name="copy"))
        return self

    async def __aexit__(
        self, _kind: type[BaseException] | None, error: BaseException | None, _trace: TracebackType | None
    ) -> None:
        self._serving = False
        for task in self._background_tasks:
            task.cancel()
        await exit_task_group(self._tasks, error)

    # ---- replication ----

    async def _replicate_loop(self) -> None:
        """Follow one voter until it fails, then the next. Runs until cancelled."""
        loop = asyncio.get_running_loop()
        timing = self._timing
        pause_s = timing.pause_min_s
        failed_polls = 0
        while True:
            voters = self.voters
            if failed_polls >= max(1, len(voters)):
                await asyncio.sleep(pause_s * (0.5 + self._random()))
                pause_s = backoff_s(pause_s, 1, timing.pause_max_s)
                failed_polls = 0
                continue
            if not voters:
                failed_polls = 1
                continue

            voter = voters[self._contact.turn % len(voters)]
            polled_at = loop.time()
            if self._should_avoid_polling_leader(voter):
                self._contact.turn += 1
            elif await self._poll_voter(voter):
                pause_s = timing.pause_min_s
                failed_polls = 0
                await self._wait_for_next_poll(polled_at)
            else:
                self._contact.turn += 1
                failed_polls += 1

    def _should_avoid_polling_leader(self, voter: str) -> bool:
        """Return whether to skip this voter because it leads a large cluster. A leader is skipped once per epoch."""
        leadership = self._state.roles.get(LEADER)
        if leadership is None or leadership.node != voter or self._offloaded_epoch == self._state.epoch:
            return False
        if is_large_cluster(self._state):
            self._offloaded_epoch = self._state.epoch
        return self._offloaded_epoch == self._state.epoch

    async def _wait_for_next_poll(self, polled_s: float) -> None:
        """Wait before the next request: longer in a large cluster, unless a command of this node is not applied yet."""
        timing = self._timing
        time = asyncio.get_running_loop().time
        await asyncio.sleep(max(0.0, polled_s + timing.interval_min_s - time()))
        due_s = polled_s + min(timing.interval_max_s, len(self._state.members) / timing.polls_per_s)
        if time() < due_s and self._version >= max(self._awaited_versions, default=0):
            self._hurry.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout_at(due_s):
                    await self._hurry.wait()

    async def _poll_voter(self, voter: str) -> bool:
        """Request updates from a voter and apply them. Returns False when that fails."""
        timing = self._timing
        since = 0 if self._needs_resync else self._version
        is_untested = voter != self._contact.voter
        wait_s = min(timing.wait_s, timing.first_wait_s) if is_untested else timing.wait_s
        path = f"/cluster/watch?since={since}&wait={wait_s:.0f}&copied={self._copied_version}"

        try:
            async with asyncio.timeout(None) as deadline:
                self._poll = voter, deadline
                try:
                    response = await self._fetch_updates(voter, path, timing.wait_s + timing.slack_s)
                finally:
                    self._poll = None
            if isinstance(response, RecordBatch):
                await self._apply_records(response)
            else:
                await self._download_snapshot(voter, response)
        except (CallError, StorageError, ValueError) as error:
            self._record_failure(voter, str(error))
            if isinstance(error, CallError) and not self._loaded.is_set():
                self._contact.codes |= error.codes
            return False
        except TimeoutError:  # `leave_voter` has ended the poll
            self._record_failure(voter, "it is not responding")
            return False

        # Until the state is loaded, contacts are polled in order, because voters come first among them. After that,
        # pick a random voter, so that the non-voters spread their load.
        turn = self._contact.turn
        if not self._loaded.is_set():
            turn += int(self._random() * len(self.voters))
        self._contact = _VoterContactState(asyncio.get_running_loop().time(), turn=turn, voter=voter)
        self._loaded.set()
        return True

    async def _fetch_updates(self, voter: str, path: str, timeout_s: float) -> RecordBatch | WatchSnapshotChunk:
        content = await self._calls.request(voter, "GET", path, timeout_s=timeout_s, bytes_max=RESPONSE_BYTES_MAX)
        return decode_response(content)

    def _record_failure(self, voter: str, reason: str) -> None:
        if voter not in self._contact.failures:
            logger.warning("cannot follow %s: %s", voter, reason)
        self._contact.failures[voter] = reason

    async def _apply_records(self, batch: RecordBatch) -> None:
        """Apply records, and let other tasks run in between.

        Raises ValueError unless the first record follows this node's version.
        """
        if batch.first != self._version + 1:
            raise ValueError(
                f"received records starting at version {batch.first}, but this node is at version {self._version}"
            )
        for number, body in enumerate(batch.payloads, 1):
            self._apply(body)
            if number % APPLY_BATCH == 0:
                self._wake_waiters()
                await asyncio.sleep(0)
        if batch.payloads:
            self._wake_waiters()

    async def _download_snapshot(self, voter: str, chunk: WatchSnapshotChunk) -> None:
        """Fetch the rest of a snapshot, and load it as the new state.

        Raises ValueError if it is malformed, or is older than the state here while no resync or rollback is due.
        """
        if chunk.version < self._version and not (self._needs_resync or self._must_roll_back()):
            raise ValueError(f"its state is at version {chunk.version}, older than this node's version {self._version}")

        content = bytearray()
        version = chunk.version
        total = chunk.total
        while True:
            if (chunk.version, chunk.total, chunk.offset) != (version, total, len(content)) or total > STATE_BYTES_MAX:
                raise ValueError("it sent snapshot parts that do not fit together")
            content += chunk.content
            if (
                self._startup_deadline is not None
                and not self._loaded.is_set()
                and not self._startup_deadline.expired()
            ):
                self._startup_deadline.reschedule(asyncio.get_running_loop().time() + self._timing.startup_s)
            if len(content) == total:
                break
            if not chunk.content:
                raise ValueError("it sent an incomplete snapshot: one part is empty")
            path = f"/cluster/watch?since={self._version}&wait=0&dump={version}&offset={len(content)}"
            response = await self._fetch_updates(voter, path, self._timing.snapshot_s)
            if not isinstance(response, WatchSnapshotChunk):
                raise ValueError("the voter no longer has the snapshot")  # noqa: TRY004 - one exception for all that is malformed
            chunk = response

        state = await asyncio.to_thread(self._machine.load, bytes(content))

        is_resync = self._needs_resync
        self._needs_resync = False
        if version < self._version and not is_resync:
            logger.error(
                "rolled back from version %d to %d: no voter with a newer state has responded for a long time",
                self._version,
                version,
            )
        if self._loaded.is_set():
            self._replace_state(state, version)
        else:
            self._set_initial_state(state, version)
        self._wake_waiters()

    async def _save_copy_loop(self, path: Path) -> None:
        """Copy the state to the disk whenever it has changed and a copy is due. Runs until cancelled."""
        problem = ""
        size = 0
        while True:
            version = self._version
            state = self._state
            if version != self._copied_version:
                try:
                    size = await asyncio.to_thread(self._write_state_copy, path, version, state)
                    self._copied_version = version
                    problem = ""
                except StorageError as error:
                    if not problem:
                        logger.warning("cannot save a copy of the state on this node: %s", error)
                    problem = str(error)
            await asyncio.sleep(max(COPY_S, size / COPY_BYTES_PER_S))

    def _write_state_copy(self, path: Path, version: int, state: ClusterState) -> int:
        return write_state_copy(path, version, self._machine.dump(state), state.voters)

    def _must_roll_back(self) -> bool:
        """Return whether all responding voters have been behind for `behind_s`, so this node must adopt their state."""
        now = asyncio.get_running_loop().time()
        if self._contact.behind_s is None:
            self._contact.behind_s = now
        return now - self._contact.behind_s >= self._timing.behind_s
