"""Reports why a net did or did not pass its gauntlet, from the state or from a stored result."""

from managers.machine.node_folder import NodeFolder
from managers.report.learning.records import GateAblation, GateMatchup, GateReport
from managers.state.cluster_state import ClusterState
from managers.state.records import tasks
from ringrift_core.errors import RulesError
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult, read_gauntlet
from ringrift_core.evaluation.gate.roles import ABLATIONS, OpponentRole
from ringrift_core.evaluation.gate.thresholds import GateThresholds, matchup_rules
from ringrift_core.game.config_key import ConfigKey

# The fields that a matchup has both in a stored result and in a report.
RESULT_FIELDS = {"opponent", "games", "wins", "share", "low", "high", "outcome"}


def gate_report_from_state(state: ClusterState, game: str, sha256: str) -> GateReport | None:
    """Report the latest gauntlet of a net, or return None if the state no longer has that job."""
    net = state.learner(game).nets.get(sha256)
    for job in reversed(state.jobs.finished.values()):
        task = job.task
        outcome = job.outcome
        if not isinstance(task, tasks.GauntletTask) or task.candidate != sha256:
            continue
        if isinstance(outcome, tasks.GauntletOutcome):
            thresholds = win_rate_thresholds(game, task.form)
            matchups = tuple(
                GateMatchup(threshold=thresholds.get(matchup.opponent), **matchup.model_dump(exclude={"blocks"}))
                for matchup in outcome.rows
            )
            ablations = tuple(
                GateAblation(
                    label=OpponentRole(ablation.opponent).label,
                    threshold=thresholds.get(ablation.opponent),
                    **dict(ablation),
                )
                for ablation in outcome.ablations
            )
            return GateReport(
                sha256=sha256,
                game=game,
                version=None if net is None else net.version,
                outcome=outcome.verdict,
                reason=outcome.reason,
                at=job.ended_at or job.queued_at,
                rows=matchups,
                ablations=ablations,
            )
    return None


def gate_report_from_file(folder: NodeFolder, game: str, stem: str) -> GateReport:
    """Report a stored gauntlet. Raise StorageError if its file is missing on this node or damaged."""
    result: GauntletResult = read_gauntlet(folder.gauntlet(game, stem))
    matchups = (
        GateMatchup(
            sha256=matchup.agent.sha256, threshold=matchup.h0, **matchup.model_dump(mode="json", include=RESULT_FIELDS)
        )
        for matchup in result.rows
        if matchup.opponent not in ABLATIONS
    )
    ablations = (
        GateAblation(
            label=matchup.opponent.label, threshold=matchup.h0, **matchup.model_dump(mode="json", include=RESULT_FIELDS)
        )
        for matchup in result.rows
        if matchup.opponent in ABLATIONS
    )
    return GateReport(
        sha256=result.candidate.sha256,
        game=game,
        version=result.candidate.version,
        outcome=result.verdict.value,
        reason=result.reason,
        at=result.created_at.timestamp(),
        rows=tuple(matchups),
        ablations=tuple(ablations),
    )


def win_rate_thresholds(game: str, gate: tasks.GauntletOptions) -> dict[str, float]:
    """Return the share of first places that a candidate must exceed, by opponent. An invalid gate has none."""
    try:
        thresholds = GateThresholds(random=gate.random, heuristic=gate.heuristic, champion=gate.champion)
        rules_by_role = matchup_rules(ConfigKey.parse(game).players, thresholds)
    except RulesError:
        return {}
    return {role.value: rules_by_role[role].h0 for role in OpponentRole}
