"""DivergenceChecker: checks that this node has the same replicated state as most voters, and adopts theirs if not.

Raft keeps the logs equal, and equal logs give equal states. A state can still differ: if a node followed a voter whose
latest commands the others had forgotten (p2p/consensus/raft/election_guards.py), after a voter of an earlier
release was restored from an old copy, or through a fault in a machine's memory. So all nodes take digests of their
states at the same versions.
"""

import asyncio
import math
from collections import Counter, deque
from collections.abc import Callable, Collection, Mapping, Sequence
from hashlib import sha256
from typing import Annotated, Literal

from pydantic import Field, ValidationError

from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.records.base import Count, Digest, Name, StateRecord
from p2p.consensus.engine_switch import ConsensusSwitch
from p2p.consensus.nonvoter.polling_replica import NonVoterConsensus, SignedRequestSender
from p2p.consensus.voter_replica import RaftConsensus
from p2p.transport.client.signed_calls import CallError

DIGESTS_ROUTE = "/cluster/digests"
PERIOD_S = 15.0  # between two comparisons; and of the state's time, for whose last state every node takes a digest
QUIET_S = 5.0  # without a change, until a digest of the present state is taken too
LARGE_BYTES = 1 << 20  # for states from this size on both are twice as long, from twice this size on four times
DIGESTS_MAX = 8  # kept
RESPONSE_BYTES_MAX = 4096
REQUEST_S = 3.0
RESYNC_INTERVAL_S = 60.0  # at least, between two replacements: the voter that sends the state may be wrong itself


class StateDigests(StateRecord):
    """Digests of a node's state by version."""

    form: Literal[1] = 1  # to be raised when a release writes equal states as other bytes; then they are not compared
    node: Name
    digests: Annotated[dict[Count, Digest], Field(max_length=DIGESTS_MAX)]


class DivergenceChecker:
    """The check of one node; call `compare_with_voters` every few seconds."""

    def __init__(
        self,
        node: str,
        consensus: ConsensusSwitch[ClusterState, CommandResult],
        calls: SignedRequestSender,
        serialize: Callable[[ClusterState], bytes],
        monotonic: Callable[[], float],
    ) -> None:
        """`serialize` makes a snapshot of a state; it runs in a thread."""
        self._node = node
        self._consensus = consensus
        self._calls = calls
        self._serialize = serialize
        self._size_bytes = 0  # of the latest snapshot
        self._monotonic = monotonic
        self._waiting: deque[tuple[int, ClusterState]] = deque(maxlen=DIGESTS_MAX)  # states without a digest yet
        self._digests: dict[int, str] = {}
        self._version, self._changed_at = 0, 0.0  # the present version, and since when it has been
        self._due = 0.0
        self._turn = 0
        self._latest = 0  # the latest version with a digest
        self._agreeing: set[str] = set()  # nodes that have the same one
        self._resynced_at = -math.inf
        consensus.on_applied(self._keep_state_for_digest)
        consensus.on_snapshot(lambda *_: self._clear_digests())

    @property
    def own_digests(self) -> StateDigests:
        """The digests of this node."""
        return StateDigests(node=self._node, digests=self._digests)

    async def compare_with_voters(self) -> None:
        """Compare this node's state with that of a voter, if that is due; where they differ, with those of all."""
        now = self._monotonic()
        voters = self._consensus.state.voters
        others = [it for it in voters if it != self._node]
        if not others:
            return
        await self._compute_digests(now)
        if now < self._due or not self._digests or self._agrees_with_majority(voters):
            return
        self._due = now + PERIOD_S
        self._turn += 1
        voter = others[self._turn % len(others)]
        found = await self._fetch_digests(voter)
        if any(self._digests.get(version, it) != it for version, it in found.items()):
            responses = await asyncio.gather(*(self._fetch_digests(node) for node in others))
            votes = [*responses, self._digests] if self._node in voters else responses
            if differs_from_majority(self._digests, votes, len(voters)):
                self._resync_state(now)
        elif self._latest in found:
            self._agreeing.add(voter)

    def _agrees_with_majority(self, voters: Collection[str]) -> bool:
        """Whether most voters are known to have the latest state of which there is a digest: no check is needed."""
        latest = max(self._digests)
        if latest != self._latest:
            self._latest, self._agreeing = latest, {self._node}
        return 2 * len(self._agreeing & {*voters}) > len(voters)

    def _keep_state_for_digest(self, before: ClusterState, after: ClusterState, _result: CommandResult) -> None:
        """Keep the last state of a period. Commands carry the time, so all nodes keep the same states."""
        period_s = PERIOD_S * self._size_based_slowdown
        if after.now // period_s > before.now // period_s:
            self._waiting.append((self._consensus.version - 1, before))

    @property
    def _size_based_slowdown(self) -> int:
        return 1 << (self._size_bytes // LARGE_BYTES).bit_length()

    def _clear_digests(self) -> None:
        self._waiting.clear()
        self._digests = {}
        self._latest = 0

    async def _compute_digests(self, now: float) -> None:
        """Take the digests of the states kept, and of the current one if it has not changed for a while."""
        version = self._consensus.version
        state = self._consensus.state
        if version != self._version:
            self._version = version
            self._changed_at = now
        elif now >= self._changed_at + QUIET_S * self._size_based_slowdown:
            self._waiting.append((version, state))
        while self._waiting:
            at, queued = self._waiting.popleft()
            digests = self._digests
            if at not in digests:
                content = await asyncio.to_thread(self._serialize, queued)
                digests[at], self._size_bytes = sha256(content).hexdigest(), len(content)
                if len(digests) > DIGESTS_MAX:
                    del digests[min(digests)]

    async def _fetch_digests(self, node: str) -> Mapping[int, str]:
        """The digests of another node; none if it does not respond, or runs an earlier release."""
        try:
            request = self._calls.request(node, "GET", DIGESTS_ROUTE, timeout_s=REQUEST_S, bytes_max=RESPONSE_BYTES_MAX)
            found = StateDigests.model_validate_json(await request)
        except (CallError, ValidationError):
            return {}
        return found.digests if found.node == node else {}

    def _resync_state(self, now: float) -> None:
        engine = self._consensus.engine
        if now >= self._resynced_at + RESYNC_INTERVAL_S and isinstance(engine, RaftConsensus | NonVoterConsensus):
            self._resynced_at = now
            engine.renew()


def differs_from_majority(own: Mapping[int, str], votes: Sequence[Mapping[int, str]], voters: int) -> bool:
    """Whether most of all voters have another state than `own`, at the latest version of which most have a digest."""
    for version in sorted(own, reverse=True):
        ((digest, count),) = Counter(it[version] for it in votes if version in it).most_common(1) or [("", 0)]
        if 2 * count > voters:
            return digest != own[version]
    return False
