"""`apply(state, command)`: the only function that changes the replicated state. Pure and total.

A command that the state does not allow is refused with a reason and changes nothing but its client's last result.
This file holds the effects that cross subjects: a completed training adds a candidate and queues its gauntlet, a
completed gauntlet makes a promotion possible.
"""

import hashlib
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from managers.state import commands
from managers.state.cluster_state import (
    ClientLastResult,
    ClusterState,
    CommandResult,
    StateTransition,
    TransitionKind,
)
from managers.state.records import jobs as queue
from managers.state.records import learners, members, tasks
from managers.state.records.adopted_nets import adopt_champion
from managers.state.records.base import append_bounded
from managers.state.records.experiments import require_unfinished_trial
from managers.state.records.game_spans import add_games
from managers.state.records.jobs import Job, JobEndCause, JobStatus, find_orphaned_child_jobs, require_parent_run
from managers.state.records.ladder_ratings import RatingOutcome, RatingTask
from managers.state.records.learners import Learner
from managers.state.records.net_labels import label_net
from managers.state.records.run_history import append_run
from managers.state.records.settings import ClusterSettings, RevisionProvenance, add_revision
from managers.state.reducers import experiment_commands, membership
from managers.state.reducers.compute_time import add_compute_time
from managers.state.reducers.counters import increment_lifetime_counts
from managers.state.refusals import CommandRefusal, CommandRefused, RefusalCode
from ringrift_core.game.config_key import ConfigKey

CLIENTS_MAX = 4096  # the latest result is remembered for this many clients
SEED_BITS = 62

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class WorkingState:
    """The working copy of the state while one command is applied, and the transitions so far."""

    state: ClusterState
    seq: int
    now: float
    job: str | None = None
    transitions: list[StateTransition] = field(default_factory=list)

    def update(self, **changes: object) -> None:
        """Put new parts into the state."""
        self.state = self.state.model_copy(update=changes)

    def set_learner(self, learner: Learner) -> None:
        """Put a learner into the state; adds a transition when its current net has changed."""
        before = self.state.learner(learner.game)
        self.update(learners={**self.state.learners, learner.game: learner})
        if learner.current != before.current:
            self.add_transition(TransitionKind.CURRENT_CHANGED, game=learner.game)

    def add_transition(self, what: TransitionKind, **subjects: str | None) -> None:
        """Add a transition."""
        self.transitions.append(StateTransition(what=what, **subjects))

    def queue_job(
        self,
        task: tasks.Task,
        priority: int,
        cores: int,
        attempts_max: int,
        pinned_node: str | None = None,
        gpus: int = 0,
    ) -> None:
        """Queue a new job, named after its kind, its configuration and the seq."""
        name = f"{task.kind}-{task.game}-{self.seq}"
        job = Job(
            id=name,
            task=task,
            priority=priority,
            cores=cores,
            attempts_max=attempts_max,
            queued_at=self.now,
            pinned_node=pinned_node,
            gpus=gpus,
        )
        self.update(jobs=queue.enqueue(self.state.jobs, job))
        self.job = name
        self.add_transition(TransitionKind.JOB_QUEUED, job=name, game=task.game)


type Reducer = Callable[[WorkingState, Any], None]


def apply(
    state: ClusterState, command: commands.CommandEnvelope, reducer: Reducer | None = None
) -> tuple[ClusterState, CommandResult]:
    """Apply a command; return the new state and the result. A migration may pass a `reducer` of its own."""
    # A retried command gets its earlier result, and is not applied again.
    previous = state.answered.get(command.client)
    if previous is not None and command.sequence <= previous.sequence:
        if command.sequence == previous.sequence:
            return state, previous.result
        return state, refusal_result(state, RefusalCode.SUPERSEDED, client=command.client, sequence=previous.sequence)

    change = WorkingState(state, seq=state.seq + 1, now=max(state.now, command.at))
    try:
        _check_epoch(state, command.epoch)
        (reducer or REDUCERS[type(command.body)])(change, command.body)
        if _touches_training_job(change):
            _cancel_orphaned_child_jobs(change)
        change.state = increment_lifetime_counts(change.state, tuple(change.transitions))
        if reducer is None:  # a migration replays commands as their release did, which counted no compute time
            change.state = add_compute_time(state, change.state, change.transitions, change.now)
        change.update(seq=change.seq, now=change.now)
        result = CommandResult(accepted=True, seq=change.seq, job=change.job, transitions=tuple(change.transitions))
    except CommandRefused as error:
        change.state = state
        result = CommandResult(accepted=False, seq=state.seq, refusal=error.refusal)
    except Exception:  # noqa: BLE001 - apply is total (docs/design/state.md)
        # every replica fails on the same command, so an exception that escaped would stop all of them
        _log.exception("command %s of %s broke the reducer; it changes nothing", command.body.kind, command.client)
        change.state = state
        result = refusal_result(state, RefusalCode.INTERNAL_ERROR)

    # Remember the result for retries, even if it is a refusal.
    last_result = ClientLastResult(sequence=command.sequence, result=result.model_copy(update={"transitions": ()}))
    answered = append_bounded(state.answered, command.client, last_result, CLIENTS_MAX)
    return change.state.model_copy(update={"answered": answered}), result


def _check_epoch(state: ClusterState, epoch: int | None) -> None:
    if epoch is not None and epoch != state.epoch:
        raise CommandRefused(RefusalCode.STALE_EPOCH, given=epoch, current=state.epoch)


def refusal_result(state: ClusterState, code: RefusalCode, **params: str | int) -> CommandResult:
    """The result of a command that is refused in a state."""
    return CommandResult(accepted=False, seq=state.seq, refusal=CommandRefusal.from_code(code, **params))


# ---- jobs ----


def _enqueue_job(change: WorkingState, payload: commands.Enqueue) -> None:
    learner = change.state.learner(payload.task.game)
    if isinstance(payload.task, tasks.GauntletTask):
        raise CommandRefused(RefusalCode.GAUNTLET_NEEDS_JUDGE)
    if isinstance(payload.task, tasks.GauntletPartTask):
        queue.validate_gauntlet_part(change.state.jobs, payload.task)
    if isinstance(payload.task, tasks.TrainingChildTask):
        require_parent_run(change.state.jobs, payload.task)
    if isinstance(payload.task, tasks.TrialTask):
        require_unfinished_trial(change.state.experiments, payload.task)
    if isinstance(payload.task, tasks.CanaryTask):
        if payload.task.model != learner.champion:
            raise CommandRefused(RefusalCode.CANARY_NEEDS_CHAMPION)
        change.set_learner(learner.model_copy(update={"canaries": learner.canaries + 1, "canary_at": change.now}))
    change.queue_job(
        payload.task, payload.priority, payload.cores, payload.attempts_max, payload.pinned_node, payload.gpus
    )


def _assign_job(change: WorkingState, payload: commands.Assign) -> None:
    state = change.state
    if state.halt is not None:
        raise CommandRefused(RefusalCode.HALTED, by=state.halt.by)
    member = members.require_member(state.members, payload.node, payload.session)
    if member.draining:
        raise CommandRefused(RefusalCode.NODE_DRAINING, node=payload.node)

    jobs = queue.assign(
        state.jobs,
        payload.job,
        node=payload.node,
        session=payload.session,
        fence=change.seq,
        now=change.now,
        gpus=payload.gpus,
    )
    change.update(jobs=jobs)
    _add_job_transition(change, TransitionKind.JOB_LEASED, payload.job)


def _start_job(change: WorkingState, payload: commands.MarkJobStarted) -> None:
    state = change.state
    change.update(jobs=queue.start(state.jobs, payload.job, payload.fence, change.now))
    _add_job_transition(change, TransitionKind.JOB_STARTED, payload.job)


def _record_solo_training_time(change: WorkingState, payload: commands.ReportSoloTrainingTime) -> None:
    change.update(jobs=queue.record_solo_time(change.state.jobs, payload.job, payload.fence, payload.pace))
    _add_job_transition(change, TransitionKind.JOB_MEASURED, payload.job)


def _touches_training_job(change: WorkingState) -> bool:
    jobs = (change.state.jobs.get(transition.job or "") for transition in change.transitions)
    return any(job is not None and job.process_kind == "training" for job in jobs)


def _cancel_orphaned_child_jobs(change: WorkingState) -> None:
    for job, reason in find_orphaned_child_jobs(change.state.jobs):
        _cancel_job(change, commands.Cancel(job=job.id, reason=reason))


def _complete_job(change: WorkingState, payload: commands.Complete) -> None:
    change.update(jobs=queue.complete(change.state.jobs, payload.job, payload.fence, payload.outcome, change.now))
    _add_job_transition(change, TransitionKind.JOB_SUCCEEDED, payload.job)
    job = change.state.jobs.finished[payload.job]
    learner = change.state.learner(job.game)
    match job.task, payload.outcome:
        case tasks.TrainingTask() as task, tasks.TrainingOutcome() as outcome:
            history = append_run(learner.history, job, payload.curve, learner.ladder_ratings)
            learner = learner.model_copy(update={"history": history})
            _add_candidate_and_gauntlet(change, learner, job, task, outcome)
        case tasks.GauntletTask() as task, tasks.GauntletOutcome() as outcome:
            change.set_learner(learners.record_gauntlet_verdict(learner, task, outcome))
        case tasks.CanaryTask() as task, tasks.CanaryOutcome() as outcome:
            learner = learners.add_canary_results(learner, task, outcome, job.node, change.now)
            change.set_learner(learners.count_canary_job_games(learner, task, job.node, failed=False, at=change.now))
        case RatingTask() as task, RatingOutcome() as outcome:
            change.set_learner(learners.add_ladder_rating(learner, task.model, outcome, job.node, change.now))
        case tasks.TrialTask() as task, tasks.TrialOutcome() as outcome:
            change.state = experiment_commands.complete_trial(change.state, job, task, outcome, change.now)
        case _:
            pass  # selfplay games are counted by ReportSelfplayCount, and those of a part by its gauntlet


def _add_candidate_and_gauntlet(
    change: WorkingState, learner: Learner, job: Job, task: tasks.TrainingTask, outcome: tasks.TrainingOutcome
) -> None:
    if outcome.candidate in learner.nets:
        raise CommandRefused(RefusalCode.DUPLICATE_NET, net=outcome.candidate[:16])
    learner = learners.add_candidate(learner, outcome, parent=task.parent, job=job.id, at=change.now)
    # Games that have arrived since this run was queued count as new for the next one.
    watermarks = {"trained_rows": task.rows_made, "trained_games": task.games_made, "trained_at": change.now}
    learner = learner.model_copy(update={**watermarks, "lost_rows": 0, "lost_games": 0})
    if task.gate is None:  # no gauntlet will make it the current net, from which the next training starts
        learner = learner.model_copy(update={"current": outcome.candidate})
    change.set_learner(learner)
    change.add_transition(TransitionKind.CANDIDATE_ADDED, game=job.game, job=job.id)

    if task.gate is not None:
        _queue_next_gauntlet(change, job.game, outcome.candidate, task.gate, derive_seed(job.id, change.seq))


def _queue_next_gauntlet(
    change: WorkingState, game: str, candidate: str, gate: tasks.GauntletOptions, seed: int
) -> None:
    state = change.state
    learner, task = learners.build_gauntlet_task(state.learner(game), candidate, gate, seed, state.search_version)
    change.set_learner(learner)
    change.queue_job(task, gate.priority, cores=1, attempts_max=gate.attempts_max)


def _fail_job(change: WorkingState, payload: commands.Fail) -> None:
    retry_at = None if payload.retry_after_s is None else change.now + payload.retry_after_s
    job = queue.require_assigned(change.state.jobs, payload.job, payload.fence)
    if isinstance(job.task, tasks.CanaryTask):
        learner = change.state.learner(job.game)
        change.set_learner(learners.count_canary_job_games(learner, job.task, job.node, failed=True, at=change.now))

    cause = JobEndCause.GAMES_LOST if payload.available is not None and job.kind == "training" else payload.cause
    jobs = queue.fail(change.state.jobs, job.id, job.fence, payload.reason, change.now, cause=cause, retry_at=retry_at)
    # Write games off only after the last attempt, because the nodes that hold them may just be restarting.
    if payload.available is not None and isinstance(job.task, tasks.TrainingTask) and job.id not in jobs.active:
        change.set_learner(learners.write_off_lost_games(change.state.learner(job.game), job.task, payload.available))
    change.update(jobs=jobs)
    _add_job_end_transition(change, payload.job, TransitionKind.JOB_RETRIED, job.node)


def _release_job(change: WorkingState, payload: commands.RequeueJob) -> None:
    node = queue.require_assigned(change.state.jobs, payload.job, payload.fence).node
    change.update(jobs=queue.release(change.state.jobs, payload.job, payload.fence, payload.reason, payload.cause))
    _add_job_transition(change, TransitionKind.JOB_RELEASED, payload.job, node)


def _cancel_job(change: WorkingState, payload: commands.Cancel) -> None:
    change.update(jobs=queue.cancel(change.state.jobs, payload.job, payload.reason, change.now))
    _add_job_end_transition(change, payload.job, TransitionKind.JOB_CANCELLED)


def _expire_leases(change: WorkingState, payload: commands.ExpireLeases) -> None:
    members.require_member(change.state.members, payload.node, payload.session)
    _revoke_leases(change, payload.node, payload.session + 1, JobEndCause.LEASE_EXPIRED)


def _revoke_leases(change: WorkingState, node: str, session: int, cause: JobEndCause) -> None:
    jobs, lost_jobs = queue.revoke_node_leases(change.state.jobs, node, session, cause, change.now)
    change.update(jobs=jobs)
    for job in lost_jobs:
        _add_job_end_transition(change, job, TransitionKind.JOB_LOST, node)


def _add_job_end_transition(change: WorkingState, name: str, what: TransitionKind, node: str | None = None) -> None:
    """Record that an attempt on `node` ended without success.

    The transition is `what`, or JOB_FAILED if the job has failed for good. A gauntlet that will not be retried leaves
    its candidate unjudged.
    """
    job = change.state.jobs.get(name)
    assert job is not None, "it was there a moment ago"
    _add_job_transition(change, TransitionKind.JOB_FAILED if job.status is JobStatus.FAILED else what, name, node)
    if job.status is not JobStatus.QUEUED and isinstance(job.task, tasks.GauntletTask):
        learner = change.state.learner(job.game)
        change.set_learner(learners.record_aborted_gauntlet(learner, job.task.candidate, job))


def _add_job_transition(change: WorkingState, what: TransitionKind, name: str, node: str | None = None) -> None:
    """Add a transition of a job; `node` is the one that it was taken from, if any."""
    job = change.state.jobs.get(name)
    assert job is not None, "it was there a moment ago"
    change.add_transition(what, job=name, game=job.game, node=node or job.node)


# ---- learners ----


def _update_selfplay_count(change: WorkingState, payload: commands.ReportSelfplayCount) -> None:
    members.require_member(change.state.members, payload.node)
    before = change.state.learner(payload.game)
    learner = learners.update_data_count(before, payload.node, payload.count)
    spans = add_games(learner.game_spans, learner.total_data.games - before.total_data.games, change.now)
    change.set_learner(learner.model_copy(update={"game_spans": spans}))
    change.add_transition(TransitionKind.DATA_COUNTED, game=payload.game, node=payload.node)


def _qualify_candidate(change: WorkingState, payload: commands.QualifyCandidate) -> None:
    job = queue.require_assigned(change.state.jobs, payload.job, payload.fence)
    if not isinstance(job.task, tasks.GauntletTask) or job.task.champion is None:
        raise CommandRefused(RefusalCode.NO_CHAMPION_TO_PLAY, job=payload.job)
    learner = change.state.learner(job.game)
    change.set_learner(learners.make_candidate_current(learner, job.task, games=payload.games, wins=payload.wins))


def _queue_gauntlet(change: WorkingState, payload: commands.QueueGauntlet) -> None:
    _queue_next_gauntlet(change, payload.game, payload.candidate, payload.form, payload.seed)


def _add_net(change: WorkingState, payload: commands.AddNet) -> None:
    learner = change.state.learner(payload.game)
    if payload.sha256 in learner.nets:
        raise CommandRefused(RefusalCode.DUPLICATE_NET, net=payload.sha256[:16])
    fields = payload.model_dump(exclude={"kind", "game"})
    net = learners.NetRecord(**fields, at=change.now, job=None, status=learners.NetStatus.UNJUDGED)
    change.set_learner(learners.with_net(learner, net))
    change.add_transition(TransitionKind.CANDIDATE_ADDED, game=payload.game)


def _label_net(change: WorkingState, payload: commands.LabelNet) -> None:
    change.set_learner(label_net(change.state.learners, payload.game, payload.sha256, payload.name, payload.note))


def _promote(change: WorkingState, payload: commands.Promote) -> None:
    learner = change.state.learner(payload.game)
    gauntlet = change.state.jobs.find_finished_gauntlet(payload.candidate, payload.evidence)
    task = None if gauntlet is None else gauntlet.task
    reign = learners.Reign(
        sha256=payload.candidate,
        seq=change.seq,
        at=change.now,
        kind=payload.how if payload.bundled is None else "bundled",
        replaced=payload.expected,
        evidence=payload.evidence,
        reason=payload.reason,
        search=task.search if isinstance(task, tasks.GauntletTask) else change.state.search_version,
        is_automatic=payload.is_automatic,
    )
    baselines = find_heuristic_baselines(change.state, payload.game, payload.candidate, payload.evidence)
    learner = learners.promote(learner, reign, expected=payload.expected, baselines=baselines)
    if payload.restarts_training or payload.bundled is not None:
        learner = adopt_champion(learner, payload.bundled)
        for run in change.state.jobs.active_for_game(payload.game, "training"):
            _cancel_job(change, commands.Cancel(job=run.id, reason="training continues from the new champion"))
    change.set_learner(learner)
    change.add_transition(TransitionKind.CHAMPION_PROMOTED, game=payload.game)


def find_heuristic_baselines(
    state: ClusterState, game: str, candidate: str, evidence: str | None
) -> tuple[learners.ChampionGauntletBaseline, ...]:
    """A net's results against the heuristic in the gauntlet that promotes it; canary games are compared with them."""
    job = state.jobs.find_finished_gauntlet(candidate, evidence)
    if job is None or job.game != game or not isinstance(job.outcome, tasks.GauntletOutcome):
        return ()
    players = ConfigKey.parse(game).players
    return tuple(
        learners.ChampionGauntletBaseline(opponent=matchup.sha256, blocks=matchup.blocks)
        for matchup in job.outcome.rows
        if matchup.opponent == "heuristic" and any(matchup.blocks) and len(matchup.blocks) == players + 1
    )


def _roll_back(change: WorkingState, payload: commands.RollBack) -> None:
    rollback = learners.RollbackRecord(
        from_sha256=payload.expected,
        to_sha256=payload.to,
        seq=change.seq,
        at=change.now,
        trigger=payload.trigger,
        reason=payload.reason,
        metrics=payload.metrics,
    )
    learner = change.state.learner(payload.game)
    change.set_learner(learners.roll_back(learner, rollback, change.state.search_version))
    change.add_transition(TransitionKind.CHAMPION_ROLLED_BACK, game=payload.game)


def _set_sync_strategy(change: WorkingState, payload: commands.SetSyncStrategy) -> None:
    override = learners.NetSyncStrategyOverride(sha256=payload.sha256, strategy=payload.strategy)
    change.set_learner(change.state.learner(payload.game).model_copy(update={"sync_override": override}))


def _set_user_baseline(change: WorkingState, payload: commands.SetBaseline) -> None:
    learner = change.state.learner(payload.game)
    net = learners.require_net(learner, payload.sha256).model_copy(update={"user_baseline": payload.baseline})
    change.set_learner(learners.with_net(learner, net))


def _set_rollback_hold(change: WorkingState, payload: commands.SuspendAutoRollbacks) -> None:
    learner = change.state.learner(payload.game)
    if learner.held == payload.reason:
        raise CommandRefused(RefusalCode.NO_CHANGE)
    change.set_learner(learner.model_copy(update={"held": payload.reason}))
    change.add_transition(TransitionKind.ROLLBACKS_HELD, game=payload.game)


# ---- members, roles, halt ----


def _init_cluster_id(change: WorkingState, payload: commands.InitClusterId) -> None:
    if change.state.cluster_id:
        raise CommandRefused(RefusalCode.ALREADY_FOUNDED, cluster_id=change.state.cluster_id)
    change.update(cluster_id=payload.cluster_id)


def _join_member(change: WorkingState, payload: commands.Join) -> None:
    member = members.Member(**payload.model_dump(exclude={"kind"}), joined_at=change.now)
    change.state = membership.join(change.state, member)
    change.add_transition(TransitionKind.MEMBER_JOINED, node=payload.node)
    _revoke_leases(change, payload.node, payload.session, JobEndCause.NODE_RESTARTED)


def _set_trusted_address(change: WorkingState, payload: commands.ReportTrustedAddress) -> None:
    member = members.require_member(change.state.members, payload.node, payload.session)
    member = member.model_copy(update={"trusted_address": payload.address, "gpu_model": payload.gpu_model})
    change.update(members={**change.state.members, payload.node: member})
    change.add_transition(TransitionKind.MEMBER_CHANGED, node=payload.node)


def _drain_node(change: WorkingState, payload: commands.Drain) -> None:
    change.state = membership.drain(change.state, payload.node, draining=payload.draining)
    change.add_transition(TransitionKind.MEMBER_CHANGED, node=payload.node)


def _remove_member(change: WorkingState, payload: commands.RemoveMember) -> None:
    member = change.state.members.get(payload.node)
    change.state = membership.leave(change.state, payload.node)
    if member is None:
        return
    if payload.node in change.state.voters:
        raise CommandRefused(RefusalCode.VOTER_CANNOT_LEAVE, node=payload.node)
    if payload.is_final and not member.is_guest:  # a guest cannot return without a new token anyway
        change.update(removed_nodes=(*change.state.removed_nodes, payload.node))
    change.add_transition(TransitionKind.MEMBER_LEFT, node=payload.node)
    _revoke_leases(change, payload.node, member.session + 1, JobEndCause.NODE_LEFT)


def _wrap_plain_reducer(reducer: Callable[[ClusterState, Any, float], ClusterState]) -> Reducer:
    def reduce(change: WorkingState, payload: commands.CommandPayload) -> None:
        change.state = reducer(change.state, payload, change.now)

    return reduce


def _take_role(change: WorkingState, payload: commands.TakeRole) -> None:
    members.require_member(change.state.members, payload.node, payload.session)
    before = change.state.roles.get(payload.role)
    role = members.RoleLease(
        name=payload.role,
        node=payload.node,
        session=payload.session,
        seq=change.seq,
        until=change.now + payload.lease_s,
        term=payload.term,
    )
    change.update(roles=members.take_role(change.state.roles, role, change.now))
    if before is None or change.state.roles[payload.role].seq != before.seq:
        change.add_transition(TransitionKind.ROLE_CHANGED, node=payload.node)


def _yield_role(change: WorkingState, payload: commands.YieldRole) -> None:
    change.update(roles=members.yield_role(change.state.roles, payload.role, payload.node, payload.session))
    change.add_transition(TransitionKind.ROLE_CHANGED, node=payload.node)


def _set_voters(change: WorkingState, payload: commands.SetVoters) -> None:
    change.update(voters=members.validate_and_sort_voters(change.state.members, change.state.voters, payload.voters))
    change.add_transition(TransitionKind.VOTERS_CHANGED)


def _halt(change: WorkingState, payload: commands.HaltAll) -> None:
    if change.state.halt is not None:
        raise CommandRefused(RefusalCode.ALREADY_HALTED, by=change.state.halt.by)
    change.update(halt=members.Halt(by=payload.by, reason=payload.reason, at=change.now))
    change.add_transition(TransitionKind.HALTED)


def _resume(change: WorkingState, _payload: commands.ResumeAll) -> None:
    if change.state.halt is None:
        raise CommandRefused(RefusalCode.NOT_HALTED)
    change.update(halt=None)
    change.add_transition(TransitionKind.RESUMED)


def _change_settings(change: WorkingState, payload: commands.ChangeSettings) -> None:
    settings = change.state.settings or ClusterSettings()
    origin = RevisionProvenance(revision=payload.expected + 1, by=payload.by, source=payload.source)
    settings = add_revision(settings, origin, payload.values, payload.unset, at=change.now, reason=payload.reason)
    change.update(settings=settings)
    change.add_transition(TransitionKind.SETTINGS_CHANGED)


def _end_experiment(change: WorkingState, payload: commands.EndExperiment) -> None:
    change.state = experiment_commands.end_experiment(change.state, payload, change.now)
    for job in change.state.jobs.active_trials(payload.experiment):
        _cancel_job(change, commands.Cancel(job=job.id, reason=f"experiment {payload.experiment} has ended"))


def _adopt_variant(change: WorkingState, payload: commands.AdoptVariant) -> None:
    change.state = experiment_commands.record_variant_adoption(change.state, payload)
    _change_settings(change, payload.change)


def derive_seed(name: str, seq: int) -> int:
    """Derive a seed from a name and a seq; the same on every node."""
    digest = hashlib.sha256(f"{name}/{seq}".encode()).digest()
    return int.from_bytes(digest[:8], "big") >> (64 - SEED_BITS)


REDUCERS: Mapping[type, Reducer] = {
    commands.Enqueue: _enqueue_job,
    commands.Assign: _assign_job,
    commands.MarkJobStarted: _start_job,
    commands.ReportSoloTrainingTime: _record_solo_training_time,
    commands.Complete: _complete_job,
    commands.Fail: _fail_job,
    commands.RequeueJob: _release_job,
    commands.Cancel: _cancel_job,
    commands.InitClusterId: _init_cluster_id,
    commands.Join: _join_member,
    commands.ReportTrustedAddress: _set_trusted_address,
    commands.Invite: _wrap_plain_reducer(membership.add_invitation),
    commands.SetWithdrawal: _wrap_plain_reducer(membership.set_withdrawal),
    commands.SetRentalPauses: _wrap_plain_reducer(membership.set_rental_pauses),
    commands.SetRentalEnd: _wrap_plain_reducer(membership.set_rental_end),
    commands.RequestFinalTests: _wrap_plain_reducer(membership.request_final_tests),
    commands.AddViewToken: _wrap_plain_reducer(membership.add_view_token),
    commands.SetAdminToken: _wrap_plain_reducer(membership.set_admin_token),
    commands.RevokeAdminToken: _wrap_plain_reducer(membership.revoke_admin_token),
    commands.ExpireLeases: _expire_leases,
    commands.Drain: _drain_node,
    commands.RemoveMember: _remove_member,
    commands.TakeRole: _take_role,
    commands.YieldRole: _yield_role,
    commands.SetVoters: _set_voters,
    commands.ReportSelfplayCount: _update_selfplay_count,
    commands.QualifyCandidate: _qualify_candidate,
    commands.QueueGauntlet: _queue_gauntlet,
    commands.SetSyncStrategy: _set_sync_strategy,
    commands.AddNet: _add_net,
    commands.LabelNet: _label_net,
    commands.Promote: _promote,
    commands.RollBack: _roll_back,
    commands.SetBaseline: _set_user_baseline,
    commands.SuspendAutoRollbacks: _set_rollback_hold,
    commands.HaltAll: _halt,
    commands.ResumeAll: _resume,
    commands.ChangeSettings: _change_settings,
    commands.StartExperiment: _wrap_plain_reducer(experiment_commands.start_experiment),
    commands.ReportExperimentSlots: _wrap_plain_reducer(experiment_commands.record_slot_usage),
    commands.DiscardNodeTrials: _wrap_plain_reducer(experiment_commands.discard_node_trials),
    commands.EndExperiment: _end_experiment,
    commands.AdoptVariant: _adopt_variant,
}
