"""The raft process: runs one `RaftNode` with its connections, its log and the pipe to the control process.

It has a single thread, which also blocks on the disk, because a voter must write before it sends. All messages that
arrive together are handled in one tick, so those that arrive during an fsync share the next fsync.
"""

import asyncio
import logging
import secrets
import socket
import time
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from dataclasses import replace
from pathlib import Path
from typing import assert_never

from managers.log.disk import DiskFolder, FolderInUseError
from p2p.auth.node_key import FILE_BYTES_MAX, NodeKey, decode_key_file
from p2p.auth.private_files import read_private_file
from p2p.consensus.process import pipe_messages
from p2p.consensus.process.secure_channel import LocalIdentity
from p2p.consensus.process.voter_connections import LAN_LINKS, WAN_LINKS, VoterConnections
from p2p.consensus.raft.effects import (
    ControlUpdate,
    PayloadsCommitted,
    ProposalFailed,
    RaftEffect,
    SendToPeer,
    SnapshotInstalled,
    VoterStatus,
)
from p2p.consensus.raft.log_store import RaftStore
from p2p.consensus.raft.messages import InvalidMessageError
from p2p.consensus.raft.node import RaftNode
from p2p.consensus.raft.pysyncobj_patch import patch_pysyncobj
from p2p.consensus.raft.timeouts import LAN, WAN, choose_lan_or_wan
from ringrift_core.errors import RingriftError, RulesError, StorageError

TICK_S = 0.05  # shortest interval between ticks when nothing arrives
ALIVE_S = 0.5  # interval between `RaftProcessHeartbeat` messages, to which the control process replies
MISSED_BEATS_MAX = 10  # after this many missing replies in a row, another voter should lead (docs/design/consensus.md)
ADAPT_S = 2.0  # interval between measurements of the round trips
READ_BYTES = 1 << 18
# A control process with more than this left to read gets no updates. Once it catches up, the state is sent again.
UNREAD_BYTES_MAX = 64 << 20
UNREAD_BYTES_FEW = 1 << 20  # beyond this, log lines and `RaftProcessHeartbeat` messages are dropped
DRAIN_S = 2.0  # time for the control process to read the last messages
LOG_CHARS_MAX = 4000
REASON_CHARS_MAX = 1000

logger = logging.getLogger(__name__)


class ControlPipe:
    """The raft process's end of the socketpair."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    @property
    def unread_bytes(self) -> int:
        """Bytes written that the control process has not read yet."""
        return self._writer.transport.get_write_buffer_size()

    async def read_messages(self) -> AsyncGenerator[pipe_messages.ToRaft]:
        """Yield messages until the control process closes its end.

        Raises InvalidPipeMessageError for an invalid one.
        """
        frames = pipe_messages.PipeDecoder(pipe_messages.TO_RAFT)
        while content := await self._reader.read(READ_BYTES):
            for message in frames.feed(content):
                yield message

    def send(self, message: pipe_messages.ToControl) -> None:
        """Send a message without waiting."""
        if not self._writer.is_closing():
            self._writer.write(pipe_messages.encode_message(message))

    async def send_last(self, message: pipe_messages.ToControl) -> None:
        """Send a final message, and discard what arrives until the control process closes its end.

        If this end closed first, the control process's next write would fail, and asyncio would drop the message.
        """
        self.send(message)
        with suppress(OSError):  # the control process has ended
            self._writer.write_eof()
            while await self._reader.read(READ_BYTES):
                pass

    async def close(self) -> None:
        """Close the pipe after giving the control process up to DRAIN_S to read the rest."""
        self._writer.close()
        with suppress(OSError):  # includes TimeoutError
            async with asyncio.timeout(DRAIN_S):
                await self._writer.wait_closed()


class PipeLogHandler(logging.Handler):
    """Forwards the log records of this process to the control process."""

    def __init__(self, pipe: ControlPipe) -> None:
        super().__init__(logging.INFO)
        self._pipe = pipe

    def emit(self, record: logging.LogRecord) -> None:
        """Forward a record, unless too much is unread."""
        if self._pipe.unread_bytes < UNREAD_BYTES_FEW:
            self._pipe.send(pipe_messages.ForwardedLogLine(record.levelno, self.format(record)[:LOG_CHARS_MAX]))


class VoterRunner:
    """Feeds one voter with events and carries out its effects."""

    def __init__(self, raft: RaftNode, pipe: ControlPipe) -> None:
        self.links: VoterConnections
        self._raft = raft
        self._pipe = pipe
        self._timing = LAN
        self._due = asyncio.Event()
        self._assembler = pipe_messages.SnapshotAssembler()
        self._status: VoterStatus | None = None
        self._behind = False  # the control process has stopped reading and gets no updates
        self._missed_beats = 0  # `RaftProcessHeartbeat` messages since the latest reply of the control process

    # ---- events of the connections ----

    def on_connected(self, peer: str) -> None:
        """Handle a new connection to a peer."""
        self._raft.on_connected(peer)
        self._due.set()
        self._send_pipe_heartbeat()

    def on_disconnected(self, peer: str) -> None:
        """Handle the loss of the connection to a peer."""
        self._raft.on_disconnected(peer)
        self._due.set()
        self._send_pipe_heartbeat()

    def on_frame(self, peer: str, frame: bytes) -> None:
        """Handle a frame from a peer."""
        try:
            self._raft.receive(peer, frame)
        except InvalidMessageError as error:
            self.links.disconnect(peer, str(error))
        self._due.set()

    # ---- messages of the control process ----

    def handle_control_message(self, message: pipe_messages.ToRaft) -> None:
        """Handle a message of the control process."""
        match message:
            case pipe_messages.ProposePayload():
                self._propose(message)
            case pipe_messages.VoterChangeRequest():
                self._pipe.send(pipe_messages.VoterChangeResponse(message.number, self._change_voters(message)))
            case pipe_messages.RequestedSnapshotChunk(version):
                if (snapshot := self._assembler.feed(message)) is not None:
                    self._raft.provide_snapshot(version, snapshot)
            case pipe_messages.SnapshotUnavailable(version):
                self._raft.provide_snapshot(version, None)
            case pipe_messages.SetRaftPeers(peers):
                self.links.set_peers(peers)
            case pipe_messages.ControlHeartbeatReply(may_lead):
                self._missed_beats = 0
                self._raft.may_lead = may_lead
            case pipe_messages.ResyncFromLeader():
                self._raft.resync_from_leader()
            case pipe_messages.StartRaft() | pipe_messages.InitialSnapshotChunk() | pipe_messages.StopRaft():
                raise pipe_messages.InvalidPipeMessageError(f"received an unexpected {type(message).__name__}")
            case _:
                assert_never(message)
        self._due.set()

    def _propose(self, propose: pipe_messages.ProposePayload) -> None:
        try:
            self._raft.propose(propose.number, propose.body)
        except RulesError as error:
            self._pipe.send(ProposalFailed(propose.number, str(error), maybe=False))

    def _change_voters(self, change: pipe_messages.VoterChangeRequest) -> str:
        """Request a change of the group, and return why it was refused, "" when it was accepted."""
        try:
            if change.action is pipe_messages.VoterChangeAction.TRANSFER:
                self._raft.transfer_leadership(change.node)
            elif change.node is None:
                return "no node was named"
            elif change.action is pipe_messages.VoterChangeAction.ADD:
                self._raft.add_voter(change.node)
            else:
                self._raft.remove_voter(change.node)
        except RulesError as error:
            return str(error)
        return ""

    # ---- time ----

    async def tick_loop(self) -> None:
        """Run a tick whenever something has arrived or is due, until cancelled.

        Raises StorageError if the disk fails.
        """
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(max(TICK_S, self._raft.next_tick_in_s)):
                    await self._due.wait()
            self._due.clear()
            for effect in self._raft.tick():
                self._execute_effect(effect)
            if self._behind and not self._pipe.unread_bytes:
                self._resend_state_to_control()

    async def pipe_heartbeat_loop(self) -> None:
        """Send `RaftProcessHeartbeat` every ALIVE_S, until cancelled."""
        while True:
            await asyncio.sleep(ALIVE_S)
            self.count_missed_heartbeat()
            self._send_pipe_heartbeat()

    async def adapt_timeouts_loop(self) -> None:
        """Switch between the LAN and WAN timeouts as round trips to the other voters call for, until cancelled."""
        while True:
            round_trip_s = self.links.longest_round_trip_s()
            timing = choose_lan_or_wan(self._timing, round_trip_s)
            if timing is not self._timing:
                name = "wan" if timing is WAN else "lan"
                self.links.timing = WAN_LINKS if timing is WAN else LAN_LINKS
                self._timing = timing
                self._raft.set_timeouts(timing)
                logger.info("round trips to voters take up to %.0f ms: using %s timeouts", 1e3 * round_trip_s, name)
            await asyncio.sleep(ADAPT_S)

    def count_missed_heartbeat(self) -> None:
        """Count a heartbeat without a reply from the control process.

        After too many, this node lets another voter lead. Counting heartbeats instead of seconds means that a stall of
        the whole machine is not blamed on the control process.
        """
        self._missed_beats += 1
        if self._missed_beats > MISSED_BEATS_MAX and self._raft.may_lead:
            logger.warning("the control process is not responding, so this node will let another voter lead")
            self._raft.may_lead = False

    def _send_pipe_heartbeat(self) -> None:
        if self._pipe.unread_bytes < UNREAD_BYTES_FEW:
            self._pipe.send(pipe_messages.RaftProcessHeartbeat(self.links.connected_peers))

    # ---- effects ----

    def _execute_effect(self, effect: RaftEffect) -> None:
        if isinstance(effect, SendToPeer):
            self.links.send(effect.peer, effect.frame)
            return
        if isinstance(effect, VoterStatus):
            self._status = effect
        self._behind = self._behind or self._pipe.unread_bytes > UNREAD_BYTES_MAX
        if not self._behind:
            self._forward_to_control(effect)

    def _forward_to_control(self, effect: ControlUpdate) -> None:
        if isinstance(effect, PayloadsCommitted):
            for part in pipe_messages.split_committed(effect):
                self._pipe.send(part)
        elif isinstance(effect, SnapshotInstalled):
            chunks = pipe_messages.split_snapshot(pipe_messages.InstallSnapshotChunk, effect.version, effect.content)
            for chunk in chunks:
                self._pipe.send(replace(chunk, rolls_back=effect.rolls_back))
        else:
            self._pipe.send(effect)

    def _resend_state_to_control(self) -> None:
        """Send the whole state again once the control process reads again. It skips what it has already applied."""
        self._behind = False
        logger.warning("the control process had stopped reading; resending the full state")
        for effect in self._raft.tick_with_full_replay():
            if isinstance(effect, SendToPeer):
                self.links.send(effect.peer, effect.frame)
            else:
                if isinstance(effect, VoterStatus):
                    self._status = effect
                self._forward_to_control(effect)
        if self._status is not None:
            self._forward_to_control(self._status)


async def run_raft_process(control: socket.socket, dialled: socket.socket) -> int:
    """Run the raft process on its ends of two socketpairs (see __main__.py), and return the exit code."""
    pipe = ControlPipe(*await asyncio.open_unix_connection(sock=control))
    logging.basicConfig(level=logging.INFO, handlers=[PipeLogHandler(pipe)], format="%(name)s: %(message)s")
    failure: pipe_messages.RaftProcessFailed | None = None
    try:
        async with aclosing(pipe.read_messages()) as messages:
            await _run_voter(pipe, messages, dialled)
    except* ConnectionError:
        pass  # the control process has ended
    except* RingriftError as group:
        error = first_leaf_exception(group)
        failure = pipe_messages.RaftProcessFailed(str(error), isinstance(error, FolderInUseError))
    except* Exception as group:
        logger.exception("the raft process is exiting")
        cause = first_leaf_exception(group)
        reason = f"{type(cause).__name__}: {cause}"[:REASON_CHARS_MAX]
        failure = pipe_messages.RaftProcessFailed(reason, passing=False)

    if failure is not None:
        await pipe.send_last(failure)
    await pipe.close()
    return 0 if failure is None else 1


def first_leaf_exception(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Return the first error inside nested exception groups."""
    error: BaseException = group
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


async def _run_voter(pipe: ControlPipe, messages: AsyncGenerator[pipe_messages.ToRaft], dialled: socket.socket) -> None:
    """Run the voter until the control process stops it. Raises RingriftError if it cannot continue."""
    startup = await _receive_start_config(messages)
    if startup is None:
        return
    config, base = startup

    patch_pysyncobj(time.monotonic, secrets.SystemRandom())
    identity = LocalIdentity(config.cluster_id, config.node, _load_node_key(config))
    store = RaftStore(DiskFolder(Path(config.store)))
    store.open()
    try:
        if base is not None and store.has_no_snapshot:
            base_version, base_snapshot = base
            store.bootstrap_group(base_version, base_snapshot, config.voters)
        timing, link_timing = (WAN, WAN_LINKS) if config.profile == "wan" else (LAN, LAN_LINKS)
        raft = RaftNode(config.node, config.voters, store, timing)
        runner = VoterRunner(raft, pipe)

        async with (
            VoterConnections(identity, runner, secrets.token_bytes, link_timing) as runner.links,
            asyncio.TaskGroup() as tasks,
        ):
            asyncio.get_running_loop().add_reader(dialled, _receive_passed_socket, dialled, runner.links)
            loops = [tasks.create_task(runner.tick_loop()), tasks.create_task(runner.pipe_heartbeat_loop())]
            if timing is LAN:
                loops.append(tasks.create_task(runner.adapt_timeouts_loop()))
            async for message in messages:
                if isinstance(message, pipe_messages.StopRaft):
                    break
                runner.handle_control_message(message)
            for task in loops:
                task.cancel()
    finally:
        store.close()


async def _receive_start_config(
    messages: AsyncGenerator[pipe_messages.ToRaft],
) -> tuple[pipe_messages.StartRaft, tuple[int, bytes] | None] | None:
    """Return the configuration and, for a new group, its base snapshot, or None if the control process ended first."""
    config = await anext(messages, None)
    if config is None:
        return None
    if not isinstance(config, pipe_messages.StartRaft):
        raise pipe_messages.InvalidPipeMessageError(f"{type(config).__name__} before Begin")
    if not config.founded:
        return config, None
    assembler = pipe_messages.SnapshotAssembler()
    async for part in messages:
        if not isinstance(part, pipe_messages.InitialSnapshotChunk):
            raise pipe_messages.InvalidPipeMessageError(f"{type(part).__name__} instead of a base")
        if (snapshot := assembler.feed(part)) is not None:
            return config, (part.version, snapshot)
    return None


def _load_node_key(config: pipe_messages.StartRaft) -> NodeKey:
    try:
        return decode_key_file(read_private_file(Path(config.key_path), FILE_BYTES_MAX))
    except ValueError:
        raise StorageError("the key file is damaged; restore it from a backup", path=config.key_path) from None


def _receive_passed_socket(dialled: socket.socket, links: VoterConnections) -> None:
    """Take a connection that the control process has accepted on the node's port."""
    content, descriptors, _, _ = socket.recv_fds(dialled, 1, 1)
    if not content:  # the control process has ended
        asyncio.get_running_loop().remove_reader(dialled)
    for descriptor in descriptors:
        links.accept(socket.socket(fileno=descriptor))
