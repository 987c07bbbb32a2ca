"""AuditSchedule: which node audits the games of which guest, and when a guest is found faulty. Pure.

An audit replays some shards and searches a sample of their games again (docs/design/audits.md). Every guest is
*screened* with a small sample, by another guest. The results add up in a CUSUM chart. When it raises an alarm, a large
sample must *confirm* the fault: on one of the cluster's own nodes, or on two guests whose own games have passed. So a
single faulty auditor cannot stop an honest machine.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import Annotated

import numpy as np
from pydantic import BaseModel, ConfigDict, Field

from managers.state.cluster_state import ClusterState
from managers.state.printable_line import Line
from managers.state.records.base import Digest, Name, Time
from managers.state.records.jobs import JobStatus
from ringrift_core.audit.cheat_detection import (
    LOW_COVERAGE,
    AuditCounts,
    CheatingTest,
    Count,
    CusumChart,
    LowCoverageDetector,
)

# Time between two screenings of a guest. A replay window holds ten minutes of a GPU's play or more, and a faulty one is
# stopped within a tenth of that (tests/sim/test_audit_power.py).
INTERVAL_S = 20.0
CROWD = 10  # where more guests than this play one game, none of them plays a tenth of its window
CROWD_INTERVAL_S = 120.0
SCREENED_GAMES = 32  # largest sample of a screening; a faulty machine raises the alarm within about ten games
# Largest share of a trusted guest's new games that is screened; it costs a slow machine 2.5 % of its time.
SCREENED_SHARE = 1 / 8
CONFIRMED_GAMES = 256  # largest sample of a confirmation; about 60 games prove a fault
SCREENING_S = 30.0  # a screening starts no further search after this time
CONFIRMATION_S = 240.0  # a confirmation starts no further search after this time
HISTORY_S = 3600.0  # age of the oldest games in a sample
TRUSTED_SAMPLES = 150  # a guest may confirm the faults of others once this many of its own samples have passed
QUORUM = 2  # guests that must confirm a fault
QUORUM_WAIT_S = 60.0  # an own node confirms an alarm if no trusted guest is available for this long
OWN_DUTY = 0.25  # share of its time in which an own node audits, with one thread
RUNNING_MAX = 256  # limit on concurrent audits, each of which holds a connection of the leader
OVERDUE_S = 1800.0  # a guest is reported after this much selfplay without an audit that found games to check


class AuditRequest(BaseModel):
    """Which games of a guest to check."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    guest: Name
    after: Time  # only shards that were made later
    is_confirmation: bool = False  # a large sample of the newest games, instead of a small random one
    share: Annotated[float, Field(gt=0, le=1)] = 1.0  # largest share of those games to check
    shard: Digest | None = None  # a shard that another auditor found invalid, to be checked first

    @property
    def games_max(self) -> int:
        """The size of the sample, however many games the guest has played."""
        return CONFIRMED_GAMES if self.is_confirmation else SCREENED_GAMES

    @property
    def time_limit_s(self) -> float:
        """After this time the auditor starts no further search."""
        return CONFIRMATION_S if self.is_confirmation else SCREENING_S


class AuditResult(BaseModel):
    """What an auditor found."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    compared: AuditCounts = AuditCounts()
    games: Count = 0  # number of games in the shards that were read
    auditable: Count = 0  # samples of these games that can be searched again
    invalid: Line = ""  # why `shard` is invalid: it does not replay, or matches no job
    shard: Digest | None = None
    error: Line = ""  # why the audit is incomplete; this says nothing about the games


@dataclass(frozen=True, slots=True)
class AuditAssignment:
    """A request, and the node that is to carry it out."""

    auditor: str
    request: AuditRequest
    started_at: float
    is_by_own_node: bool


@dataclass(slots=True)
class _UnconfirmedAuditAlarm:
    """An alarm that is neither confirmed nor cleared."""

    opened_at: float
    shard: str | None
    confirmed_by: set[str] = field(default_factory=set)
    # What each auditor has compared without reaching a verdict. With a large net, a core needs several audits.
    unfinished: dict[str, AuditCounts] = field(default_factory=dict)


@dataclass(slots=True)
class _GuestAuditHistory:
    due_at: float
    checked_at: float  # when the guest's games were last checked, or it last had no selfplay
    interval_s: float = 0.0  # between the latest audit and the next screening
    screened_until: float = 0.0
    rows: int = 0  # samples that screenings have compared
    chart: CusumChart = field(default_factory=CusumChart)
    coverage: LowCoverageDetector = field(default_factory=LowCoverageDetector)
    alarm: _UnconfirmedAuditAlarm | None = None
    error: str = ""


class AuditSchedule:
    """The leader's audits. Pass each one from `start_due_audits` to `record_result`; times are unix seconds."""

    def __init__(self, rng: np.random.Generator) -> None:
        self._rng = rng
        self._guests: dict[str, _GuestAuditHistory] = {}
        self._running: dict[str, AuditAssignment] = {}  # by guest
        self._rests_until: dict[str, float] = {}  # when each own node may audit again, so that it stays within OWN_DUTY

    def start_due_audits(
        self, state: ClusterState, alive: Set[str], audited: Set[str], now: float
    ) -> list[AuditAssignment]:
        """Return the audits to start now; `audited` are the audited guests that are alive and not withdrawn."""
        games_by_node = _selfplay_configs_by_node(state)
        self._guests = {guest: history for guest, history in self._guests.items() if guest in state.members}

        # Find the guests that are due. Those with an open alarm come first.
        due = list[tuple[str, _GuestAuditHistory]]()
        for guest in sorted(audited):
            if guest not in self._guests:
                self._guests[guest] = _GuestAuditHistory(now + self._rng.uniform(0, INTERVAL_S), now)
        for guest, history in self._guests.items():
            if guest not in audited or (guest not in games_by_node and history.alarm is None):
                history.checked_at = now
            elif history.due_at <= now and guest not in self._running:
                due.append((guest, history))
        due.sort(key=lambda entry: (entry[1].alarm is None, entry[1].due_at))

        # Rank the auditors. Audits search on a core, and machines with GPUs have the most idle ones.
        members = state.members
        peers = [node for node in sorted(audited) if not members[node].draining and self._guests[node].alarm is None]
        own_nodes = [node for node in members if node in alive and not members[node].is_guest]
        own_nodes.sort(key=lambda node: -members[node].gpus)
        self._rng.shuffle(peers)
        peers.sort(key=lambda node: not members[node].gpus)

        # Give each due guest an auditor that is not busy.
        busy = {audit.auditor for audit in self._running.values()}
        players = Counter(game for node, games in games_by_node.items() if node in audited for game in games)
        started = list[AuditAssignment]()
        for guest, history in due[: RUNNING_MAX - len(self._running)]:
            auditors = [node for node in self._eligible_auditors(guest, peers, own_nodes, now) if node not in busy]
            if auditors:
                games = games_by_node.get(guest, set())  # a node that plays the same game has the net already
                auditor = next(
                    (node for node in auditors if not games.isdisjoint(games_by_node.get(node, ()))), auditors[0]
                )
                busy.add(auditor)
                is_in_crowd = bool(games) and all(players[game] > CROWD for game in games)
                history.interval_s = CROWD_INTERVAL_S if is_in_crowd else INTERVAL_S
                request = _build_request(guest, history, now)
                self._running[guest] = AuditAssignment(auditor, request, now, auditor in own_nodes)
                started.append(self._running[guest])
        return started

    def record_result(self, audit: AuditAssignment, result: AuditResult, now: float) -> str:
        """Record a result; return the guest's fault if it is now confirmed, else ""."""
        guest = audit.request.guest
        del self._running[guest]
        if audit.is_by_own_node:
            self._rests_until[audit.auditor] = audit.started_at + (now - audit.started_at) / OWN_DUTY
        history = self._guests.get(guest)
        if history is None:
            return ""

        history.due_at = audit.started_at + history.interval_s
        history.error = result.error
        history.coverage = history.coverage.with_games(result.games, result.auditable)
        if not result.compared.rows and not result.invalid:
            return ""

        history.checked_at = now
        history.screened_until = audit.started_at
        if history.alarm is None:
            # This was a screening, which can only raise an alarm.
            history.rows += result.compared.rows
            history.chart = history.chart.with_sample(result.compared)
            if result.invalid or history.chart.is_alarming:
                history.alarm = _UnconfirmedAuditAlarm(now, result.shard)
                history.due_at = now
            return ""

        compared = history.alarm.unfinished.pop(audit.auditor, AuditCounts()) + result.compared
        if fault := result.invalid or CheatingTest().find_violation(compared):
            # This was a confirmation, and it has found a fault too.
            history.alarm.confirmed_by.add(audit.auditor)
            history.due_at = now
            if audit.is_by_own_node or len(history.alarm.confirmed_by) >= QUORUM:
                del self._guests[guest]
                return fault
        elif not CusumChart().with_sample(compared).is_alarming:
            # The large sample has passed, so the alarm was false.
            history.alarm = None
            history.chart = CusumChart()
        else:
            history.alarm.unfinished[audit.auditor] = compared
        return ""

    def has_open_alarm(self, guest: str) -> bool:
        """Whether a guest awaits a confirmation."""
        return guest in self._guests and self._guests[guest].alarm is not None

    def extend_deadlines(self, pause_s: float) -> None:
        """Extend all deadlines by a time in which the leader was asleep."""
        for history in self._guests.values():
            history.checked_at += pause_s
            if history.alarm is not None:
                history.alarm.opened_at += pause_s

    def overdue_guests(self, now: float) -> dict[str, str]:
        """Return the guests that have played for OVERDUE_S without a verdict or leave too little to check, and why."""
        reasons = dict[str, str]()
        for guest, history in self._guests.items():
            if history.coverage.is_low:
                reasons[guest] = LOW_COVERAGE
            elif now - history.checked_at > OVERDUE_S:
                reasons[guest] = history.error or "it has listed no games that can be checked"
            elif history.alarm is not None and now - history.alarm.opened_at > OVERDUE_S:
                reasons[guest] = "its games look faulty, but too few could be checked to confirm it"
        return reasons

    def _eligible_auditors(self, guest: str, peers: Sequence[str], own_nodes: Sequence[str], now: float) -> list[str]:
        """Return the nodes that may audit a guest next. Own nodes are used only if no other guest can do it."""
        rested_own_nodes = [node for node in own_nodes if self._rests_until.get(node, 0.0) <= now]
        alarm = self._guests[guest].alarm
        if alarm is None:
            eligible = [peer for peer in peers if peer != guest]
        elif len(alarm.confirmed_by.union(peers)) < QUORUM:  # the guests cannot confirm it, so do not wait for them
            return rested_own_nodes
        else:
            eligible = [
                peer for peer in peers if peer not in alarm.confirmed_by and self._guests[peer].rows >= TRUSTED_SAMPLES
            ]
            eligible = [peer for peer in eligible if peer in alarm.unfinished] or eligible
        if eligible or (alarm is not None and now - alarm.opened_at < QUORUM_WAIT_S):
            return eligible
        return rested_own_nodes


def _build_request(guest: str, history: _GuestAuditHistory, now: float) -> AuditRequest:
    oldest = max(0.0, now - HISTORY_S)
    if history.alarm is not None:
        if history.alarm.unfinished:  # no game may count twice
            oldest = max(oldest, history.screened_until)
        return AuditRequest(guest=guest, after=oldest, is_confirmation=True, shard=history.alarm.shard)
    share = SCREENED_SHARE if history.rows >= TRUSTED_SAMPLES else 1.0
    return AuditRequest(guest=guest, after=max(oldest, history.screened_until), share=share)


def _selfplay_configs_by_node(state: ClusterState) -> Mapping[str, set[str]]:
    playing = defaultdict[str, set[str]](set)
    for job in state.jobs.active.values():
        if job.kind == "selfplay" and job.status is JobStatus.RUNNING and job.node is not None:
            playing[job.node].add(job.game)
    return dict(playing)
