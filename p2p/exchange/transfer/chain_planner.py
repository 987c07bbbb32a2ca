"""RelayChainPlanner: requests this node's parent in the relay chain of a file, and assigns parents to other nodes.

Requests go to the leader, because all nodes know it; if it does not respond, to a node that has the file. Any node can
plan a chain: it consists of nothing but the nodes that have requested a parent.

Rented machines form a chain of their own. The owner's link may be slow, and would hold up every machine behind it.
So do nodes with the ephemeral strategy, so that no other node waits behind one that vanishes.
"""

from collections import OrderedDict
from collections.abc import Callable, Sequence
from typing import Annotated

from pydantic import Field, ValidationError

from managers.files.file_ref import BasePeerMessage
from managers.state.cluster_state import ClusterState
from managers.state.records.base import Name
from managers.state.records.members import LEADER
from p2p.exchange.manifests import CHUNKS_MAX
from p2p.exchange.transfer.bandwidth import UploadSpeedMeter
from p2p.exchange.transfer.relay_chain import DEFAULT_MBIT, RelayChain
from p2p.transport.client.signed_calls import CallError, SignedClient

REQUEST_S = 2.0
RESPONSE_BYTES_MAX = 10_000
SOURCES_MAX = 8
LOST_MAX = 64
PLANS_MAX = 256  # the least recently used ones are forgotten


class ChainParentRequest(BasePeerMessage):
    """A request for the node from which to fetch a file."""

    chunks: Annotated[int, Field(ge=1, le=CHUNKS_MAX)]  # how many chunks the file has
    sources: Annotated[tuple[Name, ...], Field(min_length=1, max_length=SOURCES_MAX)]  # nodes that have all of it
    lost: Annotated[tuple[Name, ...], Field(max_length=LOST_MAX)] = ()  # nodes that did not send what they should
    mbit: Annotated[int, Field(ge=0, le=1 << 30)] = DEFAULT_MBIT  # the speed at which the requesting node can send
    is_ephemeral: bool = False


class ChainParentResponse(BasePeerMessage):
    """The node from which to fetch a file; None if all have failed."""

    parent: Name | None


class RelayChainPlanner:
    """Plans relay chains for other nodes, and requests this node's own place in a chain."""

    def __init__(
        self, node: str, calls: SignedClient, state: Callable[[], ClusterState], speed: UploadSpeedMeter
    ) -> None:
        self._node = node
        self._calls = calls
        self._state = state
        self._speed = speed
        self._plans: OrderedDict[tuple[str, bool, bool], RelayChain] = OrderedDict()  # by digest and kind of node

    def assign_parent(self, sha256: str, node: str, request: ChainParentRequest) -> ChainParentResponse:
        """Handle a node's request for a parent."""
        key = sha256, self._state().is_rented(node), request.is_ephemeral
        plan = self._plans.setdefault(key, RelayChain(request.chunks))
        self._plans.move_to_end(key)
        while len(self._plans) > PLANS_MAX:
            self._plans.popitem(last=False)
        member = self._state().members.get(node)
        # A node without addresses cannot be dialled, so it cannot relay.
        mbit = request.mbit if member is not None and member.addresses else 0
        return ChainParentResponse(parent=plan.assign_parent(node, request.sources, request.lost, mbit))

    async def request_parent(
        self, sha256: str, sources: Sequence[str], chunks: int, lost: Sequence[str], *, is_ephemeral: bool = False
    ) -> str | None:
        """Return the node from which to fetch a file, or None if nobody has a plan for it."""
        request = ChainParentRequest(
            chunks=chunks,
            sources=tuple(sources[:SOURCES_MAX]),
            lost=tuple(lost[-LOST_MAX:]),
            mbit=self._speed.peak_mbit_s,
            is_ephemeral=is_ephemeral,
        )

        leadership = self._state().roles.get(LEADER)
        for planner in dict.fromkeys([*([leadership.node] if leadership else []), *sources]):
            if planner == self._node:
                return self.assign_parent(sha256, self._node, request).parent
            if planner in lost:
                continue
            try:
                content = await self._calls.request(
                    planner, "POST", f"/blobs/{sha256}/parent", request.model_dump_json().encode(),
                    timeout_s=REQUEST_S, bytes_max=RESPONSE_BYTES_MAX,
                )  # fmt: skip
                return ChainParentResponse.model_validate_json(content).parent
            except CallError, ValidationError:
                continue
        return None
