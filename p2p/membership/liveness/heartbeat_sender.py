"""HeartbeatSender: nodes report to the leader on their machines and the progress of their jobs.

    heartbeat = HeartbeatSender(node, calls, consensus, report, clocks, lease_s, hear=..., is_calm=...)
    Service(name="HEARTBEAT", run=heartbeat.run)

They do so four times per lease, at once when the leader changes, and only twice per lease while they are idle, that is,
while no node has a job and gossip shows all nodes who is online.
"""

import asyncio
import logging
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Protocol

from pydantic import ValidationError

from managers.cluster.heartbeat_table import OPTIONAL_FIELDS, SECONDS_MAX, NodeReport
from managers.cluster.leader_summary import LeaderSummary
from managers.log.base import Listener, SnapshotListener
from managers.runtime.every import every
from managers.runtime.service import Beat
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.field_bounds import describe_out_of_bounds
from managers.state.records.base import Count, StateRecord
from managers.state.records.members import LEADER
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.transport.client.signed_calls import CallError, CallRefusedError

BEATS_PER_LEASE = 4
IDLE_SKIPS = 1  # an idle node skips this many heartbeats after each that it sends
RESPONSE_BYTES_MAX = 1 << 19  # enough for the summary of the largest cluster
CALL_MAX_S = 60.0  # time limit for one request, however long the lease is
INTERVAL_MIN_S = 0.2  # the least time between two heartbeats, however often the leader changes
BAD_BODY = 400  # status with which a leader refuses a report that it cannot read
PATH = "/cluster/heartbeat"
UNHEARD = "this node's heartbeats are not reaching the leader"

logger = logging.getLogger(__name__)


class HeartbeatResponse(StateRecord):
    """The leader's answer to a heartbeat, with its summary of the cluster."""

    epoch: Count
    wall: float  # unix seconds, by the leader's machine
    known: bool  # whether the node is a member in that session
    word: LeaderSummary = LeaderSummary()


class ObservableState(Protocol):
    """The replicated state on this node, with listeners for its changes."""

    @property
    def state(self) -> ClusterState:
        """The latest state."""

    def on_applied(self, listener: Listener[ClusterState, CommandResult]) -> None:
        """Call `listener` after each command."""

    def on_snapshot(self, listener: SnapshotListener[ClusterState]) -> None:
        """Call `listener` when a snapshot replaces the state."""


@dataclass(frozen=True, slots=True)
class Clocks:
    """The two clocks of this machine, in seconds."""

    wall: Callable[[], float]  # unix seconds
    monotonic: Callable[[], float]


@dataclass(frozen=True, slots=True)
class RoundTripAndSkew:
    """Round trip to the leader and difference of the clocks, measured by the latest heartbeat."""

    round_trip_s: float | None = None
    clock_ahead_s: float | None = None  # how far this node's clock is ahead of the leader's


class HeartbeatSender:
    """Sends the heartbeats of one node and keeps the leader's latest response."""

    def __init__(
        self,
        node: str,
        calls: SignedRequestSender,
        consensus: ObservableState,
        report: Callable[[RoundTripAndSkew], NodeReport],
        clocks: Clocks,
        lease_s: float | Callable[[], float],
        *,
        hear: Callable[[str, LeaderSummary | None, float], None] = lambda _leader, _summary, _at: None,
        is_calm: Callable[[], bool] = lambda: False,
    ) -> None:
        """Create a sender. Its callbacks run on the event loop's thread, so they must be quick.

        Args:
            report: Builds the content of a heartbeat.
            hear: Gets the leader, its summary and the time of the response. The summary is None after a refusal.
            is_calm: Returns whether this node is idle, so that it may skip heartbeats.
        """
        self._node = node
        self._calls = calls
        self._consensus = consensus
        self._report = report
        self._clocks = clocks
        self._on_response = hear
        self._is_idle = is_calm
        self._skips_left = 0  # heartbeats to skip while this node is idle
        self._get_lease_s = lease_s if callable(lease_s) else lambda: lease_s
        self._measured = RoundTripAndSkew()
        self._wake = asyncio.Event()
        self._response: HeartbeatResponse | None = None

        self.trouble = ""  # why the latest heartbeat did not reach the leader
        self.refusals: frozenset[str] = frozenset()  # the error codes with which the latest heartbeat was refused
        consensus.on_applied(self._on_applied)
        consensus.on_snapshot(self._on_snapshot)

    @property
    def answer(self) -> HeartbeatResponse | None:
        """The leader's latest response, or None before the first one, and while this node leads."""
        return self._response

    @property
    def _interval_s(self) -> float:
        return self._get_lease_s() / BEATS_PER_LEASE

    def wake(self) -> None:
        """Send a heartbeat soon, because something has changed that the leader acts on."""
        self._skips_left = 0
        self._wake.set()

    async def run(self, beat: Beat) -> None:
        """Send heartbeats until cancelled."""
        await every(
            lambda: self._interval_s,
            self._send_if_due,
            timeout_s=2 * CALL_MAX_S + 10.0,
            wake=self._wake,
            min_interval_s=min(INTERVAL_MIN_S, self._interval_s),
            beat=beat,
        )

    async def _send_if_due(self) -> None:
        if self._skips_left and self._is_idle():
            self._skips_left -= 1
            return
        self._skips_left = IDLE_SKIPS if self._is_idle() else 0
        await self.send()

    async def send(self) -> None:
        """Send one heartbeat, unless this node is the leader or knows of none."""
        leadership = self._consensus.state.roles.get(LEADER)
        if leadership is None or leadership.node == self._node:
            self._record_response(None)
            return

        try:
            response = await self._send_report(leadership.node)
        except (CallError, ValidationError) as error:
            if isinstance(error, CallRefusedError):  # a refusal still shows that the leader is online
                self._on_response(leadership.node, None, self._clocks.monotonic())
            reason = str(error) if isinstance(error, CallError) else f"{leadership.node}: its response is invalid"
            self._record_failure(reason)
            self.refusals = error.codes if isinstance(error, CallError) else frozenset()
            return
        self._record_response(response)
        self._on_response(leadership.node, response.word, self._clocks.monotonic())

    async def _send_report(self, leader: str) -> HeartbeatResponse:
        """Send the full report. If a value is implausible, as after a driver's glitch, omit the optional fields."""
        try:
            return await self._post_report(leader)
        except CallRefusedError as error:
            if error.status != BAD_BODY:
                raise
        return await self._post_report(leader, OPTIONAL_FIELDS)

    async def _post_report(self, leader: str, omitted_fields: Collection[str] = ()) -> HeartbeatResponse:
        report = self._report(self._measured)
        body = report.model_dump_json(exclude=set(omitted_fields), exclude_defaults=True).encode()

        wall = self._clocks.wall()
        sent_at = self._clocks.monotonic()
        limit_s = min(self._interval_s, CALL_MAX_S)
        content = await self._calls.request(leader, "POST", PATH, body, timeout_s=limit_s, bytes_max=RESPONSE_BYTES_MAX)
        response = HeartbeatResponse.model_validate_json(content)
        if excess := describe_out_of_bounds(response):
            raise CallError(leader, excess)

        # Assume that the leader read its clock halfway through the round trip. The result is clamped, because a clock
        # without a battery can be further off than a report can express.
        round_trip_s = self._clocks.monotonic() - sent_at
        ahead_s = wall + round_trip_s / 2 - response.wall
        self._measured = RoundTripAndSkew(round_trip_s, max(-SECONDS_MAX, min(SECONDS_MAX, ahead_s)))
        return response

    def _record_response(self, response: HeartbeatResponse | None) -> None:
        self._response = response
        self.trouble = ""
        self.refusals = frozenset()

    def _record_failure(self, reason: str) -> None:
        self._skips_left = 0
        if not self.trouble:
            logger.warning("%s: %s", UNHEARD, reason)
        self.trouble = reason

    def _on_snapshot(self, _version: int, before: ClusterState, after: ClusterState) -> None:
        if before.epoch != after.epoch or before.settings != after.settings:
            self.wake()

    def _on_applied(self, before: ClusterState, after: ClusterState, _result: CommandResult) -> None:
        has_new_leader = before.roles.get(LEADER) != after.roles.get(LEADER) and before.epoch != after.epoch
        if has_new_leader or before.settings is not after.settings:  # the lease may be shorter now
            self.wake()
