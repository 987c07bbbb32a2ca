"""The raft process: runs one `Raft` with its connections, its log and the pipe to the control process.

It has one thread, which also waits for the disk: a voter must not send anything before it has written. Whatever arrives
triggers a tick, one for everything that arrived together, so whatever arrives during an fsync shares the next one.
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

from managers.log.log_files import DiskFolder, FolderInUseError
from p2p.consensus.channel import LocalIdentity
from p2p.consensus.effects import (
    Applied,
    Effect,
    ProposalFailed,
    Send,
    SnapshotInstalled,
    Update,
    VoterStatus,
)
from p2p.consensus.links import LAN_LINKS, WAN_LINKS, Links
from p2p.consensus.pipe import (
    TO_RAFT,
    BasePart,
    Begin,
    ControlAlive,
    Failed,
    Frames,
    GroupAction,
    GroupChangeRequest,
    InstalledPart,
    LogLine,
    NoSnapshot,
    PipeError,
    Propose,
    RaftAlive,
    RaftPeers,
    RenewState,
    SnapshotJoiner,
    SnapshotPart,
    StopRaft,
    ToControl,
    ToRaft,
    VoterChangeResponse,
    applied_parts,
    encode,
    parts,
)
from p2p.consensus.raft import Raft
from p2p.consensus.store import RaftStore
from p2p.consensus.substitutes import install
from p2p.consensus.timing import LAN, WAN, choose_timing
from p2p.consensus.wire import WireError
from p2p.net.node_key import FILE_BYTES_MAX, NodeKey, decode_key
from p2p.net.private_file import read_private
from ringrift_core.errors import RingriftError, RulesError, StorageError

TICK_S = 0.05  # at least, between ticks when nothing arrives
ALIVE_S = 0.5  # between two `RaftAlive`, which the control process answers
UNANSWERED_MAX = 10  # in a row; then another voter should lead (docs/design/consensus.md)
ADAPT_S = 2.0  # between two measurements of the round trips
READ_BYTES = 1 << 18
# By the control process. Beyond this it gets no updates; once it has read everything, the state is sent again.
UNREAD_BYTES_MAX = 64 << 20
UNREAD_BYTES_FEW = 1 << 20  # beyond this, log lines and `RaftAlive` messages are dropped
DRAIN_S = 2.0  # for the control process to read the last messages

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

    async def messages(self) -> AsyncGenerator[ToRaft, None]:
        """Yield messages until the control process closes its end; PipeError for an invalid one."""
        frames = Frames(TO_RAFT)
        while content := await self._reader.read(READ_BYTES):
            for message in frames.feed(content):
                yield message

    def send(self, message: ToControl) -> None:
        """Send a message without waiting."""
        if not self._writer.is_closing():
            self._writer.write(encode(message))

    async def close(self) -> None:
        """Close the pipe after giving the control process up to DRAIN_S to read the rest."""
        self._writer.close()
        with suppress(OSError):  # TimeoutError is one
            async with asyncio.timeout(DRAIN_S):
                await self._writer.wait_closed()


class PipeLog(logging.Handler):
    """Forwards the log records of this process to the control process."""

    def __init__(self, pipe: ControlPipe) -> None:
        super().__init__(logging.INFO)
        self._pipe = pipe

    def emit(self, record: logging.LogRecord) -> None:
        """Forward a record, unless too much is unread."""
        if self._pipe.unread_bytes < UNREAD_BYTES_FEW:
            self._pipe.send(LogLine(record.levelno, self.format(record)[:4000]))


class VoterRunner:
    """Feeds one voter with events and carries out its effects."""

    def __init__(self, raft: Raft, pipe: ControlPipe) -> None:
        self.links: Links
        self._raft = raft
        self._pipe = pipe
        self._timing = LAN
        self._due = asyncio.Event()
        self._assembler = SnapshotJoiner()
        self._status: VoterStatus | None = None
        self._behind = False  # the control process has stopped reading and gets no updates
        self._unanswered = 0  # `RaftAlive` messages since the latest answer of the control process

    # ---- events of the connections ----

    def connected(self, peer: str, version: int) -> None:
        """Handle a new connection to a peer."""
        self._raft.connected(peer, is_old=version == 1)
        self._due.set()
        self._send_alive()

    def disconnected(self, peer: str) -> None:
        """Handle the loss of the connection to a peer."""
        self._raft.disconnected(peer)
        self._due.set()
        self._send_alive()

    def received(self, peer: str, frame: bytes) -> None:
        """Handle a frame from a peer."""
        try:
            self._raft.receive(peer, frame)
        except WireError as error:
            self.links.drop(peer, str(error))
        self._due.set()

    # ---- messages of the control process ----

    def take(self, message: ToRaft) -> None:
        """Handle a message of the control process."""
        match message:
            case Propose():
                self._propose(message)
            case GroupChangeRequest():
                self._pipe.send(VoterChangeResponse(message.number, self._change(message)))
            case SnapshotPart(version):
                if (whole := self._assembler.feed(message)) is not None:
                    self._raft.provide_snapshot(version, whole)
            case NoSnapshot(version):
                self._raft.provide_snapshot(version, None)
            case RaftPeers(peers):
                self.links.set_peers(peers)
            case ControlAlive(may_lead):
                self._unanswered = 0
                self._raft.may_lead = may_lead
            case RenewState():
                self._raft.renew()
            case Begin() | BasePart() | StopRaft():
                raise PipeError(f"received an unexpected {type(message).__name__}")
            case _:
                assert_never(message)
        self._due.set()

    def _propose(self, propose: Propose) -> None:
        try:
            self._raft.propose(propose.number, propose.body)
        except RulesError as error:
            self._pipe.send(ProposalFailed(propose.number, str(error), maybe=False))

    def _change(self, change: GroupChangeRequest) -> str:
        """Request a change of the group; return why it was refused, "" when it was accepted."""
        try:
            if change.action is GroupAction.TRANSFER:
                self._raft.transfer(change.node)
            elif change.node is None:
                return "no node was named"
            elif change.action is GroupAction.ADD:
                self._raft.add_voter(change.node)
            else:
                self._raft.remove_voter(change.node)
        except RulesError as error:
            return str(error)
        return ""

    # ---- time ----

    async def tick(self) -> None:
        """Run a tick whenever something has arrived or is due, until cancelled; StorageError when the disk fails."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(max(TICK_S, self._raft.rest_s)):
                    await self._due.wait()
            self._due.clear()
            for effect in self._fence(self._raft.tick()):
                self._carry_out(effect)
            if self._behind and not self._pipe.unread_bytes:
                self._resend_all()

    async def beat(self) -> None:
        """Send `RaftAlive` every ALIVE_S, until cancelled."""
        while True:
            await asyncio.sleep(ALIVE_S)
            self.check_control_alive()
            self._send_alive()

    async def adapt_timing(self) -> None:
        """Switch between the LAN and WAN timeouts as round trips to the other voters call for, until cancelled."""
        while True:
            round_trip_s = self.links.measure_round_trip_s()
            if (timing := choose_timing(self._timing, round_trip_s)) is not self._timing:
                name, self.links.timing = ("wan", WAN_LINKS) if timing is WAN else ("lan", LAN_LINKS)
                self._timing = timing
                self._raft.set_timeouts(timing)
                logger.info("round trips to voters take up to %.0f ms: using %s timeouts", 1e3 * round_trip_s, name)
            await asyncio.sleep(ADAPT_S)

    def check_control_alive(self) -> None:
        """Count a beat without an answer of the control process; after too many another voter should lead.

        Beats are counted, not seconds: while the whole machine is stalled, no answer is due.
        """
        self._unanswered += 1
        if self._unanswered > UNANSWERED_MAX and self._raft.may_lead:
            logger.warning("the control process is not responding, so this node will let another voter lead")
            self._raft.may_lead = False

    def _send_alive(self) -> None:
        if self._pipe.unread_bytes < UNREAD_BYTES_FEW:
            self._pipe.send(RaftAlive(self.links.connected))

    # ---- effects ----

    def _fence(self, effects: list[Effect]) -> list[Effect]:
        """Disconnect the voters that are too old for the log, before any of these effects reaches them."""
        self.links.require_schema(self._raft.schema)
        return effects

    def _carry_out(self, effect: Effect) -> None:
        if isinstance(effect, Send):
            self.links.send(effect.peer, effect.frame)
            return
        if isinstance(effect, VoterStatus):
            self._status = effect
        self._behind = self._behind or self._pipe.unread_bytes > UNREAD_BYTES_MAX
        if not self._behind:
            self._send_update(effect)

    def _send_update(self, effect: Update) -> None:
        if isinstance(effect, Applied):
            for part in applied_parts(effect):
                self._pipe.send(part)
        elif isinstance(effect, SnapshotInstalled):
            for whole in parts(InstalledPart, effect.version, effect.content):
                self._pipe.send(replace(whole, takes_back=effect.takes_back))
        else:
            self._pipe.send(effect)

    def _resend_all(self) -> None:
        """Send the whole state again once the control process reads again; it skips what it has already applied."""
        self._behind = False
        logger.warning("the control process had stopped reading; resending the full state")
        for effect in self._fence(self._raft.replay()):
            if isinstance(effect, Send):
                self.links.send(effect.peer, effect.frame)
            else:
                self._status = effect if isinstance(effect, VoterStatus) else self._status
                self._send_update(effect)
        if self._status is not None:
            self._send_update(self._status)


async def run(control: socket.socket, dialled: socket.socket) -> int:
    """Run the raft process on its ends of two socketpairs (see __main__.py); return the exit code."""
    pipe = ControlPipe(*await asyncio.open_unix_connection(sock=control))
    logging.basicConfig(level=logging.INFO, handlers=[PipeLog(pipe)], format="%(name)s: %(message)s")
    failed: Failed | None = None
    try:
        async with aclosing(pipe.messages()) as messages:
            await _serve(pipe, messages, dialled)
    except* ConnectionError:
        pass  # the control process has ended
    except* RingriftError as group:
        error = first_of(group)
        failed = Failed(str(error), isinstance(error, FolderInUseError))
    except* Exception as group:
        logger.exception("the raft process is exiting")
        failed = Failed(f"{type(first_of(group)).__name__}: {first_of(group)}"[:1000], passing=False)
    if failed is not None:
        pipe.send(failed)
    await pipe.close()
    return 0 if failed is None else 1


def first_of(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Return the first error inside nested exception groups."""
    error: BaseException = group
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


async def _serve(pipe: ControlPipe, messages: AsyncGenerator[ToRaft, None], dialled: socket.socket) -> None:
    """Run from the first message to the last; a RingriftError says why it could not continue."""
    begun = await _read_configuration(messages)
    if begun is None:
        return
    begin, base = begun
    install(time.monotonic, secrets.SystemRandom())
    me = LocalIdentity(begin.cluster_id, begin.node, _key(begin))
    store = RaftStore(DiskFolder(Path(begin.store)))
    store.open()
    try:
        if base is not None and store.blank:
            store.found(base[0], base[1], begin.voters)
        timing, link_timing = (WAN, WAN_LINKS) if begin.profile == "wan" else (LAN, LAN_LINKS)
        raft = Raft(begin.node, begin.voters, store, timing)
        shell = VoterRunner(raft, pipe)
        async with Links(me, shell, secrets.token_bytes, link_timing) as shell.links, asyncio.TaskGroup() as tasks:
            shell.links.require_schema(raft.schema)
            asyncio.get_running_loop().add_reader(dialled, _take_connection, dialled, shell.links)
            work = [tasks.create_task(shell.tick()), tasks.create_task(shell.beat())]
            if timing is LAN:
                work.append(tasks.create_task(shell.adapt_timing()))
            async for message in messages:
                if isinstance(message, StopRaft):
                    break
                shell.take(message)
            for task in work:
                task.cancel()
    finally:
        store.close()


async def _read_configuration(messages: AsyncGenerator[ToRaft, None]) -> tuple[Begin, tuple[int, bytes] | None] | None:
    """Return the configuration and, for a new group, its base; None if the control process ended before that."""
    begin = await anext(messages, None)
    if begin is None:
        return None
    if not isinstance(begin, Begin):
        raise PipeError(f"{type(begin).__name__} before Begin")
    if not begin.founded:
        return begin, None
    together = SnapshotJoiner()
    async for part in messages:
        if not isinstance(part, BasePart):
            raise PipeError(f"{type(part).__name__} instead of a base")
        if (whole := together.feed(part)) is not None:
            return begin, (part.version, whole)
    return None


def _key(begin: Begin) -> NodeKey:
    try:
        return decode_key(read_private(Path(begin.key_path), FILE_BYTES_MAX))
    except ValueError:
        raise StorageError(f"{begin.key_path}: the key file is damaged; restore it from a backup") from None


def _take_connection(dialled: socket.socket, links: Links) -> None:
    """Take a connection that the control process has accepted on the node's port."""
    content, numbers, _, _ = socket.recv_fds(dialled, 1, 1)
    if not content:  # the control process has ended
        asyncio.get_running_loop().remove_reader(dialled)
    for number in numbers:
        links.accept(socket.socket(fileno=number))
