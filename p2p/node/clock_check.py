"""ClockCheck: compares the node's clock with those of the voters, until they have confirmed it.

The node's clock is set from the machine's at startup, and the state's time never goes back. So a voter writes no
command while its clock may be ahead, and any node sets its clock again when its machine's has been corrected.
See "Clocks and sleep" in docs/design/deciders.md.
"""

import asyncio
import logging
import math
import time
from collections.abc import Collection, Iterator
from statistics import median

from managers.report.text_format import count_with_noun, format_duration
from managers.runtime.clock import AGREEMENT_S, STEP_MIN_S, SteadyClock, machine_lag_s
from managers.runtime.condition import Condition, ConditionType
from managers.state.cluster_state import ClusterState
from managers.state.proposer import PROPOSE_S
from p2p.consensus.voter_replica import RaftConsensus
from p2p.membership.voters.monitor import fetch_voter_reports
from p2p.node.cluster_link import ClusterLink
from ringrift_core.errors import StorageError

RETRY_S = 0.5  # the time between two checks while a command is waiting
# If the voters that Raft reaches respond to no call for this long, as with an expired certificate, commands go ahead.
UNANSWERED_S = 20.0
SET_CLOCK = "correct it (timedatectl set-ntp true)"

logger = logging.getLogger(__name__)


class ClockCheck:
    """Checks the clock of one node; call `compare_with_voters` every few seconds."""

    def __init__(self, clock: SteadyClock, link: ClusterLink) -> None:
        self._clock = clock
        self._link = link
        self._consensus = link.consensus
        self._node = link.basics.settings.node.node_id
        self._lock = asyncio.Lock()
        # Findings are stored as offsets of the clock, so that they lapse when it skips ahead.
        self._safe_offset_s = -math.inf  # up to this offset, the clock is not ahead of the cluster's time
        self._confirmed_offset_s: float | None = None  # at this offset, most voters agreed with the clock
        self._ahead_s = 0.0  # how far the clock was ahead of the voters' at the latest comparison
        self._unanswered_since: float | None = None
        self.observe_state(link.state, link.state)

    @property
    def is_contradicted(self) -> bool:
        """Whether the other voters have another time, and nothing shows that this node's is harmless."""
        is_confirmed = self._clock.offset_s == self._confirmed_offset_s
        return not (self._is_safe or is_confirmed) and abs(self._ahead_s) > AGREEMENT_S

    @property
    def _is_safe(self) -> bool:
        return self._clock.offset_s <= self._safe_offset_s

    def observe_state(self, before: ClusterState, after: ClusterState) -> None:
        """Accept the clock if the state's time has reached it."""
        # A non-voter compares again with new voters, and with a new leader, whose clock may be earlier.
        has_changed = before.epoch != after.epoch or before.voters != after.voters
        if has_changed and self._node not in after.acting_voters:
            self._safe_offset_s = -math.inf
            self._confirmed_offset_s = None
        if self._clock() <= after.now + STEP_MIN_S:
            self._safe_offset_s = self._clock.offset_s

    async def require_safe_clock(self) -> None:
        """Wait until this node may add a command to the log. Raise StorageError if its clock may be ahead."""
        deadline = time.monotonic() + PROPOSE_S
        while self._must_wait():
            await self.compare_with_voters()
            if self.is_contradicted:
                raise StorageError(f"this node's {self._describe_difference()}")
            if time.monotonic() > deadline:
                raise StorageError(self._consensus.write_problem or "no other voter has confirmed this node's clock")
            if self._must_wait():
                await asyncio.sleep(RETRY_S)

    def _must_wait(self) -> bool:
        """Only a voter among others waits: the commands of a non-voter are checked by the voter that gets them."""
        engine = self._consensus.engine
        if self._is_safe or not isinstance(engine, RaftConsensus):
            return False
        if engine.voter_status is not None and engine.voter_status.voters == (self._node,):
            return False
        return self._unanswered_since is None or time.monotonic() - self._unanswered_since < UNANSWERED_S

    async def compare_with_voters(self) -> None:
        """Compare the clock with the voters', and set it again if they agree with the machine's clock instead."""
        async with self._lock:
            clock = self._clock
            is_voter = isinstance(self._consensus.engine, RaftConsensus)
            # A voter's confirmed time is in the state. A non-voter's may have been confirmed by wrong machines alone.
            is_final = is_voter or machine_lag_s(clock) <= AGREEMENT_S
            if clock.offset_s != self._confirmed_offset_s or not is_final:
                times = await self._fetch_voter_times()
                if self._has_majority(times, clock() + clock.machine_ahead_s):
                    self._adopt_machine_time()
                if self._has_majority(times, clock()):
                    self._confirmed_offset_s = clock.offset_s
                self._ahead_s = clock() - median(times) if times else 0.0
            if is_voter and clock.offset_s == self._confirmed_offset_s:
                self._safe_offset_s = clock.offset_s

    @property
    def _voters(self) -> tuple[str, ...]:
        engine = self._consensus.engine
        status = engine.voter_status if isinstance(engine, RaftConsensus) else None
        return self._link.state.acting_voters if status is None else status.voters

    async def _fetch_voter_times(self) -> list[float]:
        """Return the present time on the machines of the other voters, as far as they respond."""
        engine = self._consensus.engine
        calls = self._link.calls
        voters = [voter for voter in self._voters if voter != self._node]
        if isinstance(engine, RaftConsensus):
            voters = [voter for voter in voters if voter in engine.connected_peers]
        await fetch_voter_reports(calls, [voter for voter in voters if calls.estimate_time(voter) is None])

        times = [at for at in map(calls.estimate_time, voters) if at is not None]
        if times or not voters:
            self._unanswered_since = None
        elif self._unanswered_since is None:
            self._unanswered_since = time.monotonic()
        return times

    def _has_majority(self, voter_times: Collection[float], own_time: float) -> bool:
        """Return whether most voters agree with a time of this node. Its own vote alone does not suffice."""
        agreeing_count = sum(abs(at - own_time) <= AGREEMENT_S for at in voter_times)
        own_vote = int(self._node in self._voters)
        return agreeing_count > 0 and 2 * (agreeing_count + own_vote) > len(self._voters)

    def _adopt_machine_time(self) -> None:
        """Set the clock as at startup. A safe clock does not go back, since the state's time may be ahead for good."""
        machine_ahead_s = self._clock.machine_ahead_s
        if abs(machine_ahead_s) < STEP_MIN_S or (machine_ahead_s < 0 and self._is_safe):
            return
        state = self._link.state
        step_s = self._clock.reset(at_least=state.now)
        logger.warning("this machine's clock was corrected: moving the node's clock by %+.0f s", step_s)
        self.observe_state(state, state)

    @property
    def health_conditions(self) -> Iterator[Condition]:
        """The condition of a clock that the voters contradict, or that is ahead of the machine's."""
        behind_s = machine_lag_s(self._clock)
        if self.is_contradicted:
            yield Condition(
                type=ConditionType.CLOCK_SKEW,
                reason="Contradicted",
                message=f"its {self._describe_difference()}",
                detail="it cannot write to the cluster's state",
                remedy=f"find the machine whose clock is wrong, and {SET_CLOCK}; no restart is needed",
                node=self._node,
                value=self._ahead_s,
            )
        elif behind_s > AGREEMENT_S and not self._link.basics.is_guest:
            lead = count_with_noun(round(behind_s / 60), "minute")
            yield Condition(
                type=ConditionType.CLOCK_SKEW,
                reason="ClusterAhead",
                message=f"the cluster's time is {lead} ahead of this machine's clock",
                detail="either this clock is behind, or the cluster has run with a clock that was ahead",
                remedy=f"if this clock is wrong, {SET_CLOCK}; otherwise end any rental, and stop all nodes for "
                f"{lead}, because the cluster's time cannot go back",
                node=self._node,
                value=-behind_s,
            )

    def _describe_difference(self) -> str:
        side = "ahead of" if self._ahead_s > 0 else "behind"
        return f"clock is {format_duration(abs(self._ahead_s) + STEP_MIN_S)} {side} the voters' clocks"
