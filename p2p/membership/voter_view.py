"""VoterView: the status of the voters as this node sees it; asks the other voters when a user requests it.

They are asked at the same time with a short timeout, so there is an answer even if most of them are gone.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Literal

from pydantic import ValidationError

from managers.state.cluster_state import ClusterState, Result
from managers.state.line import one_line
from managers.state.members import LEADER
from p2p.consensus.consensus_switch import ConsensusSwitch
from p2p.consensus.following import Calls, FollowingConsensus
from p2p.consensus.raft_consensus import RaftConsensus
from p2p.membership.bootstrap import Contact
from p2p.membership.voter_report import VOTERS_MAX, VoterReport, VotersAnswer, put_together
from p2p.net.node_calls import CallError

ASK_S = 3.0  # for one node
ANSWER_BYTES_MAX = 2 << 20  # members that are not heard are named
ASKED_MAX = 16  # nodes at once
REPORT_ROUTE = "/cluster/standing"


@dataclass(frozen=True, slots=True)
class Chooser:
    """What only the leader knows: why the choice of voters waits, and which members are silent."""

    leads: Callable[[], bool]
    waits_for: Callable[[], str]
    silent_s: Callable[[], Mapping[str, float]]
    better_leader: Callable[[], str | None] = lambda: None  # the voter that should lead in its place


class VoterView:
    """The voters as one node sees them; call `update` each second, so it knows how long a voter has been missing."""

    def __init__(
        self,
        node: str,
        seat: ConsensusSwitch[ClusterState, Result],
        calls: Calls,
        chooser: Chooser,
        contacts: Callable[[], Iterable[Contact]],
        monotonic: Callable[[], float],
    ) -> None:
        self._node = node
        self._seat = seat
        self._calls = calls
        self._chooser = chooser
        self._contacts = contacts
        self._monotonic = monotonic
        self._missing: dict[str, float] = {}  # since when, by voter

    @property
    def missing(self) -> tuple[str, ...]:
        """Voters that this node is not connected to, as of the latest update."""
        return tuple(self._missing)

    def update(self) -> None:
        """Note which voters this node is not connected to."""
        engine, now = self._seat.engine, self._monotonic()
        missing: set[str] = set()
        if isinstance(engine, RaftConsensus) and engine.voter_status is not None:
            missing = set(engine.voter_status.voters) - {self._node, *engine.connected}
        self._missing = {node: self._missing.get(node, now) for node in missing}

    def own_report(self) -> VoterReport:
        """This node's own status; only for the event loop's thread."""
        seat, chooser = self._seat, self._chooser
        state, engine = seat.state, seat.engine
        leadership = state.roles.get(LEADER)
        voters, leader, term, serves = state.voters, None if leadership is None else leadership.node, None, False
        if isinstance(engine, RaftConsensus):
            found = engine.voter_status
            voters = () if found is None else found.voters
            leader = None if found is None else found.leader
            term = None if found is None else found.term
            serves = found is not None and found.quorum and leader is not None and self._node in voters
        leads = chooser.leads()
        return VoterReport(
            node=self._node,
            runs=_runs(engine),
            cluster_id=state.cluster_id,
            epoch=state.epoch,
            seq=state.seq,
            version=seat.version,
            wanted=state.voters[:VOTERS_MAX],
            voters=voters[:VOTERS_MAX],
            leader=leader,
            term=term,
            serves=serves,
            trouble=one_line(seat.write_problem),
            waits_for=chooser.waits_for() if leads else "",
            silent_s=dict(chooser.silent_s()) if leads else {},
            contacts=tuple(self._contacts()),
        )

    async def answer(self) -> VotersAnswer:
        """The status of all voters, from this node and from those that answer it now."""
        own, now = self.own_report(), self._monotonic()
        others = await fetch_status(self._calls, sorted({*own.voters, *own.wanted} - {self._node}))
        return put_together(own, others, {node: now - since for node, since in self._missing.items()})


async def fetch_status(calls: Calls, nodes: Iterable[str]) -> dict[str, VoterReport | CallError]:
    """Ask nodes for their own status, or get the error if one does not respond. Only the first ASKED_MAX, at once."""
    names = [*nodes][:ASKED_MAX]
    return dict(zip(names, await asyncio.gather(*(_asked(calls, node) for node in names)), strict=True))


async def _asked(calls: Calls, node: str) -> VoterReport | CallError:
    try:
        content = await calls.ask(node, "GET", REPORT_ROUTE, timeout_s=ASK_S, bytes_max=ANSWER_BYTES_MAX)
        found = VoterReport.model_validate_json(content)
    except CallError as error:
        return error
    except ValidationError:
        return CallError(node, "it appears to run another version of RingRift")
    return (
        found
        if found.node == node
        else CallError(node, f"a different node ({found.node}) is responding at its address")
    )


def _runs(engine: object) -> Literal["alone", "voter", "follower"]:
    if isinstance(engine, RaftConsensus):
        return "voter"
    return "follower" if isinstance(engine, FollowingConsensus) else "alone"
