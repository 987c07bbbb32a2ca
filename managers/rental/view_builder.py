"""Builds the ClusterView from the replicated state and the renting node's own observations. Pure."""

import re
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import takewhile

from managers.audit.valid_ratings import with_valid_ratings
from managers.cluster.backlogs import FIRST_GAME_S
from managers.cluster.heartbeat_table import NodeReport
from managers.cluster.usage_records import GpuEfficiency
from managers.deciders.decision import failure_streak
from managers.deciders.learning.measured_gains import find_gains, find_stall_time
from managers.deciders.scheduling.job_resources import MATCH_KINDS, uses_gpu
from managers.rental.cluster_view import ClusterView, GameProgress, RentedNodeActivity
from managers.rental.traffic_costs import TrafficReading
from managers.rental.useful_machines import count_node_games, find_demand_limit, game_counting_delay_s
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.learners import Learner, NetStatus
from managers.state.records.members import Member
from ringrift_core.config.schema import Settings
from ringrift_core.players.ladder import EXPERT_ELOS

# The frames of a traceback would fill a one-line message.
TRACEBACK_FRAMES = re.compile(r"Traceback \(most recent call last\):.*\s(?=[\w.]+(?:Error|Exception): )", re.DOTALL)


@dataclass(frozen=True, slots=True)
class RenterObservations:
    """What the renting node knows besides the state, by node; only the leader has `reports` and `efficiency`."""

    silent: Container[str] = ()
    withdrawn: Container[str] = ()  # guests whose games failed verification
    reports: Mapping[str, NodeReport] = field(default_factory=dict)
    traffic: Mapping[str, TrafficReading] = field(default_factory=dict)
    efficiency: GpuEfficiency | None = None


def build_cluster_view(
    state: ClusterState, settings: Settings, observed: RenterObservations, join_problem: str = ""
) -> ClusterView:
    """Build the view in time linear in members and jobs. `join_problem` says why no new machine could join."""
    state = with_valid_ratings(state)
    jobs = state.jobs.assigned_by_node()
    limit = find_demand_limit(state, settings, observed.efficiency)
    progress = None
    if settings.rental.follow_gains:
        progress = {game: measure_progress(state, settings, game) for game in settings.active_games}
    nodes = {
        node: RentedNodeActivity(
            is_heard=node not in observed.silent,
            is_busy=any(job.kind != "selfplay" for job in jobs.get(node, ())),
            is_testing=any(job.kind in {"gauntlet", "rating"} for job in jobs.get(node, ())),
            games=count_node_games(state, node),
            is_withdrawn=node in observed.withdrawn,
            gpu_computes=_is_gpu_active(member, jobs.get(node, ()), observed.reports.get(node)),
            traffic=observed.traffic.get(node),
            evaluations=_count_evaluations(state, node),
            only_plays_with_nets=_are_all_net_selfplay(jobs.get(node, ())),
        )
        for node, member in state.members.items()
        if member.is_guest
    }
    return ClusterView(
        nodes=nodes,
        work="selfplay" if limit is None or limit.machines else "",
        join_problem=join_problem,
        net_sizes=_list_net_sizes(state),
        useful_machines=None if limit is None else limit.machines,
        limit_reason="" if limit is None else limit.reason,
        count_delay_s=game_counting_delay_s(state),
        progress=progress,
        settings_revision=0 if state.settings is None else state.settings.revision,
        paused_games=state.rental_paused_games,
        rental_ends_at=state.rental_ends_at,
        final_tests_at=state.final_tests_at,
        trained_elo=sum(map(_measure_trained_elo, state.learners.values())),
    )


def _count_evaluations(state: ClusterState, node: str) -> dict[str, int]:
    return {game: learner.data[node].evaluations for game, learner in state.learners.items() if node in learner.data}


def _are_all_net_selfplay(jobs: Sequence[Job]) -> bool:
    """Whether a node's GPUs only play selfplay. Matches do not count, because they run on cores."""
    jobs = [job for job in jobs if job.kind not in MATCH_KINDS]
    return bool(jobs) and all(job.kind == "selfplay" and uses_gpu(job.task) for job in jobs)


def _list_net_sizes(state: ClusterState) -> dict[str, str]:
    learners = state.learners.items()
    return {game: learner.nets[learner.current].arch for game, learner in learners if learner.current is not None}


def measure_progress(state: ClusterState, settings: Settings, game: str) -> GameProgress:
    """Find out whether a game is gaining, has stalled, or has jobs that keep failing."""
    learner = state.learner(game)
    gains = find_gains(learner, state.rental_began_at)
    progress = GameProgress(
        gain_times=tuple(gain.at for gain in gains if learner.nets[gain.sha256].job is not None),
        is_champion_unrated=learner.champion is not None and learner.champion not in learner.ladder_ratings,
        untested_since=find_untested_time(learner),
        stalled_since=find_stall_time(learner, can_grow=settings.training.size == "auto") or 0.0,
    )

    for kind in ("training", "gauntlet", "selfplay"):
        streak = failure_streak(state, game, kind)
        if streak.count < settings.safety.max_consecutive_failures:
            continue
        is_played_elsewhere = kind == "selfplay" and state.now - learner.total_data.newest_at < FIRST_GAME_S
        if not is_played_elsewhere:
            failure = f"{game} {kind} jobs are failing: {TRACEBACK_FRAMES.sub('', streak.reason)}"
            return replace(progress, failed_at=streak.ended_at, failure=failure)
    return progress


def find_untested_time(learner: Learner) -> float:
    """Return since when nets have waited for a gauntlet, or 0 if none does."""
    trained_nets = (net for net in reversed(learner.nets.values()) if net.job is not None)
    waiting_nets = takewhile(lambda net: net.gauntlet is None or net.status is NetStatus.PASSED, trained_nets)
    return min((net.at for net in waiting_nets), default=0.0)


def _measure_trained_elo(learner: Learner) -> float:
    """Return how far the latest rated champion is above the best net that the owner had without training."""
    free_elo: float = EXPERT_ELOS[learner.game]
    latest_elo = free_elo
    for reign in learner.reigns:
        if (rating := learner.ladder_ratings.get(reign.sha256)) is not None:
            latest_elo = rating.elo
            if learner.nets[reign.sha256].job is None:
                free_elo = max(free_elo, rating.elo)
    return max(0.0, latest_elo - free_elo)


def _is_gpu_active(member: Member, jobs: Sequence[Job], report: NodeReport | None) -> bool | None:
    """Whether any GPU of a node is computing; None if that is unknown, or no job needs one."""
    if report is None or report.session != member.session or report.gpus is None:
        return None if member.gpus else False
    usable = [device for device in report.gpus.devices if not device.trouble]
    if usable and not any(job.status is JobStatus.RUNNING and uses_gpu(job.task) for job in jobs):
        return None
    loads = [device.busy_percent for device in usable if device.jobs]
    return any(not report.gpus.astray if load is None else load > 0 for load in loads)
