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
from typing import Annotated

from pydantic import Field, ValidationError

from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.records.base import Count, Digest, Name, StateRecord
from p2p.consensus.engine_switch import ConsensusSwitch
from p2p.consensus.nonvoter.polling_replica import NonVoterConsensus, SignedRequestSender
from p2p.consensus.voter_replica import RaftConsensus
from p2p.transport.client.signed_calls import CallError

DIGESTS_ROUTE = "/cluster/digests"
# The time between two comparisons. Every node also takes a digest of the last state in each such period of the state's
# own time.
PERIOD_S = 15.0
QUIET_S = 5.0  # the current state gets a digest too if it has not changed for this long
LARGE_BYTES = 1 << 20  # from this state size on, digests are taken half as often, and half again with each doubling
DIGESTS_MAX = 8  # most digests that are kept
RESPONSE_BYTES_MAX = 4096
REQUEST_S = 3.0
RESYNC_INTERVAL_S = 60.0  # the least time between two resyncs; the voter that sends the state may be wrong itself


class StateDigests(StateRecord):
    """Digests of a node's state by version."""

    node: Name
    digests: Annotated[dict[Count, Digest], Field(max_length=DIGESTS_MAX)]


class DivergenceChecker:
    """Compares one node's state with that of the voters; call `compare_with_voters` every few seconds."""

    def __init__(
        self,
        node: str,
        consensus: ConsensusSwitch[ClusterState, CommandResult],
        calls: SignedRequestSender,
        serialize: Callable[[ClusterState], bytes],
        monotonic: Callable[[], float],
    ) -> None:
        """Begin to watch the node's state.

        `serialize` makes a snapshot of a state; it runs in a thread.
        """
        self._node = node
        self._consensus = consensus
        self._calls = calls
        self._serialize = serialize
        self._size_bytes = 0  # the size of the latest snapshot
        self._monotonic = monotonic
        self._waiting: deque[tuple[int, ClusterState]] = deque(maxlen=DIGESTS_MAX)  # states without a digest yet
        self._digests: dict[int, str] = {}
        self._version = 0  # the state's version at the latest check
        self._changed_at = 0.0  # when that version was first seen
        self._due = 0.0
        self._turn = 0
        self._latest_version = 0  # the latest version with a digest
        self._agreeing: set[str] = set()  # the nodes known to have the same digest for that version
        self._resynced_at = -math.inf
        consensus.on_applied(self._keep_state_for_digest)
        consensus.on_snapshot(lambda *_: self._clear_digests())

    @property
    def own_digests(self) -> StateDigests:
        """The digests of this node."""
        return StateDigests(node=self._node, digests=self._digests)

    async def compare_with_voters(self) -> None:
        """Compare this node's digests with one voter's, if that is due. If they differ, compare with all voters."""
        now = self._monotonic()
        voters = self._consensus.state.voters
        others = [node for node in voters if node != self._node]
        if not others:
            return
        await self._compute_digests(now)
        if now < self._due or not self._digests or self._agrees_with_majority(voters):
            return

        self._due = now + PERIOD_S
        self._turn += 1
        voter = others[self._turn % len(others)]
        peer_digests = await self._fetch_digests(voter)
        if any(self._digests.get(version, digest) != digest for version, digest in peer_digests.items()):
            responses = await asyncio.gather(*(self._fetch_digests(node) for node in others))
            votes = [*responses, self._digests] if self._node in voters else responses
            if differs_from_majority(self._digests, votes, len(voters)):
                self._resync_state(now)
        elif self._latest_version in peer_digests:
            self._agreeing.add(voter)

    def _agrees_with_majority(self, voters: Collection[str]) -> bool:
        """Return whether most voters are already known to share this node's latest digest."""
        latest = max(self._digests)
        if latest != self._latest_version:
            self._latest_version = latest
            self._agreeing = {self._node}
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
        self._latest_version = 0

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
            queued_version, queued_state = self._waiting.popleft()
            digests = self._digests
            if queued_version not in digests:
                content = await asyncio.to_thread(self._serialize, queued_state)
                digests[queued_version] = sha256(content).hexdigest()
                self._size_bytes = len(content)
                if len(digests) > DIGESTS_MAX:
                    del digests[min(digests)]

    async def _fetch_digests(self, node: str) -> Mapping[int, str]:
        """Return another node's digests by version. They are empty if it does not respond."""
        try:
            request = self._calls.request(node, "GET", DIGESTS_ROUTE, timeout_s=REQUEST_S, bytes_max=RESPONSE_BYTES_MAX)
            response = StateDigests.model_validate_json(await request)
        except CallError, ValidationError:
            return {}
        return response.digests if response.node == node else {}

    def _resync_state(self, now: float) -> None:
        engine = self._consensus.engine
        if now >= self._resynced_at + RESYNC_INTERVAL_S and isinstance(engine, RaftConsensus | NonVoterConsensus):
            self._resynced_at = now
            engine.renew()


def differs_from_majority(own: Mapping[int, str], votes: Sequence[Mapping[int, str]], voters: int) -> bool:
    """Return whether `own` differs from the majority, at the latest version on which a majority of `voters` agrees."""
    for version in sorted(own, reverse=True):
        counts = Counter(digests[version] for digests in votes if version in digests)
        for digest, count in counts.most_common(1):
            if 2 * count > voters:
                return digest != own[version]
    return False
