"""Groups the payloads proposed since the last tick into as few log entries as possible, and reports failures."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from pysyncobj.config import FAIL_REASON

from p2p.consensus.raft.effects import ProposalFailed
from p2p.consensus.raft.log_codec import ENTRY_BYTES_MAX, PAYLOAD_BYTES_MAX, encode_payloads
from ringrift_core.errors import InvalidArgumentError

WAITING_MAX = 4096  # most proposals that may be waiting for their outcome
WAITING_BYTES_MAX = 8 << 20
OVERHEAD_BYTES = 8  # allowance per payload for its encoding
ENTRY_CAPACITY_BYTES = ENTRY_BYTES_MAX - 64
REASONS: dict[int, tuple[str, bool]] = {  # why a proposal has failed, and whether it may be in the log nevertheless
    FAIL_REASON.QUEUE_FULL: ("too many commands are waiting at the leader; try again", False),
    FAIL_REASON.DISCARDED: ("the leader changed before the command was committed; try again", False),
    FAIL_REASON.NOT_LEADER: ("the leader changed; try again", False),
    FAIL_REASON.REQUEST_DENIED: ("the leader refused the command because this node is not a voter", False),
    FAIL_REASON.LEADER_CHANGED: ("the leader stopped responding", True),
    FAIL_REASON.UNKNOWN_OUTCOME: ("the response came too late", True),
}
UNKNOWN = ("the outcome is unknown", True)
OnOutcome = Callable[[object, int], None]


@dataclass(frozen=True, slots=True)
class QueuedProposal:
    """A payload and the number that its proposer gave it."""

    number: int
    payload: bytes


class ProposalBatcher:
    """The pending proposals of one voter."""

    def __init__(self, on_failed: Callable[[ProposalFailed], None], no_leader: Callable[[], str]) -> None:
        """Create an empty queue.

        `on_failed` is called for each failed proposal. `no_leader` returns why there is no leader.
        """
        self._on_failed = on_failed
        self._no_leader = no_leader
        self._queued: list[QueuedProposal] = []
        self._count = 0
        self._bytes = 0

    def add(self, number: int, payload: bytes) -> None:
        """Queue a payload for the next entry, or report `ProposalFailed` if too many are waiting.

        Raises InvalidArgumentError if the payload is too large.
        """
        if len(payload) > PAYLOAD_BYTES_MAX:
            raise InvalidArgumentError(
                f"a command of {len(payload)} bytes is too large; the maximum is {PAYLOAD_BYTES_MAX}"
            )
        if self._count >= WAITING_MAX or self._bytes + len(payload) > WAITING_BYTES_MAX:
            reason = f"{self._count} commands are waiting for a response; try again"
            self._on_failed(ProposalFailed(number, reason, maybe=False))
            return
        self._queued.append(QueuedProposal(number, payload))
        self._count += 1
        self._bytes += len(payload)

    def submit_batches(self, submit: Callable[[bytes, OnOutcome], None]) -> None:
        """Pass the queued payloads to `submit` in as few commands as possible, each with an outcome callback."""
        group: list[QueuedProposal] = []
        free_bytes = ENTRY_CAPACITY_BYTES
        for proposal in self._queued:
            size = len(proposal.payload) + OVERHEAD_BYTES
            if size > free_bytes:
                submit(encode_payloads([queued.payload for queued in group]), self._make_outcome_callback(group))
                group = []
                free_bytes = ENTRY_CAPACITY_BYTES
            group.append(proposal)
            free_bytes -= size
        if group:
            submit(encode_payloads([queued.payload for queued in group]), self._make_outcome_callback(group))
        self._queued = []

    def reject_queued(self, reason: str) -> None:
        """Refuse all payloads that were not passed to `submit_batches` yet."""
        self._release_capacity(self._queued)
        for proposal in self._queued:
            self._on_failed(ProposalFailed(proposal.number, reason, maybe=False))
        self._queued = []

    def _make_outcome_callback(self, group: Sequence[QueuedProposal]) -> OnOutcome:
        def on_outcome(_result: object, error: int) -> None:
            self._release_capacity(group)
            if error == FAIL_REASON.SUCCESS:
                return
            reason, maybe = REASONS.get(error, UNKNOWN)
            if error == FAIL_REASON.MISSING_LEADER:
                reason = self._no_leader()
                maybe = False
            for proposal in group:
                self._on_failed(ProposalFailed(proposal.number, reason, maybe=maybe))

        return on_outcome

    def _release_capacity(self, group: Sequence[QueuedProposal]) -> None:
        self._count -= len(group)
        self._bytes -= sum(len(proposal.payload) for proposal in group)
