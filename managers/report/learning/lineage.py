"""Traces a net's ancestors and what they were trained on, through the state and the registry."""

from collections.abc import Iterator
from datetime import datetime

from managers.report.learning.records import NetAncestor
from managers.state.cluster_state import ClusterState
from managers.state.records import tasks
from managers.state.records.jobs import Job
from managers.state.records.learners import NetRecord
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry
from ringrift_core.registry.record_types import ModelVersion

ANCESTORS_MAX = 500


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
        registry_entry = registry_entries.get(next_digest)
        job = None if net is None or net.job is None else state.jobs.get(net.job)
        lineage[next_digest] = _build_ancestor(game, next_digest, registry_entry, net, job)
        record = net if net is not None else registry_entry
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
