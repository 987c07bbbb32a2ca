"""Rules for the shards of guests: which are recent enough to train on, and which match a job. Pure."""

import json
from dataclasses import asdict
from functools import lru_cache

from managers.files.file_ref import FileRef
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import JobStatus
from managers.state.records.tasks import NET_FREE_EVALUATORS, SelfplayTask, TrainingTask
from ringrift_core.players.names import HEURISTIC_V1_DIGEST, UNIFORM_DIGEST
from ringrift_core.search.settings import GPU_SELFPLAY_EFFORT, SELFPLAY_EFFORT, selfplay_search_settings
from ringrift_core.selfplay.shard_manifest import ShardManifest
from ringrift_core.training.replay_window.window_size import reachable_samples

BUILT_IN_PLAYERS = {HEURISTIC_V1_DIGEST: "heuristic", UNIFORM_DIGEST: "random"}  # players without a net file
COUNT_LAG_S = 1200.0  # longest delay between writing a shard and counting it; nodes of large clusters report rarely
JOB_LAG_S = 600.0  # how long a job may still write shards after it has ended in the state
AHEAD_S = 120.0  # how far an audited guest's clock may be ahead; voters refuse its commands at half of that
SHARD_BYTES_MAX = 64 << 20  # an auditor holds a shard in memory; jobs write at most a quarter of that
NET = "net"  # stands for every net of a configuration, because running jobs switch to new ones

SelfplayKind = tuple[str, str, int, str]  # configuration, player, simulations, and `_search_key`


def replay_window_start(state: ClusterState, game: str, node: str = "") -> float:
    """Return a time before the oldest shard in the replay window of any running or future training.

    Returns 0 if unknown. The trials on `node` count too: they read one window for much longer than a run of the loop.
    """
    sample_counts = [
        job.task.rows_made for job in state.jobs.active_for_game(game, "training") if isinstance(job.task, TrainingTask)
    ]
    trials = (job.task for job in state.jobs.on(node) if job.task.kind == "trial" and job.game == game)
    sample_counts += [run.rows_made for trial in trials for run in trial.runs]

    # The run that saw the fewest samples has the oldest window.
    learner = state.learner(game)
    samples = min([learner.total_data.rows, *sample_counts])
    first_sample = samples - reachable_samples(samples, samples - learner.trained_rows)

    # Samples have no times, but each past run records how many existed when it was queued.
    for job in reversed(state.jobs.finished.values()):
        if isinstance(job.task, TrainingTask) and job.game == game and job.task.rows_made <= first_sample:
            return max(0.0, job.queued_at - COUNT_LAG_S)
    return 0.0


def unread_shards_start(state: ClusterState, game: str) -> float:
    """Return when a game's latest successful run was queued, or 0. No run has read the shards made since."""
    runs = state.jobs.finished_for_game(game, "training")
    return next((job.queued_at for job in runs if job.status is JobStatus.SUCCEEDED), 0.0)


def is_auditable(ref: FileRef, now: float) -> bool:
    """Return whether an audit could draw a shard. No other shard of an audited guest is copied or trained on."""
    return ref.kind == "shard" and not ref.parts and ref.size_bytes <= SHARD_BYTES_MAX and ref.at <= now + AHEAD_S


def matches_advertised_ref(ref: FileRef, manifest: ShardManifest) -> bool:
    """Return whether a shard's manifest agrees with what its node has advertised."""
    made_at = int(manifest.header.created_at.timestamp())
    parts = tuple(part.stem for part in manifest.parts)
    actual = (manifest.blob.size_bytes, made_at, manifest.counts.samples, manifest.counts.games, parts)
    return actual == (ref.size_bytes, ref.at, ref.rows, ref.games, ref.parts)


class SelfplayJobMatcher:
    """The players and simulations that the selfplay jobs in a state have requested."""

    def __init__(self, state: ClusterState) -> None:
        self.state = state
        self._until: dict[SelfplayKind, float] = {}  # when the last job of each kind ended
        self._latest: dict[tuple[str | None, str], SelfplayKind] = {}  # by node and configuration
        for job in (*state.jobs.finished.values(), *state.jobs.active.values()):
            if isinstance(task := job.task, SelfplayTask):
                search = _requested_search_key(task.search_version, task.sims, task.target_weight)
                kind = (job.game, task.model if task.model in NET_FREE_EVALUATORS else NET, task.sims, search)
                ended_at = float("inf") if job.ended_at is None else job.ended_at
                self._until[kind] = max(ended_at, self._until.get(kind, 0.0))
                self._latest[job.node, job.game] = kind

    def mismatch_reason(self, guest: str, manifest: ShardManifest) -> str:
        """Return why no job has requested the games of a shard, or "" if one has.

        A guest's latest job always matches, because a node continues it while it is cut off.
        """
        header = manifest.header
        game = str(header.config_key)
        sha256 = header.players[0].sha256
        sims = header.search.get("sims")
        player = BUILT_IN_PLAYERS.get(sha256, NET)
        if player == NET and sha256 not in self.state.learner(game).nets:
            return f"its games were played by an unknown {game} net"
        if type(sims) is not int:
            return "it does not name its number of simulations"

        kind = (game, player, sims, _search_key(header.search.get("search_version", 1), header.search.get("search")))
        is_recent = kind in self._until and header.created_at.timestamp() <= self._until[kind] + JOB_LAG_S
        if is_recent or self._latest.get((guest, game)) == kind:
            return ""
        return f"no job has asked for {game} games by the {player} player with {sims} simulations of this search"


@lru_cache(maxsize=64)
def _requested_search_key(version: int, sims: int, target_weight: float | None) -> str:
    return _search_key(version, asdict(selfplay_search_settings(version, sims, target_weight)))


def _search_key(version: object, settings: object) -> str:
    """Encode the search settings in which a shard must match its job.

    Those of version 1 are ignored. Those of version 2 are compared, because a guest could save work by changing them.
    A job chooses the solver's effort by the device that it gets, so both of those match.
    """
    if isinstance(settings, dict) and settings.get("solver_effort") == GPU_SELFPLAY_EFFORT:
        settings = settings | {"solver_effort": SELFPLAY_EFFORT}
    return "" if version == 1 else json.dumps([version, settings], sort_keys=True)
