"""Tracks what the control process has requested of its raft process: proposals and changes of the group.

A payload is sent with a tag in front: random bytes for this process and a counter. The tag connects the applied payload
with its proposer, and it stays the same when a proposal that reached no log is tried again.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from managers.log.log_format import RECORD_BYTES_MAX
from managers.state.ports import BusyError
from p2p.consensus.process import pipe_messages
from p2p.consensus.raft.effects import ProposalFailed
from p2p.consensus.raft.log_codec import TAG_BYTES
from ringrift_core.backoff import backoff_s
from ringrift_core.errors import InvalidArgumentError, PreconditionError, StorageError

TAG_PREFIX_BYTES = 8  # the random part of a tag
COUNT_BYTES = TAG_BYTES - TAG_PREFIX_BYTES
WAITING_MAX = 4096  # limit on pending proposals
WAITING_BYTES_MAX = 64 << 20
RETRY_MIN_S = 0.02  # first delay before retrying a proposal that reached no log; it doubles each time
RETRY_MAX_S = 0.5
CHANGE_S = 5.0  # how long to wait for the response to a change of the group
MAYBE = "the change may or may not have been saved"


class _NotAppendedError(Exception):
    """The proposal was not appended to any voter's log, so it can safely be retried."""


@dataclass(slots=True)
class _PendingProposal[R]:
    payload: bytes  # with its tag
    result: asyncio.Future[R]
    reason: str = ""  # why the last attempt failed


class PendingRequests[R]:
    """All pending requests; for the event loop's thread only."""

    def __init__(
        self, send: Callable[[pipe_messages.ToRaft], bool], problem: Callable[[], str], tag_prefix: bytes
    ) -> None:
        """Create an empty table of requests.

        `send` sends a message, and returns False if it cannot. `problem` returns why nothing can be written, or "" if
        no reason is known.
        """
        assert len(tag_prefix) == TAG_PREFIX_BYTES
        self._send = send
        self._get_problem = problem
        self._tag_prefix = tag_prefix
        self._count = 0
        self._waiting: dict[bytes, _PendingProposal[R]] = {}  # by tag
        self._waiting_bytes = 0
        self._in_flight: dict[int, _PendingProposal[R]] = {}  # by number, sent to the present raft process
        self._group_changes: dict[int, asyncio.Future[str]] = {}
        self._retry = asyncio.Event()  # set, and replaced, when another attempt may succeed

    async def propose(self, payload: bytes, timeout_s: float) -> R:
        """Propose a payload and return its result, retrying as long as it has reached no log.

        managers/state/ports.py lists the errors.
        """
        if len(payload) > RECORD_BYTES_MAX:
            raise InvalidArgumentError(
                f"a command of {len(payload)} bytes is too large; the maximum is {RECORD_BYTES_MAX}"
            )
        if len(self._waiting) >= WAITING_MAX or self._waiting_bytes + len(payload) > WAITING_BYTES_MAX:
            raise BusyError(
                f"{len(self._waiting)} commands are waiting for the voters, so no more are accepted; try again later"
            )

        tag = self._tag_prefix + self._next_number().to_bytes(COUNT_BYTES, "big")
        proposal = _PendingProposal[R](tag + payload, asyncio.get_running_loop().create_future())
        self._waiting[tag] = proposal
        self._waiting_bytes += len(payload)
        try:
            async with asyncio.timeout(timeout_s):
                return await self._send_until_appended(proposal)
        except TimeoutError:
            reason = self._get_problem() or proposal.reason or f"no answer in {timeout_s:g} s"
            raise TimeoutError(f"{reason}; {MAYBE}") from None
        finally:
            del self._waiting[tag]
            self._waiting_bytes -= len(payload)

    async def change_voters(self, action: pipe_messages.VoterChangeAction, node: str | None) -> None:
        """Request a change of the group.

        Raises PreconditionError if it is refused, and StorageError without a response.
        """
        number = self._next_number()
        if not self._send(pipe_messages.VoterChangeRequest(number, action, node)):
            raise StorageError(self._get_problem() or "the raft process is not accepting requests")
        future: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._group_changes[number] = future
        try:
            async with asyncio.timeout(CHANGE_S):
                reason = await future
        except TimeoutError:
            raise StorageError(self._get_problem() or f"no answer in {CHANGE_S:g} s") from None
        finally:
            del self._group_changes[number]
        if reason:
            raise PreconditionError(reason)

    def resolve_proposal(self, payload: bytes, result: R) -> None:
        """Pass the result of an applied payload, given with its tag, to its proposer."""
        proposal = self._waiting.get(payload[:TAG_BYTES])
        if proposal is not None and not proposal.result.done():
            proposal.result.set_result(result)

    def on_proposal_failed(self, refused: ProposalFailed) -> None:
        """Handle a refused proposal: it is tried again, or fails if its outcome is unknown."""
        proposal = self._in_flight.get(refused.number)
        if proposal is not None and not proposal.result.done():
            error = StorageError(f"{refused.reason}; {MAYBE}") if refused.maybe else _NotAppendedError(refused.reason)
            proposal.result.set_exception(error)

    def on_voter_change_response(self, response: pipe_messages.VoterChangeResponse) -> None:
        """Pass on the response to a change of the group."""
        future = self._group_changes.get(response.number)
        if future is not None and not future.done():
            future.set_result(response.reason)

    def fail_all(self, reason: str) -> None:
        """Fail all requests that the raft process has received: no more responses will come."""
        for proposal in self._in_flight.values():
            if not proposal.result.done():
                proposal.result.set_exception(StorageError(f"{reason}; {MAYBE}"))
        for future in self._group_changes.values():
            if not future.done():
                future.set_exception(StorageError(reason))

    def retry_now(self) -> None:
        """Retry the proposals that were not appended to any log, without waiting for their backoff."""
        self._retry.set()
        self._retry = asyncio.Event()

    async def _send_until_appended(self, proposal: _PendingProposal[R]) -> R:
        pause_s = RETRY_MIN_S
        while True:
            proposal.result = asyncio.get_running_loop().create_future()
            number = self._next_number()
            if self._send(pipe_messages.ProposePayload(number, proposal.payload)):
                self._in_flight[number] = proposal
                try:
                    return await proposal.result
                except _NotAppendedError as error:
                    proposal.reason = str(error)
                finally:
                    del self._in_flight[number]
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await self._retry.wait()
            pause_s = backoff_s(pause_s, 1, RETRY_MAX_S)

    def _next_number(self) -> int:
        self._count += 1
        return self._count
