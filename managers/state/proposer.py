"""Proposer: sends commands to the consensus as one client, one at a time, and retries each until it has a result.

A retried command keeps its sequence number, so it takes effect only once even if the first response was lost. It gets a
new timestamp, because voters refuse a command that is more than a minute old.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence

from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandEnvelope, CommandPayload, encode
from managers.state.leadership_claim import Leadership
from managers.state.ports import BusyError, Consensus
from ringrift_core.backoff import backoff_s
from ringrift_core.errors import StorageError

PROPOSE_S = 30.0  # timeout of one attempt; a disk that takes longer is considered broken
PAUSE_FIRST_S = 0.5  # pause before the first retry; it doubles with each further one
PAUSE_MAX_S = 15.0

logger = logging.getLogger(__name__)
Clock = Callable[[], float]  # unix seconds by the node's clock


class Proposer:
    """Proposes commands under a client name that no other proposer may use."""

    def __init__(
        self,
        consensus: Consensus[ClusterState, CommandResult],
        client: str,
        clock: Clock,
        leadership: Leadership | None = None,
        *,
        check_clock: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """With `leadership`, the state refuses a command once the epoch in which it was made has ended.

        `check_clock` is awaited before a command is dated, and raises StorageError if the clock must not be used.
        """
        self._consensus = consensus
        self._client = client
        self._clock = clock
        self._leadership = leadership
        self._check_clock = check_clock
        self._sequence = 0
        self._lock = asyncio.Lock()

    @property
    def epoch(self) -> int | None:
        """The epoch that commands carry now, or None if they are valid in any epoch."""
        return None if self._leadership is None else self._leadership.epoch

    async def propose(self, payload: CommandPayload) -> CommandResult:
        """Propose a command and return its result; retries for as long as the command cannot be written."""
        async with self._lock:
            command = self._build_command(payload)
            pause_s = PAUSE_FIRST_S
            while True:
                try:
                    return await self._send(command)
                except (StorageError, BusyError, TimeoutError) as error:
                    if pause_s == PAUSE_FIRST_S:
                        logger.warning(
                            "%s of %s cannot be written: %s; retrying", payload.kind, self._client, error_text(error)
                        )
                await asyncio.sleep(pause_s)
                pause_s = backoff_s(pause_s, 1, PAUSE_MAX_S)

    async def propose_once(self, payload: CommandPayload) -> CommandResult:
        """Propose a command without retries. Raise StorageError if it cannot be written."""
        async with self._lock:
            return await self._send_without_retry(payload.kind, self._build_command(payload))

    async def propose_batch(self, payloads: Sequence[CommandPayload]) -> list[CommandResult]:
        """Like `propose_once`, but without waiting for each result, so that the commands share writes to the disk.

        A command that is overtaken by a later one is refused. Use it only on the leader, where that is rare, and for
        decisions that the next pass repeats.
        """
        async with self._lock:
            pending = [self._send_without_retry(payload.kind, self._build_command(payload)) for payload in payloads]
            results = await asyncio.gather(*pending, return_exceptions=True)
        for result in results:
            if isinstance(result, BaseException):
                raise result
        return [result for result in results if isinstance(result, CommandResult)]

    async def _send_without_retry(self, kind: str, command: CommandEnvelope) -> CommandResult:
        try:
            return await self._send(command)
        except (BusyError, TimeoutError) as error:
            raise StorageError(f"{kind} cannot be written: {error_text(error)}") from error

    async def _send(self, command: CommandEnvelope) -> CommandResult:
        if self._check_clock is not None:
            await self._check_clock()
        dated = command.model_copy(update={"at": self._clock()})
        return await self._consensus.propose(encode(dated), PROPOSE_S)

    def _build_command(self, payload: CommandPayload) -> CommandEnvelope:
        """Number a command; `_send` dates it."""
        self._sequence += 1
        return CommandEnvelope(client=self._client, sequence=self._sequence, at=0.0, epoch=self.epoch, body=payload)


def error_text(error: Exception) -> str:
    """The text of an error; a TimeoutError has none, so it gets one here."""
    return str(error) or f"no answer in {PROPOSE_S:g} s"
