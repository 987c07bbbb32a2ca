"""Explains why a net was or was not promoted, and its lineage; from the state, or else from local files."""

from collections.abc import Iterator
from datetime import datetime

from managers.machine.node_folder import NodeFolder
from managers.report.learning.records import GateAblation, GateMatchup, GateReport, NetAncestor
from managers.state.cluster_state import ClusterState
from managers.state.records import tasks
from managers.state.records.jobs import Job
from managers.state.records.learners import NetRecord
from ringrift_core.errors import RulesError
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult, read_gauntlet
from ringrift_core.evaluation.gate.roles import ABLATIONS, OpponentRole
from ringrift_core.evaluation.gate.thresholds import GateThresholds, matchup_rules
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry
from ringrift_core.registry.record_types import ModelVersion

ANCESTORS_MAX = 500
RESULT_FIELDS = {"opponent", "games", "wins", "share", "low", "high", "outcome"}  # the same in files and in reports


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
        matchups = matchup_rules(ConfigKey.parse(game).players, thresholds)
    except RulesError:
        return {}
    return {role.value: matchups[role].h0 for role in OpponentRole}


def trace_lineage(state: ClusterState, registry: ModelRegistry, game: str, sha256: str) -> tuple[NetAncestor, ...]:
    """Return a net, followed by its ancestors. Raise StorageError if the registry's index cannot be read."""
    has_registry = registry.files.root.exists()
    registry_entries = (
        {entry.sha256: entry for entry in registry.versions(ConfigKey.parse(game))} if has_registry else {}
    )
    learner = state.learner(game)

    lineage = dict[str, NetAncestor]()
    next_digest: str | None = sha256
    while next_digest is not None and next_digest not in lineage and len(lineage) < ANCESTORS_MAX:
        net = learner.nets.get(next_digest)
        version = registry_entries.get(next_digest)
        job = None if net is None or net.job is None else state.jobs.get(net.job)
        lineage[next_digest] = _build_ancestor(game, next_digest, version, net, job)
        record = net if net is not None else version
        next_digest = None if record is None else record.parent
    return tuple(lineage.values())


def _build_ancestor(
    game: str, sha256: str, version: ModelVersion | None, net: NetRecord | None, job: Job | None
) -> NetAncestor:
    """Describe a net from the metadata of its checkpoint, or else from what the state still knows."""
    metadata = dict(_training_metadata(job)) if version is None else {**version.train, **version.data}
    generation = None
    trained_at = None
    if net is not None:
        generation = net.version
        trained_at = net.at
    elif version is not None:
        generation = version.label
        trained_at = _parse_iso_time(version.trained_at)
    return NetAncestor(
        sha256=sha256,
        version=generation,
        game=game,
        **{name: _int_or_none(metadata.get(name)) for name in ("steps", "games", "rows", "shards", "seed")},
        rules=None if version is None else version.rules_digest,
        at=trained_at,
    )


def _training_metadata(job: Job | None) -> Iterator[tuple[str, object]]:
    if job is not None and isinstance(job.task, tasks.TrainingTask):
        yield "seed", job.task.seed
        if isinstance(job.outcome, tasks.TrainingOutcome):
            yield "steps", job.outcome.steps
            yield "rows", job.outcome.rows


def _int_or_none(value: object) -> int | None:
    """Return the value if it is an integer. The metadata of a checkpoint may hold anything."""
    return value if type(value) is int else None


def _parse_iso_time(text: str) -> float | None:
    try:
        return datetime.fromisoformat(text).timestamp()
    except ValueError:
        return None
