"""Renders the conditions of a status as `/advice`: what is wrong, what that costs and what to do; pure.

Similar conditions share one row. Rows are ordered by the share of the cluster's work that they cost.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Literal, NamedTuple

from managers.cluster.usage_records import WasteCause
from managers.report.diagnostics.advice_records import RESUME, Advice, AdviceRow, RemedyButton
from managers.report.diagnostics.headline import AdviceEntry, choose_headline
from managers.report.diagnostics.problems import (
    LEARNING,
    RENTAL_ENDED,
    find_rental_idleness,
    join_reasons,
)
from managers.report.status_lists import FINDING_KINDS
from managers.report.status_records import NodeRow, NodeStatus
from managers.report.text_format import (
    add_period,
    as_sentence,
    count_with_noun,
    join_names,
    spell_number,
    upper_first,
)
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.state.records.tasks import NET_FREE_EVALUATORS

ADVICE_MAX = 20  # a response has at most this many rows
MEMBER_ROW = "member"  # the kind of the rows for conditions that members forwarded
FROM_SCRATCH_HINT = "Training is starting from scratch. To continue from the bundled nets, use `--profile improve`."

MACHINES = RemedyButton(label="View machines", view="machines")
MODELS = RemedyButton(label="View models", view="models")
JOBS = RemedyButton(label="View jobs", view="jobs")
FETCH = RemedyButton(label="Fetch it now", method="POST", path="/admin/sync", body={"what": "models"})


class MachineAnalysis(NamedTuple):
    """The rows of `/nodes`, and a NodeSlow for each machine that is slow (slowdowns.py)."""

    rows: tuple[NodeRow, ...] = ()
    slow: tuple[Condition, ...] = ()


NO_MACHINES = MachineAnalysis()


class AdviceStyle(NamedTuple):
    """How conditions of one type are shown. Conditions with the same kind and scope share a row."""

    kind: str  # the start of the row's id, and its label in the `troubles` metric
    scope: str = ""  # the rest of the id, as a template over `node`, `game` and `subject`
    level: Literal["bad", "warn"] = "warn"
    button: RemedyButton | None = None
    # The text of a row with several conditions, as a template over `count`, `node`, `games` and `work`.
    plural: str = ""


# The row ids are public and must not change. A type without a style is shown only if it needs attention.
STYLES = {
    **{type_: AdviceStyle("danger", f"{kind} {{node}}{{game}}") for type_, kind in FINDING_KINDS.items()},
    ConditionType.HALTED: AdviceStyle("halted", level="bad", button=RESUME),
    ConditionType.QUORUM_LOST: AdviceStyle("majority", level="bad", button=MACHINES),
    ConditionType.NODE_FAILING: AdviceStyle("failing", level="bad"),
    ConditionType.NO_COMPUTE: AdviceStyle("machines", level="bad", button=MACHINES),
    ConditionType.NODE_DOWN: AdviceStyle("machines", "down", button=MACHINES, plural="{count} machines are down."),
    ConditionType.NODE_UNSCHEDULABLE: AdviceStyle(
        "machines", button=MACHINES, plural="{count} machines are not accepting jobs."
    ),
    ConditionType.NODE_SLOW: AdviceStyle(
        "slow", button=MACHINES, plural="{count} machines are slower than they should be."
    ),
    ConditionType.SERVICE_DOWN: AdviceStyle("services", "{node}", plural="{count} services of {node} are down."),
    ConditionType.PEER_MISCONFIGURED: AdviceStyle("danger", "peers"),
    ConditionType.GPU_TIME_WASTED: AdviceStyle("waste", button=MACHINES),
    ConditionType.GPU_DEGRADED: AdviceStyle("gpus", button=MACHINES, plural="{count} problems with GPUs."),
    ConditionType.CHAMPION_NOT_INSTALLED: AdviceStyle("canonical", "{game} {node}"),
    ConditionType.RESULTS_REJECTED: AdviceStyle("doubted", "{node}", level="bad", button=MACHINES),
    ConditionType.NET_UNAVAILABLE: AdviceStyle("lost", "{game}", button=MODELS),
    ConditionType.SHARED_TRAINING_DEGRADED: AdviceStyle("helpers", "{node}"),
    ConditionType.CANDIDATES_REJECTED: AdviceStyle(
        "stuck", level="bad", button=MODELS, plural="{count} games are not improving."
    ),
    ConditionType.CHAMPION_REGRESSED: AdviceStyle("regression", "{game}", level="bad", button=MODELS),
    ConditionType.CHAMPION_FAILS_BASELINE: AdviceStyle("danger", "baseline {game}", button=MODELS),
    ConditionType.SELFPLAY_STALLED: AdviceStyle("waits", "selfplay", level="bad", button=JOBS),
    ConditionType.TRAINING_STALLED: AdviceStyle("waits", "training", level="bad", button=JOBS),
    ConditionType.EVALUATION_STALLED: AdviceStyle("waits", "gauntlet", level="bad", button=JOBS),
    ConditionType.PROMOTION_STALLED: AdviceStyle("waits", "promotion", level="bad", button=MODELS),
    ConditionType.WORK_STUCK: AdviceStyle(
        "waits", "{subject}", level="bad", button=JOBS, plural="{work} of {games} is stuck."
    ),
    ConditionType.GAMES_UNAVAILABLE: AdviceStyle("missing", "{game} {subject}", button=MACHINES),
    ConditionType.ROLLBACKS_PAUSED: AdviceStyle("held", "{game}", button=MODELS),
}
# These conditions appear only in the headline, and get no row of advice.
HEADLINE_TYPES = frozenset({ConditionType.NO_IMPROVEMENT, ConditionType.CHAMPION_ROLLED_BACK})
FIXED_COSTS = {ConditionType.HALTED: "all work", ConditionType.QUORUM_LOST: "all training and promotions"}


def build_advice(status: NodeStatus, machines: MachineAnalysis = NO_MACHINES) -> Advice:
    """Build the headline and the advice from the conditions of a status, and from those of slow `machines`."""
    entries = list_problems(status, machines)
    rows = tuple(entry.row for entry in entries)
    hints = (FROM_SCRATCH_HINT,) if is_starting_from_scratch(status) else ()
    headline = choose_headline(status, entries)
    omitted_count = max(0, len(rows) - ADVICE_MAX)
    return Advice(at=status.at, headline=headline, advice=rows[:ADVICE_MAX], more=omitted_count, hints=hints)


def is_starting_from_scratch(status: NodeStatus) -> bool:
    """Whether a game has no net yet, although it could start from the bundled one."""
    players = (game.selfplay_with for game in status.games if game.champion is None and not game.paused)
    return any(player in NET_FREE_EVALUATORS for player in players)


def count_advice_kinds(status: NodeStatus) -> Counter[str]:
    """Count the rows of advice by kind."""
    return Counter(entry.kind for entry in list_problems(status))


def list_problems(status: NodeStatus, machines: MachineAnalysis = NO_MACHINES) -> list[AdviceEntry]:
    """Group similar conditions into one entry each, the most costly first."""
    groups = defaultdict[tuple[str, str], list[Condition]](list)
    for condition in _filter_shown_conditions([*status.conditions, *machines.slow]):
        style = _choose_style(condition)
        scope = style.scope.format(node=condition.node, game=condition.game, subject=condition.subject)
        groups[style.kind, scope.rstrip()].append(condition)

    entries = []
    for (kind, scope), group in groups.items():
        lost_share, cost_text = _estimate_lost_work(status, machines.rows, group)
        row_id = f"{kind} {scope}".rstrip()
        entries.append(AdviceEntry(kind, scope, lost_share, _build_advice_row(status, row_id, group, cost_text), group))
    return sorted(entries, key=lambda entry: -entry.lost_share)


def _filter_shown_conditions(conditions: Sequence[Condition]) -> Iterator[Condition]:
    """Yield the conditions that get a row, without those that NoCompute or NodeDown already implies."""
    down_nodes = {condition.node for condition in conditions if condition.type is ConditionType.NODE_DOWN}
    has_compute = all(condition.type is not ConditionType.NO_COMPUTE for condition in conditions)
    idleness = find_rental_idleness(conditions)
    has_rental_ended = idleness is not None and idleness.reason == RENTAL_ENDED
    for condition in conditions:
        if condition is idleness or (has_rental_ended and condition.type is ConditionType.GPU_TIME_WASTED):
            continue  # neither calls for any action
        if condition.type is ConditionType.NODE_UNSCHEDULABLE and (condition.node in down_nodes or not has_compute):
            continue
        if condition.type in STYLES or (condition.needs_attention and condition.type not in HEADLINE_TYPES):
            yield condition


def _choose_style(condition: Condition) -> AdviceStyle:
    if condition.forwarded:  # a condition that a member forwarded must not decide the headline or the button
        return AdviceStyle(MEMBER_ROW, condition.type.value, button=MACHINES)
    if condition.type is ConditionType.WORK_STUCK and condition.subject not in LEARNING:
        return STYLES[condition.type]._replace(level="warn")
    if condition.type is ConditionType.SELFPLAY_STALLED and condition.reason == "Overdue":
        return STYLES[condition.type]._replace(kind="no games", scope="")
    level: Literal["bad", "warn"] = "bad" if condition.severity is Severity.CRITICAL else "warn"
    return STYLES.get(condition.type) or AdviceStyle("danger", f"{condition.type} {{node}}", level)


def _build_advice_row(status: NodeStatus, row_id: str, group: Sequence[Condition], cost: str) -> AdviceRow:
    first = group[0]
    style = _choose_style(first)
    nodes = {condition.node for condition in group}
    games = {condition.game for condition in group}
    text, detail = _describe_condition(first) if len(group) == 1 else _describe_group(style, group)
    return AdviceRow(
        id=row_id,
        level=style.level,
        text=text,
        why=f"{detail} {as_sentence(first.remedy)}",
        cost=cost,
        game=first.game if len(games) == 1 and any(game.game in games for game in status.games) else None,
        node=first.node if len(nodes) == 1 and first.node else None,
        remedy=_choose_action_button(status, group) or style.button,
    )


def _describe_condition(condition: Condition) -> tuple[str, str]:
    """Return the text of a row, which names the affected node, and the cause."""
    node = condition.node
    message = condition.message
    if condition.type is ConditionType.CHAMPION_NOT_INSTALLED and not condition.forwarded:
        text = f"The installed champion of {condition.game} on {node} is {condition.reason.lower()}."
        return text, as_sentence(message)
    if node and (condition.forwarded or condition.type not in STYLES):
        text = add_period(condition.message_with_node)
    elif condition.type is ConditionType.HALTED:
        text = add_period(message)  # it begins with a user's name
    else:
        text = as_sentence(message, name=node)
    return text, as_sentence(condition.detail)


def _describe_group(style: AdviceStyle, group: Sequence[Condition]) -> tuple[str, str]:
    """Return the text and the cause for a row of several conditions."""
    first = group[0]
    if not style.plural:
        text, detail = _describe_condition(first)
        names = (other.node if other.node != first.node else other.game or other.subject for other in group[1:])
        others = [name for name in dict.fromkeys(names) if name not in {"", first.game}]
        if first.reason == "Overdue":  # another condition of the same game may say what the overdue duty is waiting for
            details = (other.detail for other in group if other.detail and other.game == first.game)
            detail = as_sentence(next(details, ""))
        return text, f"{detail} Also affected: {join_names(others)}." if others else detail

    games = join_names([condition.game for condition in group])
    count = upper_first(spell_number(len(group)))
    text = style.plural.format(count=count, node=first.node, games=games, work=upper_first(first.subject))
    reasons = []
    for condition in group:
        name = condition.game or condition.subject or condition.node
        reasons.append(f"{name}: {condition.detail}" if condition.detail else condition.message)
    return text, join_reasons(reasons)


def _choose_action_button(status: NodeStatus, group: Sequence[Condition]) -> RemedyButton | None:
    """Choose a button that depends on more than the type. None leaves the choice to the style."""
    first = group[0]
    efficiency = status.gpu_efficiency
    if first.forwarded:
        return None
    match first.type:
        case ConditionType.SERVICE_DOWN if len(group) == 1:
            path = f"/admin/daemons/{first.subject}/restart"
            return RemedyButton(label="Restart the service", method="POST", path=path, body={})
        case ConditionType.CHAMPION_NOT_INSTALLED if first.reason == "Missing":
            return FETCH
        case ConditionType.CHAMPION_REGRESSED:
            if any(game.game == first.game and game.champion and game.champion.previous for game in status.games):
                body: dict[str, object] = {"model_id": first.game}
                return RemedyButton(label="Roll back", method="POST", path="/admin/rollback", body=body)
        case ConditionType.WORK_STUCK if first.subject in {"promotion", "rollback"}:
            return MODELS
        case ConditionType.GPU_TIME_WASTED if efficiency is not None:
            return JOBS if efficiency.bottleneck in {WasteCause.TRAINING_BEHIND, WasteCause.TRAINING_STALLED} else None
    return None


def _estimate_lost_work(
    status: NodeStatus, machines: Sequence[NodeRow], group: Sequence[Condition]
) -> tuple[float, str]:
    """Estimate the share of the cluster's work that a row costs, and describe the cost. An unknown share is 0."""
    first = group[0]
    if first.forwarded:
        return 0.0, ""

    efficiency = status.gpu_efficiency
    lost_games = sum(condition.value or 0.0 for condition in group)
    machine_count = 1 + status.alive_peer_count + sum(not peer.alive for peer in status.peers)
    games = [game for game in status.games if any(game.game == condition.game for condition in group)]

    share = 0.0
    text = ""
    match first.type:
        case ConditionType.NODE_UNSCHEDULABLE | ConditionType.NODE_DOWN:
            share = min(1.0, len(group) / machine_count)
            text = f"{len(group)} of {count_with_noun(max(machine_count, len(group)), 'machine')}"
        case ConditionType.GPU_DEGRADED:
            share = min(1.0, len(group) / machine_count)
        case ConditionType.NODE_SLOW:
            share = lost_games / (sum(row.expected_per_h or 0.0 for row in machines) or 1.0)
            text = f"{count_with_noun(round(lost_games), 'game')} per hour" if lost_games >= 1 else ""
        case ConditionType.GPU_TIME_WASTED if efficiency is not None:
            share = 1 - efficiency.share
            text = f"{share * efficiency.gpu_hours:,.1f} of {efficiency.gpu_hours:,.1f} GPU hours"
        case ConditionType.GAMES_UNAVAILABLE:
            # Each configuration counts as an equal part of the cluster's work.
            played_games = max(1, lost_games, *(game.games for game in games))
            share = lost_games / played_games / max(1, len(status.games))
            text = f"{lost_games:,.0f} of {played_games:,.0f} games"
        case _ if _choose_style(first).level != "bad" or first.type is ConditionType.RESULTS_REJECTED:
            pass  # no work has stopped
        case _ if first.game:  # the work on these games has stopped
            share = sum(1 / len(status.games) if game.selfplay_share is None else game.selfplay_share for game in games)
            text = f"{100 * share:.0f} % of selfplay" if share else ""
        case _:  # all work has stopped
            share = 1.0
            text = FIXED_COSTS.get(first.type, "")
    return share, text
