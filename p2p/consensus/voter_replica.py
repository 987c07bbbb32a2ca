"""The replicated state of a voter in its control process, kept up to date by a separate raft process.

The raft process puts payloads into the order that all voters share; this module applies them. Reads never wait for it.
After a restart it resends payloads; their versions show which of them are applied already.
"""

import asyncio
import logging
import secrets
import socket
from collections.abc import Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import Self, assert_never

from managers.log.base import ConsensusBase, Listener, StateMachineProtocol
from managers.runtime.cancellation import exit_task_group
from managers.state.ports import Consensus
from p2p.consensus.process import pipe_messages
from p2p.consensus.process.handle import RaftChildProcess
from p2p.consensus.process.pending_requests import TAG_PREFIX_BYTES, PendingRequests
from p2p.consensus.raft import effects
from p2p.consensus.raft.log_codec import TAG_BYTES
from p2p.consensus.raft.snapshot import STATE_BYTES_MAX
from p2p.consensus.recent_divergences import RecentDivergences
from ringrift_core.backoff import backoff_s
from ringrift_core.errors import PreconditionError, RulesError, StorageError

APPLY_BATCH = 64  # records applied before other tasks get a turn on the loop
RESTART_MIN_S = 0.1  # the first pause before a raft process is restarted; it doubles each time
RESTART_MAX_S = 5.0
STABLE_RUN_S = 10.0  # after a run of this length the pause starts at its minimum again
LEADERLESS_S = 2.0  # an election may take this long before `write_problem` reports it
SILENT_S = 2.0  # a raft process that is silent for this long counts as stuck
# How long a raft process may take to report its status. It may have to wait for the previous raft process to exit.
STARTUP_S = 15.0
STATUS_LISTENERS_MAX = 16

logger = logging.getLogger(__name__)
raft_log = logging.getLogger("p2p.consensus.process.main_loop")  # log lines of the raft process

StatusListener = Callable[[effects.VoterStatus | None], None]


@dataclass(frozen=True, slots=True)
class VoterConfig:
    """The identity and files of this voter."""

    cluster_id: str
    node: str
    key_path: Path
    store: Path  # the folder of its log
    voters: tuple[str, ...]  # the voters, including this one; ignored if the store already has them
    profile: str = "lan"  # "lan" switches to wan timing while round trips are long; "wan" always uses it


@dataclass(slots=True)
class _RaftProcessStatus:
    """The latest reports of the running raft process."""

    at_s: float  # time of its last message, on the loop's clock
    leaderless_s: float  # since when the voters have had no leader, if they have none
    connected: tuple[str, ...] = ()
    status: effects.VoterStatus | None = None
    failed: pipe_messages.RaftProcessFailed | None = None
    installing: pipe_messages.SnapshotAssembler = field(default_factory=pipe_messages.SnapshotAssembler)


class RaftConsensus[S, R](ConsensusBase[S, R], Consensus[S, R]):
    """The replicated state at one voter; `async with` starts its raft process and keeps one running.

    It can be entered once. Entering raises StorageError when the raft process cannot work here. The `async with` block
    is cancelled when the machine or a listener raises, which they must not.
    """

    def __init__(
        self,
        machine: StateMachineProtocol[S, R],
        voter: VoterConfig,
        *,
        base: tuple[int, Callable[[], bytes]] | None = None,
        read_back: Listener[S, R] | None = None,
    ) -> None:
        """Create a voter's replica.

        Args:
            base: A version, and a function that makes its snapshot in a thread. If the store is empty, a group of
                `voter.voters` is founded from this snapshot.
            read_back: Called for the records that are applied before the raft process first reports its status.
        """
        super().__init__(machine)
        self._voter = voter
        self._base = base
        self._read_back = () if read_back is None else (read_back,)
        self._reading_back = True
        self.outdated = RecentDivergences()
        self.may_lead = True  # if False, another voter takes over the leadership if it can
        self._peers = pipe_messages.SetRaftPeers(())
        self._child: RaftChildProcess | None = None
        self._reports: _RaftProcessStatus | None = None
        self._exit_reason = ""  # how the previous raft process ended, until the next one reports its status
        self._status_listeners: list[StatusListener] = []
        tag_prefix = secrets.token_bytes(TAG_PREFIX_BYTES)
        self._requests = PendingRequests[R](self._send_to_raft_process, lambda: self.write_problem, tag_prefix)
        self._serving = False
        self._closing = asyncio.Event()
        self._tasks = asyncio.TaskGroup()
        self._started: asyncio.Future[None] | None = None
        self._snapshot_task: asyncio.Task[None] | None = None

    # ---- status ----

    @property
    def voter_status(self) -> effects.VoterStatus | None:
        """The voter's view of its group as last reported by the raft process, or None before its first report."""
        return None if self._reports is None else self._reports.status

    @property
    def leader_term(self) -> int | None:
        """The term in which this voter leads, or None while it does not."""
        status = self.voter_status
        return status.term if status is not None and status.role is effects.RaftRole.LEADER else None

    @property
    def is_joining(self) -> bool:
        """Whether this node still waits for the leader to add it. Its status then lists the planned voters."""
        return self._version == 0

    @property
    def raft_process_pid(self) -> int | None:
        """The process id of the raft process, or None while there is none."""
        return None if self._child is None else self._child.pid

    @property
    def connected_peers(self) -> tuple[str, ...]:
        """The peers that the raft process is connected to."""
        return () if self._reports is None else self._reports.connected

    @property
    def write_problem(self) -> str:
        """Why the state cannot be written to, or "" if it can. Read it only on the event loop's thread."""
        now = asyncio.get_running_loop().time()
        reports = self._reports
        if reports is None:
            return f"the raft process {self._exit_reason or 'has not been started yet'}"
        if now - reports.at_s > SILENT_S:
            return f"the raft process has not responded for {now - reports.at_s:.0f} s; check the disk"

        status = reports.status
        if status is None:
            return f"the raft process {self._exit_reason or 'is starting'}"
        if self.is_joining and status.term == 0 and now - reports.leaderless_s > LEADERLESS_S:
            return "this node is waiting for the leader to add it to the voters; check that the leader is running"
        if not status.quorum:
            missing = sorted(set(status.voters) - {self._voter.node, *reports.connected})
            names = ", ".join(missing)
            return f"no majority of the {len(status.voters)} voters is connected; missing: {names} (restart them)"
        if status.leader is None and now - reports.leaderless_s > LEADERLESS_S:
            leaderless_s = now - reports.leaderless_s
            return f"the voters have had no leader for {leaderless_s:.0f} s; run `ringrift voters` for details"
        return ""

    def add_status_listener(self, listener: StatusListener) -> None:
        """Call `listener` with each new status, and with None when the raft process has ended. It must not raise."""
        if len(self._status_listeners) >= STATUS_LISTENERS_MAX:
            raise PreconditionError(f"at most {STATUS_LISTENERS_MAX} listeners are allowed")
        self._status_listeners.append(listener)

    # ---- requests ----

    def set_peers(self, peers: tuple[pipe_messages.RaftPeer, ...]) -> None:
        """Replace the list of nodes that may connect and their addresses. Anyone who is to vote must be in it."""
        self._peers = pipe_messages.SetRaftPeers(peers)
        self._send_to_raft_process(self._peers)

    def accept_connection(self, connection: socket.socket) -> None:
        """Pass an incoming voter connection to the raft process, or close it if no such process is running."""
        if self._child is None:
            connection.close()
        else:
            self._child.hand_over_socket(connection)

    async def propose(self, body: bytes, timeout_s: float) -> R:
        """Add a payload to the log, and return its result once it is durable and applied.

        The proposal is retried while there is no leader. A TimeoutError says what was in the way.
        managers/state/ports.py lists the other errors.
        """
        if not self._serving:
            raise StorageError("the log is closed")
        return await self._requests.propose(body, timeout_s)

    async def add_voter(self, node: str) -> None:
        """Make a node a voter.

        This returns when the leader has accepted the change. `voter_status.voters` shows when it is complete. Raises
        PreconditionError if the change is impossible now, and StorageError if there is no response.
        """
        await self._requests.change_voters(pipe_messages.VoterChangeAction.ADD, node)

    async def remove_voter(self, node: str) -> None:
        """Remove a node from the voters. Raises the same errors as `add_voter`."""
        await self._requests.change_voters(pipe_messages.VoterChangeAction.REMOVE, node)

    async def transfer_leadership(self, node: str | None = None) -> None:
        """Transfer the leadership to `node`, or to any up-to-date voter. Raises the same errors as `add_voter`."""
        await self._requests.change_voters(pipe_messages.VoterChangeAction.TRANSFER, node)

    def renew(self) -> None:
        """Replace the log and the state by those of the leader: the state here is not that of the other voters."""
        self._send_to_raft_process(pipe_messages.ResyncFromLeader())

    # ---- start and end ----

    async def __aenter__(self) -> Self:
        await self._tasks.__aenter__()
        self._started = asyncio.get_running_loop().create_future()
        supervisor = self._tasks.create_task(self._supervise_process(self._started), name="raft")
        try:
            async with asyncio.timeout(STARTUP_S + RESTART_MAX_S):
                await self._started
        except BaseException as error:
            supervisor.cancel()
            await exit_task_group(self._tasks, None)
            if isinstance(error, TimeoutError):
                raise StorageError(f"the raft process {self._exit_reason or 'has not started'}") from None
            raise
        self._serving = True
        return self

    async def __aexit__(
        self, _kind: type[BaseException] | None, error: BaseException | None, _trace: TracebackType | None
    ) -> None:
        """Stop the raft process. Pending proposals may or may not have been written."""
        self._serving = False
        self._closing.set()
        self._requests.fail_all("the log was closed")
        try:
            if self._child is not None:
                await self._child.stop()
        finally:
            await exit_task_group(self._tasks, error)

    async def _supervise_process(self, started: asyncio.Future[None]) -> None:
        """Keep a raft process running until the log is closed. A failure to start at all is reported in `started`."""
        loop = asyncio.get_running_loop()
        first_started_s = loop.time()
        pause_s = RESTART_MIN_S
        while not self._closing.is_set():
            started_s = loop.time()
            self._exit_reason, is_temporary = await self._run_process()
            if self._closing.is_set():
                return
            if not started.done() and (not is_temporary or loop.time() - first_started_s > STARTUP_S):
                started.set_exception(StorageError(f"the raft process {self._exit_reason}"))
                return

            logger.error("the raft process %s; restarting it", self._exit_reason)
            if loop.time() - started_s > STABLE_RUN_S:
                pause_s = RESTART_MIN_S
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await self._closing.wait()
            pause_s = backoff_s(pause_s, 1, RESTART_MAX_S)

    async def _run_process(self) -> tuple[str, bool]:
        """Run one raft process. Returns how it ended, and whether that was because its log's folder was locked."""
        loop = asyncio.get_running_loop()
        try:
            child = await RaftChildProcess.start()
        except StorageError as error:
            return f"cannot be started: {error}", False

        reports = _RaftProcessStatus(at_s=loop.time(), leaderless_s=loop.time())
        self._reports = reports
        self._child = child
        try:
            await self._send_configuration(child)
            async with aclosing(child.read_messages()) as messages:
                async for message in messages:
                    reports.at_s = loop.time()
                    await self._handle_message(message, reports)
        except (pipe_messages.InvalidPipeMessageError, StorageError) as error:
            return f"sent invalid data: {error}", False
        finally:
            self._child = None
            self._reports = None
            if self._snapshot_task is not None:
                self._snapshot_task.cancel()
            self._exit_reason = "has ended" if reports.failed is None else f"cannot work: {reports.failed.reason}"
            self._requests.fail_all("the raft process has ended")
            self._notify_status(None)
            await child.stop()
        return self._exit_reason, reports.failed is not None and reports.failed.passing

    async def _send_configuration(self, child: RaftChildProcess) -> None:
        voter = self._voter
        founded = self._base is not None
        paths = str(voter.key_path.absolute()), str(voter.store.absolute())
        child.send(
            pipe_messages.StartRaft(voter.cluster_id, voter.node, *paths, voter.voters, voter.profile, founded=founded)
        )
        if self._base is not None:
            version, dump = self._base
            snapshot = await asyncio.to_thread(dump)
            for part in pipe_messages.split_snapshot(pipe_messages.InitialSnapshotChunk, version, snapshot):
                await child.send_and_drain(part)
        child.send(self._peers)

    def _send_to_raft_process(self, message: pipe_messages.ToRaft) -> bool:
        return self._child is not None and self._child.send(message)

    # ---- messages of the raft process ----

    async def _handle_message(self, message: pipe_messages.ToControl, reports: _RaftProcessStatus) -> None:
        match message:
            case effects.PayloadsCommitted():
                await self._apply_committed(message)
            case pipe_messages.InstallSnapshotChunk(version):
                snapshot = reports.installing.feed(message)
                if snapshot is not None and (version > self._version or message.rolls_back):
                    await self._load_snapshot(version, snapshot)
            case effects.VoterStatus():
                self._handle_status(message, reports)
            case effects.ProposalFailed():
                self._requests.on_proposal_failed(message)
            case pipe_messages.VoterChangeResponse():
                self._requests.on_voter_change_response(message)
            case effects.SnapshotRequested(version):
                self._start_snapshot(version)
            case pipe_messages.RaftProcessHeartbeat(connected):
                reports.connected = connected
                self._send_to_raft_process(pipe_messages.ControlHeartbeatReply(self.may_lead))
            case pipe_messages.RaftProcessFailed():
                reports.failed = message
            case effects.VoterDiverged(node, kind):
                self.outdated.record(node, kind)
            case pipe_messages.ForwardedLogLine(level, text):
                raft_log.log(level, "%s", text)
            case _:
                assert_never(message)

    async def _apply_committed(self, committed: effects.PayloadsCommitted) -> None:
        """Apply the payloads that are not applied yet. Other tasks get their turn in between."""
        read_back = self._read_back if self._reading_back else None
        for version, payload in enumerate(committed.bodies, committed.version):
            if version <= self._version:
                continue
            if version != self._version + 1:
                raise pipe_messages.InvalidPipeMessageError(f"version {version} after {self._version}")
            result = self._apply(payload[TAG_BYTES:], read_back)
            self._requests.resolve_proposal(payload, result)
            if version % APPLY_BATCH == 0:
                self._wake_waiters()
                await asyncio.sleep(0)
        self._wake_waiters()

    async def _load_snapshot(self, version: int, snapshot: bytes) -> None:
        """Load a snapshot as the new state.

        Pending proposals may be part of it, but their results are lost, so their outcome is reported as unknown.
        """
        state = await asyncio.to_thread(self._machine.load, snapshot)
        if self._reading_back:
            self._set_initial_state(state, version)
        else:
            self._replace_state(state, version)
        self._requests.fail_all("this node's copy of the cluster state was replaced by a newer snapshot")
        self._wake_waiters()

    def _handle_status(self, status: effects.VoterStatus, reports: _RaftProcessStatus) -> None:
        if status.leader is None and (reports.status is None or reports.status.leader is not None):
            reports.leaderless_s = asyncio.get_running_loop().time()
        reports.status = status
        self._exit_reason = ""
        self._reading_back = False
        if self._started is not None and not self._started.done():
            self._started.set_result(None)
        self._requests.retry_now()
        self._notify_status(status)

    def _notify_status(self, status: effects.VoterStatus | None) -> None:
        for listener in self._status_listeners:
            listener(status)

    def _start_snapshot(self, version: int) -> None:
        """Make a snapshot if the state is still at this version. Older states are not kept."""
        child = self._child
        assert child is not None
        if version != self._version or (self._snapshot_task is not None and not self._snapshot_task.done()):
            child.send(pipe_messages.SnapshotUnavailable(version))
            return
        sending = self._dump_state_for_raft(child, version, self._state)
        self._snapshot_task = self._tasks.create_task(sending, name="raft dump")

    async def _dump_state_for_raft(self, child: RaftChildProcess, version: int, state: S) -> None:
        try:
            snapshot = await asyncio.to_thread(self._machine.dump, state)
        except StorageError, RulesError:
            logger.exception("could not create a snapshot; the voters' log will keep growing")
            child.send(pipe_messages.SnapshotUnavailable(version))
            return
        if len(snapshot) > STATE_BYTES_MAX:
            logger.error(
                "a state of %d bytes is too large for a snapshot; the maximum is %d", len(snapshot), STATE_BYTES_MAX
            )
            child.send(pipe_messages.SnapshotUnavailable(version))
            return

        for part in pipe_messages.split_snapshot(pipe_messages.RequestedSnapshotChunk, version, snapshot):
            await child.send_and_drain(part)
