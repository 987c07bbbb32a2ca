"""Renders conditions for users: `findings`, `waits` and `notes` in `/status`, and `causes` in `/nodes`."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Literal

from managers.report.diagnostics.advice_records import RESUME, RemedyButton
from managers.runtime import unschedulable_reasons as unschedulable
from managers.runtime.condition import Condition, ConditionType, join_clauses
from managers.runtime.unschedulable_reasons import INSUFFICIENT_MEMORY
from managers.state.printable_line import Line
from managers.state.records.base import StateRecord

# This list is fixed, because programs may know only these kinds.
CauseKind = Literal["silent", "heat", "quota", "disk", "clock", "twin", "network", "memory", "version", "work"]

FINDING_KINDS = {
    ConditionType.RESULTS_REJECTED: "member",
    ConditionType.SHARED_TRAINING_DEGRADED: "helpers",
    ConditionType.NET_UNAVAILABLE: "net",
    ConditionType.SETTINGS_UNUSABLE: "unusable_settings",
    ConditionType.GAMES_UNVERIFIED: "audit",
    ConditionType.SETTINGS_CONFLICT: "settings_conflict",
    ConditionType.STATE_NOT_REPLICATED: "copies",
    ConditionType.VOTERS_PREEMPTIBLE: "spot",
    ConditionType.LEADER_UNREACHABLE: "hidden",
    ConditionType.IMPLAUSIBLE_DATA: "untrue",
    ConditionType.MEMBER_LIMIT_NEAR: "members",
    ConditionType.COUNT_LIMIT_NEAR: "counted",
    ConditionType.PEER_MISCONFIGURED: "peers",
    ConditionType.GPU_DEGRADED: "gpu",
}
# The kinds of findings about a champion's installed file; each is a reason of ChampionNotInstalled.
CANONICAL = frozenset({"repaired", "damaged", "missing", "failed"})
NOTE_TYPES = frozenset(
    {
        ConditionType.PEER_MISCONFIGURED,
        ConditionType.NODE_UNREACHABLE,
        ConditionType.NODE_ISOLATED,
        ConditionType.NODE_DUPLICATED,
        ConditionType.BACKUP_STALLED,
    }
)
CAUSE_KINDS: Mapping[str, CauseKind] = {  # by type, or by the reason of NodeUnschedulable
    unschedulable.SILENT: "silent",
    unschedulable.PAUSED: "work",
    unschedulable.DUPLICATE_KEY: "twin",
    unschedulable.RULES_DIFFER: "version",
    unschedulable.DISK_PRESSURE: "disk",
    unschedulable.MEMORY_PRESSURE: "memory",
    ConditionType.OVERHEATING: "heat",
    ConditionType.CPU_THROTTLED: "quota",
    ConditionType.DISK_FILLING: "disk",
    ConditionType.CLOCK_SKEW: "clock",
    ConditionType.NODE_DUPLICATED: "twin",
    ConditionType.NETWORK_DEGRADED: "network",
    ConditionType.NODE_IDLE: "work",
}


class FindingRow(StateRecord):
    """An entry of `findings`."""

    what: str  # one of FINDING_KINDS or CANONICAL
    text: Line
    game: str = ""
    sha256: str | None = None  # the digest of the champion file, in a finding about one
    advice: Line = ""
    node: str = ""


class WaitReasonRow(StateRecord):
    """An entry of `waits`."""

    game: str
    what: str  # selfplay, training, gauntlet, promotion, canary, rollback, data, jobs
    why: Line
    is_trouble: bool = False  # it keeps failing, or continues only after someone acts
    lacks_memory: bool = False  # a machine with more memory could do it


class SlowdownCause(StateRecord):
    """Why a machine plays less than it should."""

    kind: CauseKind
    text: Line  # a sentence that includes the measurement
    value: float | None = None  # the measurement as a number, for sorting; docs/reference/http.md has the units
    since: float | None = None  # unix seconds; None: not known
    remedy: RemedyButton | None = None


def render_findings(conditions: Iterable[Condition]) -> Iterator[FindingRow]:
    """Yield a `findings` row for each of a node's own conditions that has a matching kind of finding."""
    for condition in conditions:
        text = condition.message
        game = condition.game
        advice = join_clauses(condition.detail, condition.remedy)
        if condition.type is ConditionType.CHAMPION_NOT_INSTALLED:
            sha256 = condition.subject or None
            yield FindingRow(what=condition.reason.lower(), text=text, game=game, sha256=sha256, advice=advice)
        elif kind := FINDING_KINDS.get(condition.type):
            yield FindingRow(what=kind, text=text, game=game, advice=advice, node=condition.node)


def render_wait_row(condition: Condition) -> WaitReasonRow:
    """Render a decider's reason for waiting as a row of `waits`."""
    return WaitReasonRow(
        game=condition.game,
        what=condition.subject,
        why=condition.message,
        is_trouble=condition.type is ConditionType.WORK_STUCK,
        lacks_memory=condition.reason == INSUFFICIENT_MEMORY,
    )


def render_slowdown_causes(conditions: Iterable[Condition], node: str) -> Iterator[SlowdownCause]:
    """Yield a `causes` row for each condition of a machine that is listed in CAUSE_KINDS."""
    for condition in conditions:
        if kind := CAUSE_KINDS.get(condition.type) or CAUSE_KINDS.get(condition.reason):
            text = condition.summary
            button = _remedy_button(condition, node)
            yield SlowdownCause(kind=kind, text=text, value=condition.value, since=condition.since, remedy=button)


def _remedy_button(condition: Condition, node: str) -> RemedyButton | None:
    if condition.type is ConditionType.NODE_IDLE:
        is_halted = condition.reason == ConditionType.HALTED
        return RESUME if is_halted else RemedyButton(label="See waiting jobs", view="jobs")
    actions = {unschedulable.SILENT: "remove", unschedulable.PAUSED: "resume"}
    if condition.type is ConditionType.NODE_UNSCHEDULABLE and (action := actions.get(condition.reason)):
        return RemedyButton(label=action.title(), method="POST", path=f"/admin/nodes/{node}/{action}", body={})
    return None
