"""Derives conditions from the facts in a status. A node does this once, while it builds the status; pure.

A status is a snapshot, so it cannot tell a restart or a retry from an outage. Such conditions are informational here:
`/advice` shows them at once, and the outage monitor or a duty raises the alarm if they last.
"""

from collections.abc import Iterator, Sequence

from managers.deciders.learning.limits import CANDIDATES_STUCK
from managers.events.records import short_digest
from managers.report import text_format
from managers.report.status_records import ChampionStatus, GameStatus, NodeStatus
from managers.report.text_format import add_period, as_sentence, format_ago, format_since, join_names
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.health import HEALTHY_STATES
from managers.runtime.unschedulable_reasons import INSUFFICIENT_MEMORY, INTENDED, SILENT
from managers.state.records.members import CLOCK_SESSION_MIN

RECENT_S = 6 * 3600.0  # a game that goes this long without a measured gain in strength has reached a plateau
LEARNING = frozenset({"selfplay", "training", "gauntlet", "promotion"})  # without these a game learns nothing new
# A problem must last this long to be escalated, because no node can save the state during an election.
FAILING_GRACE_S = 30.0
STARTUP_GRACE_S = 90.0  # the other voters get this long to start
REASONS_MAX = 3  # a line about several similar problems gives at most this many reasons
SEE_MACHINES = "Fix the cause on the machine, or remove it (`ringrift nodes`)."
SEE_JOBS = "See `ringrift jobs` for details."
PLATEAU_REMEDY = "More machines rarely help. The summary says whether to continue."
# With these reasons, NoCompute is a normal stage of a rental instead of an outage.
RENTAL_STARTING = "RentalStarting"
RENTAL_ENDED = "RentalEnded"


def derive_conditions(status: NodeStatus, waits: Sequence[Condition] = ()) -> tuple[Condition, ...]:
    """Return the conditions that follow from the facts in a status and from what the deciders are waiting for."""
    return (
        *_check_halt(status),
        *_check_quorum(status),
        *_check_node_failing(status),
        *_check_unschedulable(status),
        *_check_no_workers(status),
        *_check_rejected_candidates(status),
        *_check_regressions(status),
        *_check_plateau(status),
        *_check_stuck_work(status, waits),
        *_check_gpu_waste(status),
        *_check_offline_shards(status),
        *_check_paused_rollbacks(status),
        *_check_services(status),
        *_check_no_net_baseline(status),
    )


def escalate_severity(condition: Condition, status: NodeStatus) -> Condition:
    """Raise the severity of a node's condition once it has lasted too long to be due to an election or a start."""
    has_lasted = status.at - (condition.since or status.at) >= FAILING_GRACE_S and status.uptime_s >= STARTUP_GRACE_S
    if has_lasted and condition.type is ConditionType.NODE_FAILING:
        return condition.model_copy(update={"severity": Severity.CRITICAL})
    if has_lasted and condition.type is ConditionType.NODE_UNSCHEDULABLE and condition.reason != SILENT:
        return condition.model_copy(update={"severity": Severity.WARNING})
    return condition


def own_conditions(status: NodeStatus, condition_type: ConditionType) -> list[Condition]:
    """Return the conditions of one type, except those that other members forwarded."""
    return [
        condition for condition in status.conditions if condition.type is condition_type and not condition.forwarded
    ]


def find_rental_idleness(conditions: Sequence[Condition]) -> Condition | None:
    """Return the condition that no jobs run because rented machines are starting or renting has ended."""
    for condition in conditions:
        if condition.type is ConditionType.NO_COMPUTE and condition.reason in {RENTAL_STARTING, RENTAL_ENDED}:
            return condition
    return None


def unpaused_games(status: NodeStatus) -> tuple[GameStatus, ...]:
    """Return the games that are expected to improve."""
    return tuple(game for game in status.games if not game.paused)


def count_live_voters(status: NodeStatus) -> int:
    """Count the voters that respond, as far as this node knows."""
    return len(set(status.voters) - set(status.missing_voters))


def has_majority(status: NodeStatus) -> bool:
    """Whether more than half of the voters respond; a cluster of one has no voters and needs none."""
    return not status.voters or 2 * count_live_voters(status) > len(status.voters)


def cluster_up_since(status: NodeStatus) -> float:
    """Return since when the cluster has been working: the start of the oldest session of a live node."""
    # A session number is normally the start time in milliseconds.
    session_starts = [peer.session / 1000 for peer in status.peers if peer.alive and peer.session >= CLOCK_SESSION_MIN]
    return min([status.at - status.uptime_s, *session_starts])


def champion_label(champion: ChampionStatus) -> str:
    """Name a champion by a user's name for it, as a bundled net, by its version, or else by its digest."""
    if champion.name:
        return champion.name
    if champion.vs_bundled is not None and champion.vs_bundled.is_bundled_net:
        return champion.vs_bundled.opponent
    return f"v{champion.version}" if champion.version else short_digest(champion.sha256)


def plateau_start(champion: ChampionStatus) -> float:
    """Return the time since which a game has had no measured gain."""
    return champion.plateau_since or champion.since


def unschedulable_nodes(status: NodeStatus) -> dict[str, str]:
    """Return why machines get no jobs, by node. Machines that were paused on purpose are left out."""
    return {condition.node: condition.detail for condition in _check_unschedulable(status)}


def has_schedulable_workers(status: NodeStatus) -> bool:
    """Return whether any machine with cores accepts jobs."""
    if status.self.cores and not status.self.unfit:
        return True
    alive = [peer for peer in status.peers if peer.alive]
    # A status lists unhealthy peers first, so peers that did not fit into it are taken to be healthy.
    return len(alive) < status.alive_peer_count or any(
        peer.cores and not peer.unfit and not peer.draining for peer in alive
    )


def join_reasons(texts: Sequence[str]) -> str:
    """Join the first few reasons into one sentence, and count the rest."""
    more = f"; and {len(texts) - REASONS_MAX} more" if len(texts) > REASONS_MAX else ""
    return add_period("; ".join(text.rstrip(".") for text in texts[:REASONS_MAX]) + more)


# ---- the whole cluster, or this node ----


def _check_halt(status: NodeStatus) -> Iterator[Condition]:
    if (halt := status.halt) is not None:
        yield Condition(
            type=ConditionType.HALTED,
            message=f"{halt.by} halted everything {format_ago(halt.at, status.at)}: {add_period(halt.reason)}",
            remedy="No jobs will run until someone resumes them.",
            since=halt.at,
        )


def _check_quorum(status: NodeStatus) -> Iterator[Condition]:
    if not has_majority(status):
        missing = join_names(sorted(set(status.missing_voters) & set(status.voters)))
        yield Condition(
            type=ConditionType.QUORUM_LOST,
            severity=Severity.INFO,
            message=f"No majority: {count_live_voters(status)} of {len(status.voters)} voters responding.",
            detail="Selfplay continues, but no net can be promoted.",
            remedy=f"Restart {missing}, or fix the connection to this node.",
        )


def _check_node_failing(status: NodeStatus) -> Iterator[Condition]:
    if status.health.reasons and has_majority(status):
        yield Condition(
            type=ConditionType.NODE_FAILING,
            severity=Severity.INFO,  # see `escalate_severity`
            message=f"{status.node_id} is failing.",
            detail=as_sentence("; ".join(status.health.reasons)),
            remedy="Run `ringrift doctor` on that machine.",
            node=status.node_id,
        )


def _check_unschedulable(status: NodeStatus) -> Iterator[Condition]:
    rows = [(peer.node_id, peer.unfit_reason, peer.unfit, peer.alive) for peer in status.peers if not peer.draining]
    rows.append((status.node_id, status.self.unfit_reason, status.self.unfit, True))
    for node, reason, text, is_alive in rows:
        if (text or not is_alive) and reason not in INTENDED:
            yield Condition(
                type=ConditionType.NODE_UNSCHEDULABLE,
                reason=reason if is_alive else SILENT,
                severity=Severity.WARNING if is_alive and reason else Severity.INFO,  # see `escalate_severity`
                message=f"{node} is not accepting jobs.",
                detail=text or "silent",
                remedy=SEE_MACHINES,
                node=node,
            )


def _check_no_workers(status: NodeStatus) -> Iterator[Condition]:
    reasons = _unschedulable_reasons(status)
    if reasons and not has_schedulable_workers(status):
        yield Condition(
            type=ConditionType.NO_COMPUTE,
            severity=Severity.INFO,
            message="No machine is accepting jobs.",
            detail=reasons,
            remedy=SEE_MACHINES,
        )


def _unschedulable_reasons(status: NodeStatus) -> str:
    return join_reasons([f"{node}: {reason}" for node, reason in unschedulable_nodes(status).items()])


def _check_services(status: NodeStatus) -> Iterator[Condition]:
    for name, daemon in status.daemons.items():
        if not daemon.critical and (daemon.state not in HEALTHY_STATES or daemon.stalled):
            yield Condition(
                type=ConditionType.SERVICE_DOWN,
                message=f"{name} of {status.node_id} is down.",
                detail=daemon.last_error or ("it is stalled" if daemon.stalled else daemon.state),
                remedy=f"Run `ringrift daemons {name} restart` on that machine.",
                node=status.node_id,
                subject=name,
            )


def _check_gpu_waste(status: NodeStatus) -> Iterator[Condition]:
    efficiency = status.gpu_efficiency
    if efficiency is not None and efficiency.needs_attention:
        yield Condition(
            type=ConditionType.GPU_TIME_WASTED, message=efficiency.text, detail=efficiency.why, remedy=efficiency.remedy
        )


# ---- games ----


def _unpaused_training_s(status: NodeStatus, game: GameStatus) -> float:
    """Return how long a game has been in training since the cluster started or the game was resumed."""
    return 0.0 if status.halt is not None else status.at - max(cluster_up_since(status), game.resumed_at or 0.0)


def _check_rejected_candidates(status: NodeStatus) -> Iterator[Condition]:
    for game in unpaused_games(status):
        if game.stuck >= CANDIDATES_STUCK:
            verdict = game.candidates[0].reason if game.candidates else ""
            verdict_text = f". The latest: {verdict}" if verdict else ""
            yield Condition(
                type=ConditionType.CANDIDATES_REJECTED,
                message=f"{game.game} is not improving.",
                detail=f"{text_format.spell_number(game.stuck)} candidates in a row did not pass{verdict_text}",
                remedy=PLATEAU_REMEDY,
                game=game.game,
            )


def _check_regressions(status: NodeStatus) -> Iterator[Condition]:
    for game in status.games:
        if (champion := game.champion) is None:
            continue
        if game.regression:
            yield Condition(
                type=ConditionType.CHAMPION_REGRESSED,
                severity=Severity.CRITICAL,
                message=f"The champion of {game.game}, {champion_label(champion)}, is weaker than the one before it.",
                detail="The rating difference is larger than the margin of error.",
                remedy="Roll it back.",
                game=game.game,
            )
        if champion.kind == "rollback" and status.at - champion.since < RECENT_S and not game.paused:
            when = format_ago(champion.since, status.at)
            label = champion_label(champion)
            yield Condition(
                type=ConditionType.CHAMPION_ROLLED_BACK,
                message=f"The champion of {game.game} was rolled back {when}: {label} is champion again.",
                detail=as_sentence(champion.reason),
                remedy="Review the nets in the dashboard's Models view.",
                game=game.game,
                since=champion.since,
            )


def _check_no_net_baseline(status: NodeStatus) -> Iterator[Condition]:
    for game in status.games:
        if game.champion is not None and game.champion.fails_no_net_baseline:
            label = champion_label(game.champion)
            yield Condition(
                type=ConditionType.CHAMPION_FAILS_BASELINE,
                message=f"The champion of {game.game}, {label}, fails the tests for a first champion.",
                detail="It must clearly beat the search without a net, and the heuristic with the solver off.",
                remedy="Keep training until a candidate replaces it, or promote a stronger net (`ringrift promote`).",
                game=game.game,
            )


def _check_plateau(status: NodeStatus) -> Iterator[Condition]:
    games = unpaused_games(status)
    improved_at = max((plateau_start(game.champion) for game in games if game.champion is not None), default=status.at)
    stalled = [game for game in games if _unpaused_training_s(status, game) >= RECENT_S]
    if status.at - improved_at >= RECENT_S and stalled and has_schedulable_workers(status):
        when = format_since(improved_at, status.at)
        names = join_names([game.game for game in stalled])
        message = f"{names} has not improved {when}." if len(stalled) == 1 else f"No net has improved {when}: {names}."
        remedy = f"Fix any other condition first. {PLATEAU_REMEDY}"
        yield Condition(type=ConditionType.NO_IMPROVEMENT, message=message, remedy=remedy)


def _check_stuck_work(status: NodeStatus, waits: Sequence[Condition]) -> Iterator[Condition]:
    for wait in waits:
        if wait.type is not ConditionType.WORK_STUCK:
            continue
        # A machine that accepts no jobs now may have the memory that the work needs.
        idle_machines = _unschedulable_reasons(status) if wait.reason == INSUFFICIENT_MEMORY else ""
        yield Condition(
            type=ConditionType.WORK_STUCK,
            reason=wait.reason,
            severity=Severity.INFO if wait.subject in {*LEARNING, "data"} else Severity.WARNING,
            message=f"{text_format.upper_first(wait.subject)} of {wait.game} is stuck.",
            detail=wait.message,
            remedy=f"Machines without jobs: {idle_machines}" if idle_machines else SEE_JOBS,
            game=wait.game,
            subject=wait.subject,
        )


def _check_offline_shards(status: NodeStatus) -> Iterator[Condition]:
    for missing in status.missing:
        games_text = f"{missing.games:,} games of {missing.game} ({missing.shards:,} shards)"
        nodes = missing.nodes
        yield Condition(
            type=ConditionType.GAMES_UNAVAILABLE,
            severity=Severity.INFO,  # the condition NodeDown already alerts people
            message=f"{games_text} are only on machines that are offline.",
            remedy=f"They were last seen on {join_names(nodes)}: restart {'it' if len(nodes) == 1 else 'them'}.",
            game=missing.game,
            subject=" ".join(nodes),
            value=missing.games,
        )


def _check_paused_rollbacks(status: NodeStatus) -> Iterator[Condition]:
    for game in status.games:
        if game.held:
            yield Condition(
                type=ConditionType.ROLLBACKS_PAUSED,
                message=f"Automatic rollbacks of {game.game} are paused until someone reviews them.",
                detail=as_sentence(game.held),
                remedy="Promote a net or roll back by hand.",
                game=game.game,
            )
