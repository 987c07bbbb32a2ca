"""The consensus of a single-node cluster: writes commands to a durable log and applies them in the same order.

Commands that arrive during an fsync share the next one. A single writer thread does all disk I/O, encodes snapshots and
reads the log back at startup. New commands are applied, and listeners called, on the event loop's thread.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Generator, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from types import TracebackType
from typing import Self

from managers.log.base import ConsensusBase, Listener, StateMachineProtocol
from managers.log.durable_log import DurableLog
from managers.log.log_format import FRAME_BYTES_MAX, LENGTH, RECORD_BYTES_MAX
from managers.state.ports import BusyError, Consensus
from ringrift_core.errors import InvalidArgumentError, RulesError, StorageError

SLOW_S = 30.0  # a write that takes longer is reported as `write_problem`
READ_BACK_MAX = 2000  # how many of the last records are passed to `read_back` at the start
LOGGER = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class LogWriteLimits:
    """Limits for waiting commands and for one write, and how much log makes a snapshot due."""

    waiting_max: int = 4096
    batch_max: int = 512
    compact_records: int = 10_000
    compact_bytes: int = 16 << 20
    close_timeout_s: float = 30.0


@dataclass(slots=True)
class PendingCommand[R]:
    """A command and the future that its proposer awaits."""

    command: bytes
    result: asyncio.Future[R]


class LocalConsensus[S, R](ConsensusBase[S, R], Consensus[S, R]):
    """The consensus of a cluster of one; `async with` reads the log back and then accepts commands.

    Without a log the state is kept in memory only. Once closed it cannot be opened again. The machine and the listeners
    must not raise; if one does, the `async with` block is cancelled.
    """

    def __init__(
        self,
        machine: StateMachineProtocol[S, R],
        log: DurableLog | None,
        settings: LogWriteLimits | None = None,
        *,
        read_back: Listener[S, R] | None = None,
    ) -> None:
        """`read_back` is called on the writer thread for the last READ_BACK_MAX records that are read at the start."""
        super().__init__(machine)
        self._read_back = read_back
        self._log = log
        self._settings = settings or LogWriteLimits()
        self._waiting: deque[PendingCommand[R]] = deque()
        self._work = asyncio.Event()
        self._write_error = ""  # why the latest write failed
        self._writing_since: float | None = None  # on the loop's clock
        self._serving = False
        self._writer = ThreadPoolExecutor(1, "log-writer")
        self._tasks = asyncio.TaskGroup()
        self._compaction: Generator[None] | None = None
        self._compact_from = 0  # no snapshot is attempted before this version

    @property
    def leader_term(self) -> int:
        """Always 0: without elections this node is always the leader."""
        return 0

    @property
    def write_problem(self) -> str:
        """Why commands cannot be written; "" when the latest write succeeded. Only for the event loop's thread."""
        now = asyncio.get_running_loop().time()
        since = self._writing_since
        if since is not None and now - since > SLOW_S:
            return f"the disk has not responded for {now - since:.0f} s"
        return self._write_error

    async def propose(self, body: bytes, timeout_s: float) -> R:
        """Append a command and return its result, once it is durable and applied (errors: managers/state/ports.py)."""
        if not self._serving:
            raise StorageError("the log is closed")
        if len(body) > RECORD_BYTES_MAX:
            raise InvalidArgumentError(
                f"a command of {len(body)} bytes is too large; the maximum is {RECORD_BYTES_MAX}"
            )
        if len(self._waiting) >= self._settings.waiting_max:
            raise BusyError(
                f"the disk is falling behind: {len(self._waiting)} changes are waiting to be written; try again"
            )

        proposal = PendingCommand[R](body, asyncio.get_running_loop().create_future())
        self._waiting.append(proposal)
        self._work.set()
        async with asyncio.timeout(timeout_s):
            return await proposal.result

    async def __aenter__(self) -> Self:
        if self._log is not None:
            try:
                self._set_initial_state(*await self._run_in_writer(partial(self._restore, self._log)))
            except BaseException:
                await self._close()
                raise
        await self._tasks.__aenter__()
        self._serving = True
        self._tasks.create_task(self._run_write_loop(), name="log")
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Write the commands that wait, for up to `close_timeout_s` and unless cancelled, then close the log."""
        self._serving = False
        self._work.set()
        cancelled = isinstance(error, asyncio.CancelledError)  # from outside, or by the group after its task failed
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._settings.close_timeout_s):
                    if cancelled:
                        await self._tasks.__aexit__(kind, error, trace)
                    else:
                        await self._tasks.__aexit__(None, None, None)
        finally:
            _fail_proposals(self._waiting, "the log was closed before the change could be written")
            self._waiting.clear()
            await self._close()

    async def _run_write_loop(self) -> None:
        """Write and apply commands, with snapshots in between, until closed and no command waits."""
        while self._serving or self._waiting:
            if not self._waiting and self._compaction is None:
                self._work.clear()
                await self._work.wait()
            if batch := self._next_batch():
                await self._commit(batch)
            if self._compaction is not None or self._wants_compaction():
                await self._compact_step()

    def _next_batch(self) -> list[PendingCommand[R]]:
        """Take the next proposals that fit into one write; those whose proposer has given up are dropped."""
        batch: list[PendingCommand[R]] = []
        free_bytes = FRAME_BYTES_MAX
        while self._waiting and len(batch) < self._settings.batch_max:
            size = len(self._waiting[0].command) + LENGTH.size
            if size > free_bytes:
                break
            proposal = self._waiting.popleft()
            if not proposal.result.done():
                batch.append(proposal)
                free_bytes -= size
        return batch

    async def _commit(self, batch: list[PendingCommand[R]]) -> None:
        """Make a batch durable, then apply it; a batch that could not be written is not applied."""
        try:
            if self._log is not None:
                self._writing_since = asyncio.get_running_loop().time()
                commands = [proposal.command for proposal in batch]
                await self._run_in_writer(partial(self._log.append, commands))
            self._write_error = ""
        except StorageError as error:
            self._write_error = str(error)
            _fail_proposals(batch, self._write_error)
            return
        except BaseException:
            _fail_proposals(batch, "the log was closed; the change may or may not have been saved")
            raise
        finally:
            self._writing_since = None

        try:
            for proposal in batch:
                result = self._apply(proposal.command)
                if not proposal.result.done():
                    proposal.result.set_result(result)
        finally:
            _fail_proposals(batch, "the change was saved, but a listener failed to process it")
            self._wake_waiters()

    def _wants_compaction(self) -> bool:
        settings = self._settings
        return (
            self._log is not None
            and self._version >= self._compact_from
            and self._log.wants_compaction(settings.compact_records, settings.compact_bytes)
        )

    async def _compact_step(self) -> None:
        """Do one step of a snapshot; waiting proposals are written between steps."""
        assert self._log is not None
        if self._compaction is None:
            self._compaction = self._log.compaction(self._version, partial(self._machine.dump, self._state))
        try:
            if not await self._run_in_writer(partial(_run_next_step, self._compaction)):
                self._compaction = None
        except StorageError, RulesError:
            LOGGER.exception("the snapshot could not be written; the log will keep growing until the next attempt")
            self._compaction = None
            self._compact_from = self._version + self._settings.compact_records

    def _restore(self, log: DurableLog) -> tuple[S, int]:
        """Read the log back; return the state that it leads to and its version."""
        recovered = log.recover()
        for text in recovered.damaged:
            LOGGER.error("%s; the previous snapshot and its records were read instead", text)

        state = self._machine.initial() if recovered.snapshot is None else self._machine.load(recovered.snapshot)
        first_notified_index = len(recovered.records) - READ_BACK_MAX
        for index, command in enumerate(recovered.records):
            before = state
            state, result = self._machine.apply(before, command)
            if self._read_back is not None and index >= first_notified_index:
                self._read_back(before, state, result)
        return state, recovered.number + len(recovered.records)

    async def _close(self) -> None:
        """Close the log after the writer thread's current work; wait for a hung disk at most `close_timeout_s`."""
        if self._log is None:
            return
        closed = asyncio.wrap_future(self._writer.submit(self._close_log))
        self._writer.shutdown(wait=False)
        done, _ = await asyncio.wait([closed], timeout=self._settings.close_timeout_s)
        for future in done:
            future.result()

    def _close_log(self) -> None:
        if self._compaction is not None:
            self._compaction.close()
        assert self._log is not None
        self._log.close()

    async def _run_in_writer[T](self, call: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._writer, call)


def _run_next_step(steps: Generator[None]) -> bool:
    """Run the next step; False when there is none left."""
    return any(True for _ in steps)


def _fail_proposals[R](proposals: Iterable[PendingCommand[R]], reason: str) -> None:
    for proposal in proposals:
        if not proposal.result.done():
            proposal.result.set_exception(StorageError(reason))
