"""Builds the status of a node from a snapshot of its inputs; pure.

Takes a few milliseconds per configuration, so call it in a thread.
"""

import math
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import islice

from managers.audit.valid_ratings import with_valid_ratings
from managers.cluster.download_reports import NO_REPORTS, ChampionInstallReports
from managers.cluster.hardware_reports import OWN_VERSIONS, NodeVersions
from managers.cluster.heartbeat_table import EMPTY_SNAPSHOT, NodesSnapshot
from managers.cluster.self_description import build_gpu_reports
from managers.cluster.usage_records import GpuEfficiency
from managers.deciders.learning.game_samples import count_samples
from managers.deciders.learning.measured_gains import find_gains, judge_champion
from managers.deciders.learning.starting_net import bundled_net_wait
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.signal_computer import UnifiedSignalComputer
from managers.events.event_journal import JournalEntry
from managers.events.records import ActivityLine
from managers.files.records import MissingShards
from managers.jobs.progress_summary import JobProgress, ProgressMetrics
from managers.learning_loop import PASS_S
from managers.machine.resource_monitor import ResourceSnapshot
from managers.pipeline import Pipeline
from managers.promotion.records import PromotionTicket
from managers.promotion.results import opponent_results
from managers.rental.view_builder import find_untested_time
from managers.report import cluster_status, status_records
from managers.report.diagnostics.gpu_problems import find_gpu_conditions
from managers.report.diagnostics.problems import derive_conditions, escalate_severity, find_rental_idleness
from managers.report.explanations import describe_gpu_efficiency, describe_learning_settings
from managers.report.learning.champion_eta import EtaEstimator, SelfplayRate, candidate_stage, predict_milestones
from managers.report.learning.champion_strength import explain_missing_rating
from managers.report.learning.durations import UNKNOWN, FallbackDurationModel
from managers.report.learning.listings import superseded_elo
from managers.report.learning.plan_text import describe_plan
from managers.report.status_lists import NOTE_TYPES, render_findings, render_wait_row
from managers.runtime.condition import Condition, ConditionKey, ConditionType, dedupe_conditions, pick_top_conditions
from managers.runtime.duties import DutyStatus
from managers.runtime.health import Health
from managers.runtime.service import ServiceStatus
from managers.state.cluster_state import ClusterState
from managers.state.ports import JobMessage, JobUsage
from managers.state.printable_line import one_line
from managers.state.reason_messages import describe_job_end_reason, net_status_reason
from managers.state.records import tasks
from managers.state.records.adopted_nets import list_reigns_since_adoption
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.ladder_ratings import RatingTask
from managers.state.records.learners import Learner, Reign
from managers.state.records.members import LEADER, RoleLease
from managers.state.records.rating_lookups import elo_at_promotion
from managers.state.reducers.counters import count_promotions
from ringrift_core.config.schema import Settings
from ringrift_core.players.ladder import EXPERT_ELOS, list_known_opponents
from ringrift_core.players.names import EXPERT

HEALTHY = Health(status="ok")
LOOPS = {  # maps each documented loop to the service that does its work; EloSyncLoop needs none
    "JobReaperLoop": "JOB_REAPER",
    "QueuePopulatorLoop": "QUEUE_POPULATOR",
    "IdleDetectionLoop": "DISPATCHER",
    "ValidationLoop": "FEEDBACK_LOOP",
    "AutoScalingLoop": "AUTO_SCALING",
}


@dataclass(frozen=True, slots=True)
class JobActivity:
    """What is known about a running job of this node or another one."""

    report: JobMessage = field(default_factory=dict)  # its latest reports, merged; {} for a job of another node
    usage: JobUsage | None = None
    job_progress: JobProgress = field(default_factory=JobProgress)
    gpus: tuple[int, ...] = ()  # the GPUs that it was granted; known only for jobs of this node
    device: str = ""  # the device on which its net ran; known only for jobs of this node


@dataclass(frozen=True, slots=True)
class StatusInputs:
    """An immutable snapshot of everything that a status is built from."""

    state: ClusterState
    settings: Settings
    now: float
    games: tuple[str, ...]  # configurations to report
    session: int = 0
    running: bool = False
    pid: int | None = None
    uptime_s: float = 0.0
    health: Health = HEALTHY
    clock_apart_s: float = 0.0
    services: tuple[ServiceStatus, ...] = ()
    waits: tuple[Condition, ...] = ()
    conditions: tuple[Condition, ...] = ()  # reported by components and members; the status adds derived ones
    resources: ResourceSnapshot | None = None
    work: Mapping[str, JobActivity] = field(default_factory=dict)
    games_per_h: Mapping[str, float | None] = field(default_factory=dict)
    games_spread: Mapping[str, tuple[float, float] | None] = field(default_factory=dict)  # lowest and highest rates
    recent: tuple[ActivityLine, ...] = ()
    events: tuple[JournalEntry, ...] = ()
    promotions: Mapping[int, PromotionTicket] = field(default_factory=dict)  # requests that this node has accepted
    nets: ChampionInstallReports = NO_REPORTS
    silent: Mapping[str, str] = field(default_factory=dict)  # other nodes that are down, each with a message
    known_nodes: NodesSnapshot = EMPTY_SNAPSHOT  # only on the leader does it include the others' heartbeats
    voters: tuple[str, ...] = ()  # nodes that vote in the consensus now
    missing_voters: tuple[str, ...] = ()  # the voters to which this node, if it votes, is not connected
    addresses: tuple[str, ...] = ()
    versions: NodeVersions = OWN_VERSIONS
    notes: tuple[str, ...] = ()
    missing: tuple[MissingShards, ...] = ()
    withdrawn: frozenset[str] = frozenset()  # guests whose games are not used, and so not shown in the counts
    before: tuple[status_records.GameStatus, ...] = ()  # the games of the previous status
    gpu_efficiency: GpuEfficiency | None = None
    # When each active condition began.
    condition_since: Mapping[ConditionKey, float | None] = field(default_factory=dict)
    resumed_at: Mapping[str, float] = field(default_factory=dict)  # by game
    duties: tuple[DutyStatus, ...] = ()


def collect_job_activity(pipeline: Pipeline) -> Mapping[str, JobActivity]:
    """Collect what this node knows about the running jobs of all nodes, by job id."""
    usage = pipeline.node.jobs.usage()
    running = pipeline.node.jobs.running
    activities = {}
    for name, progress in pipeline.node.membership.job_progress(pipeline.consensus.state).items():
        own_job = running.get(name)
        if own_job is None:
            activities[name] = JobActivity(job_progress=progress)
        else:
            activities[name] = JobActivity(
                report=dict(own_job.progress),
                usage=usage.get(name),
                job_progress=progress,
                gpus=own_job.gpus,
                device=own_job.device,
            )
    return activities


def build_eta_estimator(
    state: ClusterState, settings: Settings, now: float, work: Mapping[str, JobActivity]
) -> EtaEstimator:
    """Build the estimator that predicts when jobs end and when the next champion arrives."""
    metrics = {name: job.job_progress.gauge for name, job in work.items() if job.job_progress.gauge is not None}
    return EtaEstimator(state, now, metrics, FallbackDurationModel(state, settings))


def build_node_status(sight: StatusInputs) -> status_records.NodeStatus:
    """Build the status of a node."""
    return build_status_and_conditions(sight)[0]


def build_status_and_conditions(inputs: StatusInputs) -> tuple[status_records.NodeStatus, tuple[Condition, ...]]:
    """Return the status of a node, and the conditions that were derived while building it."""
    inputs = replace(inputs, state=with_valid_ratings(inputs.state))
    status = _status_without_conditions(inputs)
    derived = tuple(_derive_dated_conditions(inputs, status))
    conditions = dedupe_conditions((*derived, *inputs.conditions))
    own_conditions = [condition for condition in conditions if not condition.forwarded]
    status = status.model_copy(update={"conditions": tuple(conditions)})

    games = tuple(explain_missing_rating(inputs.state, status, game) for game in status.games)
    # Without a machine that runs jobs, the predicted milestones would be wrong.
    if any(condition.type is ConditionType.NO_COMPUTE for condition in own_conditions):
        games = tuple(game.model_copy(update={"milestones": ()}) for game in games)

    # `findings`, `waits` and `notes` are views of the conditions for users. Nothing in a node reads them.
    notes = (one_line(condition.summary) for condition in own_conditions if condition.type in NOTE_TYPES)
    update = {
        "games": games,
        "conditions": pick_top_conditions(conditions, status_records.CONDITIONS_MAX),
        "findings": tuple(islice(render_findings(own_conditions), status_records.FINDINGS_MAX)),
        "waits": tuple(map(render_wait_row, inputs.waits[: status_records.WAITS_MAX])),
        "notes": (*notes, *status.notes),
    }
    return status.model_copy(update=update), derived


def _derive_dated_conditions(inputs: StatusInputs, status: status_records.NodeStatus) -> Iterator[Condition]:
    """Yield the derived conditions, each with its start time and with the severity that its age calls for."""
    nodes = inputs.known_nodes
    gpu_conditions = find_gpu_conditions(inputs.state, inputs.now, nodes.gpus, nodes.machines)
    for condition in (*derive_conditions(status, inputs.waits), *gpu_conditions):
        if condition.type is ConditionType.NO_COMPUTE and find_rental_idleness(inputs.conditions):
            continue
        since = condition.since or inputs.condition_since.get(condition.key, inputs.now)
        yield escalate_severity(condition.model_copy(update={"since": since}), status)


def _status_without_conditions(inputs: StatusInputs) -> status_records.NodeStatus:
    state = inputs.state
    node = inputs.settings.node.node_id
    known_nodes = inputs.known_nodes
    builder = _GameStatusBuilder(inputs)
    game_rows = tuple(builder.build_game_status(game) for game in inputs.games)
    voters = inputs.voters if inputs.running else state.voters
    nodes = cluster_status.build_node_rows(state, node, inputs.silent, inputs.versions, known_nodes, voters)
    peers = tuple(row for row in nodes if not row.self)
    alive_peers = tuple(peer for peer in peers if peer.alive)
    leader = state.roles.get(LEADER)
    return status_records.NodeStatus(
        running=inputs.running,
        node_id=node,
        role=_consensus_role(inputs, leader),
        leader_id=_find_leader_id(inputs, leader),
        term=leader.term if leader is not None and state.voters else None,
        epoch=0 if leader is None else leader.seq,
        cluster_id=state.cluster_id or None,
        schema_version=state.schema_version,
        voters=inputs.voters,
        missing_voters=inputs.missing_voters,
        alive_peers=tuple(peer.node_id for peer in alive_peers),
        alive_hosts=tuple(peer.addresses[0] for peer in alive_peers if peer.addresses),
        alive_peer_count=len(alive_peers),
        peers=select_listed_peers(peers),
        self=_build_self_status(inputs),
        versions=inputs.versions,
        session=inputs.session,
        pid=inputs.pid,
        data_dir=str(inputs.settings.node.data_dir.absolute()),
        at=inputs.now,
        uptime_s=inputs.uptime_s,
        seq=state.seq,
        health=inputs.health,
        halt=state.halt,
        clock_apart_s=inputs.clock_apart_s,
        games=game_rows,
        champions=cluster_status.build_champion_rows(game_rows),
        current_net={row.game: row.current for row in game_rows if row.current is not None},
        elo={game: cluster_status.build_elo_status(state.learner(game)) for game in inputs.games},
        jobs=tuple(builder.build_job_status(job) for job in sort_active_jobs(state)[: status_records.JOBS_MAX]),
        jobs_total=len(state.jobs.active),
        work_queue=_summarize_work_queue(state),
        gpu_efficiency=None if inputs.gpu_efficiency is None else describe_gpu_efficiency(inputs.gpu_efficiency),
        duties=inputs.duties,
        promotion_status=cluster_status.build_promotion_status(state, inputs.settings, inputs.games, inputs.promotions),
        model_distribution=cluster_status.champion_install_statuses(state, inputs.nets, inputs.settings),
        sync_strategy=inputs.settings.exchange.strategy,
        daemons={service.name: build_daemon_row(service) for service in inputs.services[: status_records.DAEMONS_MAX]},
        loops=dict(_build_loop_rows(inputs)),
        missing=inputs.missing,
        recent=inputs.recent[-status_records.OUTCOMES_MAX :],
        recent_events=tuple(entry.row for entry in inputs.events[-status_records.EVENTS_MAX :]),
        notes=inputs.notes,
    )


def select_listed_peers(others: tuple[status_records.NodeRow, ...]) -> tuple[status_records.NodeRow, ...]:
    """Select the peers that fit into a status: the unhealthy ones first, then those that joined first."""
    unhealthy_first = sorted(others, key=lambda peer: peer.alive and not peer.unfit)[: status_records.PEERS_MAX]
    names = {peer.node_id for peer in unhealthy_first}
    return tuple(peer for peer in others if peer.node_id in names)


class _GameStatusBuilder:
    """Builds the records of the configurations in a status."""

    def __init__(self, inputs: StatusInputs) -> None:
        self._inputs = inputs
        self._signals = UnifiedSignalComputer(inputs.settings)
        self._scheduler = SelfplayScheduler(inputs.settings)
        self._progress = {name: activity.job_progress.progress for name, activity in inputs.work.items()}
        self._shares = self._scheduler.target_shares(inputs.state, inputs.now)
        self._eta = build_eta_estimator(inputs.state, inputs.settings, inputs.now, inputs.work)

    def build_job_status(self, job: Job) -> status_records.JobStatusRow:
        return build_job_row(job, self._inputs.work.get(job.id), self._eta)

    def build_game_status(self, game: str) -> status_records.GameStatus:
        inputs = self._inputs
        state = inputs.state
        learner = state.learner(game)
        selfplay_metrics = list(map(self._eta.job_progress_metrics, state.jobs.active_for_game(game, "selfplay")))
        signals = self._signals.compute_signals(state, game, inputs.now)
        data_totals = learner.total_data_without_nodes(inputs.withdrawn)
        unsaved_games = self._uncounted_games(game, data_totals.games, selfplay_metrics)
        rate = self._selfplay_rate(game, selfplay_metrics)

        # Unsaved games bring the next run closer, but it cannot start before they are counted.
        missing_games = signals.games_wanted - signals.new_games
        missing_games = max(1, missing_games - unsaved_games) if missing_games > 0 else missing_games

        is_trained = game in inputs.settings.active_games
        is_paused = game in inputs.settings.paused_games
        milestones: tuple[status_records.PredictedMilestone, ...] = ()
        if inputs.running and not is_paused:
            milestones = predict_milestones(self._eta, game, missing_games, rate, held=not signals.should_train)
        step = candidate_stage(self._eta, game, signals.new_games + unsaved_games, signals.games_wanted, self._progress)
        return status_records.GameStatus(
            game=game,
            phase="learning" if learner.has_learning_started else "bootstrap",
            champion=_build_champion_status(state, learner),
            current=learner.current,
            size=learner.nets[learner.current].arch if learner.current in learner.nets else None,
            selfplay_with=self._selfplay_player(game),
            candidates=_recent_candidates(learner),
            nets=len(learner.nets),
            champions=count_promotions(learner),
            games=data_totals.games,
            rows=data_totals.rows,
            evaluations=data_totals.evaluations,
            new_games=signals.new_games,
            unsaved_games=unsaved_games,
            games_wanted=signals.games_wanted,
            games_per_h=rate.per_h,
            freshness_h=signals.freshness_h,
            rows_per_new_row=signals.rows_per_new_row,
            elo_per_h=signals.elo_per_h,
            urgency=signals.urgency.value,
            stuck=signals.stuck,
            regression=signals.regression,
            losses=_latest_training_losses(state, game),
            training=signals.reason,
            selfplay_share=0.0 if is_paused else self._shares.get(game),
            share_parts=dict(self._scheduler.score_components(inputs.state, game, inputs.now)) if is_trained else {},
            pace=describe_learning_settings(inputs.state, inputs.settings, game) if is_trained else "",
            plan=describe_plan(count_samples(state, game), inputs.settings) if is_trained else (),
            held=learner.held,
            blocked=len(learner.blocked),
            milestones=milestones,
            paused=is_paused,
            bundled_elo=EXPERT_ELOS.get(game) if learner.elo_scale == "ladder" else None,
            opponent_elos=list_known_opponents(game) if learner.elo_scale == "ladder" else {},
            resumed_at=inputs.resumed_at.get(game),
            step=None if is_paused else step,
            tally=dict(learner.tally),
            untested_since=find_untested_time(learner) or None,
        )

    def _selfplay_player(self, game: str) -> str:
        state = self._inputs.state
        if bundled_net_wait(state, game, self._inputs.settings) is not None:
            return EXPERT
        return self._scheduler.choose_model(state, game)

    def _selfplay_rate(self, game: str, selfplay_metrics: list[ProgressMetrics]) -> SelfplayRate:
        """Return the rate at which games are counted or, until that is reliable, the one that the jobs report."""
        inputs = self._inputs
        per_h = inputs.games_per_h.get(game)
        # Until learning has started, the counted rate is too low: it includes the time spent compiling kernels.
        if not (per_h and inputs.state.learner(game).has_learning_started):
            per_h = _reported_games_per_h(selfplay_metrics) or per_h
        return SelfplayRate(per_h, inputs.games_spread.get(game))

    def _uncounted_games(self, game: str, counted: int, playing: list[ProgressMetrics]) -> int:
        """Count the games that running jobs have finished and the state has not counted.

        A shard is counted some seconds after it was saved. Meanwhile the result is raised, so that the total on display
        does not drop.
        """
        unsaved_games = sum(metrics.unsaved_games for metrics in playing)
        previous = next((row for row in self._inputs.before if row.game == game), None)
        is_handing_over = any(member.draining for member in self._inputs.state.members.values())
        if previous is None or not (playing or is_handing_over) or previous.games > counted:
            return unsaved_games
        previous_total = previous.games + previous.unsaved_games
        return max(unsaved_games, previous_total - counted)


def _reported_games_per_h(playing: list[ProgressMetrics]) -> float | None:
    """Sum the rates that selfplay jobs report, which are known long before their first shards are counted."""
    return 3600 * sum(metrics.per_s or 0.0 for metrics in playing) or None


def _build_champion_status(state: ClusterState, learner: Learner) -> status_records.ChampionStatus | None:
    reign = learner.current_reign
    if reign is None:
        return None
    rating = learner.rating(reign.sha256)
    net = learner.nets.get(reign.sha256)
    gauntlet = _find_champion_gauntlet(state, learner.game, reign)
    ladder_rating = learner.ladder_ratings.get(reign.sha256)
    old_elo_at_start = reign.elo if learner.is_elo_comparable(reign.search) else None
    improved_at = max((gain.at for gain in find_gains(learner, state.rental_began_at)), default=None)
    return status_records.ChampionStatus(
        sha256=reign.sha256,
        version=0 if net is None else net.version,
        name="" if net is None else net.name,
        kind=reign.kind,
        since=reign.at,
        reason=reign.reason,
        elo=elo_at_promotion(learner, reign.sha256) if rating is None else rating.elo,
        elo_margin=None if rating is None else rating.margin,
        elo_at_start=old_elo_at_start if ladder_rating is None else ladder_rating.elo,
        win_rates=() if gauntlet is None else opponent_results(gauntlet),
        ablations=() if gauntlet is None else gauntlet.ablations,
        previous=learner.rollback_target,
        vs_bundled=None if ladder_rating is None else ladder_rating.vs_bundled,
        rated_at=None if ladder_rating is None else ladder_rating.at,
        elo_scale=learner.elo_scale,
        elo_bound=None if rating is None else rating.bound,
        old_scale_elo=superseded_elo(learner, reign.sha256),
        fails_no_net_baseline=ladder_rating is not None and ladder_rating.fails_no_net_baseline,
        verdict=judge_champion(learner),
        improved_at=improved_at,
        plateau_since=improved_at or list_reigns_since_adoption(learner)[0].at,
    )


def _find_champion_gauntlet(state: ClusterState, game: str, reign: Reign) -> tasks.GauntletOutcome | None:
    """Find the results of the gauntlet that promoted the champion, if the state still has that job."""
    for job in state.jobs.finished_for_game(game, "gauntlet"):
        outcome = job.outcome
        if isinstance(outcome, tasks.GauntletOutcome) and outcome.result == reign.evidence:
            return outcome
    return None


def _latest_training_losses(state: ClusterState, game: str) -> dict[str, float]:
    for job in state.jobs.finished_for_game(game, "training"):
        if isinstance(job.outcome, tasks.TrainingOutcome):
            return {name: value for name, value in job.outcome.losses.items() if math.isfinite(value)}
    return {}


def _recent_candidates(learner: Learner) -> tuple[status_records.CandidateStatus, ...]:
    latest = list(islice(reversed(learner.nets.values()), status_records.CANDIDATES_MAX))
    ratings = [learner.rating(net.sha256) for net in latest]
    return tuple(
        status_records.CandidateStatus(
            sha256=net.sha256,
            version=net.version,
            status=net.status.value,
            at=net.at,
            elo=None if rating is None else rating.elo,
            reason=net_status_reason(net),
        )
        for net, rating in zip(latest, ratings, strict=True)
    )


def sort_active_jobs(state: ClusterState) -> list[Job]:
    """Sort the active jobs for a list that may be truncated: running before waiting, and selfplay after other kinds."""
    jobs = state.jobs.active.values()
    return sorted(jobs, key=lambda job: (job.started_at is None, job.kind == "selfplay", job.queued_at))


def build_job_row(job: Job, work: JobActivity | None, eta: EtaEstimator) -> status_records.JobStatusRow:
    """Build the row of a job for a list."""
    usage = None if work is None else work.usage
    metrics = eta.job_progress_metrics(job)
    time_left = eta.time_left(job) if job.status is JobStatus.RUNNING else UNKNOWN
    return status_records.JobStatusRow(
        id=job.id,
        kind=job.kind,
        game=job.game,
        status=job.status.value,
        node=job.node,
        queued_at=job.queued_at,
        started_at=job.started_at,
        attempts=job.attempts,
        progress="" if work is None else work.job_progress.progress,
        reason=describe_job_end_reason(job),
        cpu_s=None if usage is None else usage.cpu_s,
        rss_bytes=None if usage is None else usage.rss_bytes,
        silent_s=None if work is None else work.job_progress.silent_s,
        gpu=next(iter(work.gpus), None) if work is not None else None,
        device="" if work is None else work.device,
        ended_at=job.ended_at,
        net=job_net_digest(job),
        share=metrics.share,
        left_s=time_left.likely_s,
        left_s_low=time_left.low_s,
        left_s_high=time_left.high_s,
        per_s=metrics.per_s,
        loss=metrics.loss,
        heuristic_share=metrics.heuristic_share,
    )


def job_net_digest(job: Job) -> str | None:
    """Return the digest of the net that a job has trained, tests, or began to play with."""
    match job.task:
        case (
            tasks.GauntletTask(candidate=net)
            | tasks.GauntletPartTask(of=tasks.GauntletTask(candidate=net))
            | tasks.CanaryTask(model=net)
            | RatingTask(model=net)
        ):
            return net
        case tasks.SelfplayTask(model=net):
            return None if net in tasks.NET_FREE_EVALUATORS else net
        case _:
            return job.outcome.candidate if isinstance(job.outcome, tasks.TrainingOutcome) else None


def build_daemon_row(service: ServiceStatus) -> status_records.DaemonRow:
    """Build the row of a service for `daemons`."""
    return status_records.DaemonRow(
        state=service.state.value,
        critical=service.critical,
        stalled=service.stalled,
        restarts=service.restarts,
        last_error=service.last_error or "",
    )


def _find_leader_id(inputs: StatusInputs, leader: RoleLease | None) -> str | None:
    """Return the state's leader, unless it is out of contact together with too many voters to have a majority."""
    if leader is None or not inputs.running:
        return None
    absent = {*inputs.missing_voters, *inputs.silent} & {*inputs.voters}
    is_lost = leader.node in absent and 2 * len(absent) >= len(inputs.voters)
    return None if is_lost else leader.node


def _consensus_role(inputs: StatusInputs, leader: RoleLease | None) -> str:
    if not inputs.running or leader is None:
        return "none"
    is_self = (leader.node, leader.session) == (inputs.settings.node.node_id, inputs.session)
    return "leader" if is_self else "follower"


def _summarize_work_queue(state: ClusterState) -> status_records.WorkQueueCounts:
    jobs = state.jobs.active.values()
    counts = Counter(job.status for job in jobs)
    return status_records.WorkQueueCounts(
        queued=counts[JobStatus.QUEUED],
        assigned=counts[JobStatus.LEASED],
        running=counts[JobStatus.RUNNING],
        by_kind=dict(Counter(job.kind for job in jobs)),
    )


def _build_loop_rows(inputs: StatusInputs) -> Iterator[tuple[str, status_records.PeriodicLoopRow]]:
    """Yield the name and row of each documented loop whose service runs on this node."""
    services = {service.name: service for service in inputs.services}
    for name, daemon in LOOPS.items():
        if (service := services.get(daemon)) is not None:
            age_s = service.progress_age_s
            state = service.state.value
            last_run_at = None if age_s is None else inputs.now - age_s
            interval_s = inputs.settings.rental.check_seconds if daemon == "AUTO_SCALING" else PASS_S
            row = status_records.PeriodicLoopRow(
                daemon=daemon, interval_s=interval_s, last_run_at=last_run_at, state=state
            )
            yield name, row


def _build_self_status(inputs: StatusInputs) -> status_records.OwnMachineStatus:
    member = inputs.state.members.get(inputs.settings.node.node_id)
    resources = inputs.resources
    cores = 0 if member is None else member.cores
    if resources is None:
        return status_records.OwnMachineStatus(cores=cores, addresses=inputs.addresses)
    pressure = resources.pressure
    return status_records.OwnMachineStatus(
        cores=cores,
        addresses=inputs.addresses,
        disk_free_bytes=resources.disk_free_bytes,
        disk_bytes=resources.disk_bytes,
        memory_free_bytes=resources.memory_free_bytes,
        memory_bytes=resources.memory_bytes,
        cpu_percent=resources.cpu_percent if math.isfinite(resources.cpu_percent) else 0.0,
        unfit="" if pressure is None else pressure.summary,
        unfit_reason="" if pressure is None else pressure.reason,
        gpus=build_gpu_reports(resources, {name: activity.gpus for name, activity in inputs.work.items()}),
        gpus_total=len(resources.gpus.devices),
        gpu_trouble=resources.gpus.trouble,
    )
