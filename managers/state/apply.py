"""`apply(state, command)`: the only function that changes the replicated state. Pure and total.

A command that the state does not allow is refused with a reason and changes nothing but its client's last answer; one
of an unknown version changes nothing at all. This file holds the effects that cross subjects: a completed training adds
a candidate and queues its gauntlet, a completed gauntlet makes a promotion possible.
"""

import hashlib
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from managers.state import commands as asked
from managers.state import experiment_commands, identity
from managers.state import jobs as queue
from managers.state import learners as learn
from managers.state import members as people
from managers.state.child_jobs import find_orphans, require_parent
from managers.state.cluster_state import (
    ClusterState,
    LatestResponse,
    Result,
    StateTransition,
    TransitionKind,
    state_format,
)
from managers.state.experiments import require_open_trial
from managers.state.jobs import Job, JobCause, JobStatus
from managers.state.learners import Learner
from managers.state.net_labels import label_net
from managers.state.record import with_newest
from managers.state.refusal import CommandRefusal, CommandRefused, RefusalCode
from managers.state.run_history import LossCurve, RunRecord, append_run, rebuild_history
from managers.state.settings import ClusterSettings, Provenance, add_revision
from managers.state.tally import counted
from managers.state.tasks import (
    CanaryOutcome,
    CanaryTask,
    ChildTask,
    GateOptions,
    GauntletOutcome,
    GauntletTask,
    PartTask,
    Task,
    TrainingOutcome,
    TrainingTask,
    TrialOutcome,
    TrialTask,
)
from ringrift_core.game.config_key import ConfigKey

CLIENTS_MAX = 4096  # whose last answers are remembered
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

    def learner(self, learner: Learner) -> None:
        """Put a learner into the state; adds a transition when its current net has changed."""
        before = self.state.learner(learner.game)
        self.update(learners={**self.state.learners, learner.game: learner})
        if learner.current != before.current:
            self.note(TransitionKind.CURRENT_CHANGED, game=learner.game)

    def note(self, what: TransitionKind, **subjects: str | None) -> None:
        """Add a transition."""
        self.transitions.append(StateTransition(what=what, **subjects))

    def queue(self, task: Task, priority: int, cores: int, attempts_max: int, pinned_node: str | None = None) -> None:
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
        )
        self.update(jobs=queue.enqueue(self.state.jobs, job))
        self.job = name
        self.note(TransitionKind.JOB_QUEUED, job=name, game=task.game)


def apply(state: ClusterState, command: asked.Command) -> tuple[ClusterState, Result]:
    """Apply a command; return the new state and the result."""
    if not 1 <= command.version <= state.schema_version and not _raises_schema(state, command):
        return state, refuse(state, RefusalCode.UNKNOWN_VERSION, version=command.version)
    known = state.answered.get(command.client)
    if known is not None and command.sequence <= known.sequence:
        if command.sequence == known.sequence:
            return state, known.result
        return state, refuse(state, RefusalCode.SUPERSEDED, client=command.client, sequence=known.sequence)
    change = WorkingState(state, seq=state.seq + 1, now=max(state.now, command.at))
    try:
        _check_epoch(state, command.epoch)
        _REDUCERS[type(command.body)](change, command.body)
        if _has_changed_training(change):
            _cancel_orphans(change)
        change.state = counted(change.state, tuple(change.transitions))
        change.update(seq=change.seq, now=change.now)
        result = Result(accepted=True, seq=change.seq, job=change.job, transitions=tuple(change.transitions))
    except CommandRefused as error:
        change.state, result = state, Result(accepted=False, seq=state.seq, refusal=error.refusal)
    except Exception:  # noqa: BLE001 - apply is total (docs/design/state.md)
        # every replica fails on the same command, so an exception that escaped would stop all of them
        _log.exception("command %s of %s broke the reducer; it changes nothing", command.body.kind, command.client)
        change.state, result = state, refuse(state, RefusalCode.INTERNAL_ERROR)
    latest = LatestResponse(sequence=command.sequence, result=result.model_copy(update={"transitions": ()}))
    answered = with_newest(state.answered, command.client, latest, CLIENTS_MAX)
    return change.state.model_copy(update={"answered": answered}), result


def _raises_schema(state: ClusterState, command: asked.Command) -> bool:
    """Whether a command of a newer version finalizes it; a refusal may leave no trace, as on older nodes."""
    return (
        isinstance(command.body, asked.Finalize)
        and command.version == command.body.schema_version
        and command.epoch in {None, state.epoch}
    )


def _check_epoch(state: ClusterState, epoch: int | None) -> None:
    if epoch is not None and epoch != state.epoch:
        raise CommandRefused(RefusalCode.STALE_EPOCH, given=epoch, current=state.epoch)


def refuse(state: ClusterState, code: RefusalCode, **params: str | int) -> Result:
    """The result of a command that is refused in a state."""
    return Result(accepted=False, seq=state.seq, refusal=CommandRefusal.create(code, **params))


# ---- jobs ----


def _enqueue(change: WorkingState, payload: asked.Enqueue) -> None:
    learner = change.state.learner(payload.task.game)
    if isinstance(payload.task, GauntletTask):
        raise CommandRefused(RefusalCode.GAUNTLET_NEEDS_JUDGE)
    if isinstance(payload.task, PartTask):
        queue.refuse_part(change.state.jobs, payload.task)
    if isinstance(payload.task, ChildTask):
        require_parent(change.state.jobs, payload.task)
    if isinstance(payload.task, TrialTask):
        require_open_trial(change.state.experiments, payload.task)
    if isinstance(payload.task, CanaryTask):
        if payload.task.model != learner.champion:
            raise CommandRefused(RefusalCode.CANARY_NEEDS_CHAMPION)
        change.learner(learner.model_copy(update={"canaries": learner.canaries + 1, "canary_at": change.now}))
    change.queue(payload.task, payload.priority, payload.cores, payload.attempts_max, payload.pinned_node)


def _assign(change: WorkingState, payload: asked.Assign) -> None:
    state = change.state
    if state.halt is not None:
        raise CommandRefused(RefusalCode.HALTED, by=state.halt.by)
    member = people.known_member(state.members, payload.node, payload.session)
    if member.draining:
        raise CommandRefused(RefusalCode.NODE_DRAINING, node=payload.node)
    jobs = queue.assign(
        state.jobs, payload.job, node=payload.node, session=payload.session, fence=change.seq, now=change.now
    )
    change.update(jobs=jobs)
    _note_job(change, TransitionKind.JOB_LEASED, payload.job)


def _start(change: WorkingState, payload: asked.Start) -> None:
    change.update(jobs=queue.start(change.state.jobs, payload.job, payload.fence, change.now))
    _note_job(change, TransitionKind.JOB_STARTED, payload.job)


def _report_pace(change: WorkingState, payload: asked.ReportPace) -> None:
    change.update(jobs=queue.record_pace(change.state.jobs, payload.job, payload.fence, payload.pace))
    _note_job(change, TransitionKind.JOB_MEASURED, payload.job)


def _has_changed_training(change: WorkingState) -> bool:
    jobs = (change.state.jobs.get(transition.job or "") for transition in change.transitions)
    return any(job is not None and job.process_kind == "training" for job in jobs)


def _cancel_orphans(change: WorkingState) -> None:
    for job, reason in find_orphans(change.state.jobs):
        _cancel(change, asked.Cancel(job=job.id, reason=reason))


def _complete(change: WorkingState, payload: asked.Complete) -> None:
    change.update(jobs=queue.complete(change.state.jobs, payload.job, payload.fence, payload.outcome, change.now))
    _note_job(change, TransitionKind.JOB_SUCCEEDED, payload.job)
    job = change.state.jobs.finished[payload.job]
    learner = change.state.learner(job.game)
    match job.task, payload.outcome:
        case TrainingTask() as task, TrainingOutcome() as outcome:
            _trained(change, _record_run(change.state, job, payload.curve), job, task, outcome)
        case GauntletTask() as task, GauntletOutcome() as outcome:
            change.learner(learn.record_verdict(learner, task, outcome, change.now))
        case CanaryTask() as task, CanaryOutcome() as outcome:
            learner = learn.add_canary_blocks(learner, task, outcome, job.node, change.now)
            change.learner(learn.add_canary_games(learner, task, job.node, failed=False, at=change.now))
        case TrialTask() as task, TrialOutcome() as outcome:
            change.state = experiment_commands.complete_trial(change.state, job, task, outcome, change.now)
        case _:
            pass  # selfplay: its games are counted by `count_data`; a part: they count in its gauntlet


def _record_run(state: ClusterState, job: Job, curve: LossCurve) -> Learner:
    learner = state.learner(job.game)
    if state.schema_version < RunRecord.SINCE:
        return learner
    earlier = (other for other in state.jobs.finished.values() if other is not job)
    history = learner.history or rebuild_history(earlier, job.game)
    return learner.model_copy(update={"history": append_run(history, job, curve)})


def _trained(change: WorkingState, learner: Learner, job: Job, task: TrainingTask, outcome: TrainingOutcome) -> None:
    """Add the trained candidate and queue its gauntlet, in the same step."""
    if outcome.candidate in learner.nets:
        raise CommandRefused(RefusalCode.DUPLICATE_NET, net=outcome.candidate[:16])
    learner = learn.add_candidate(learner, outcome, parent=task.parent, job=job.id, at=change.now)
    learner = learner.model_copy(
        update={
            "trained_rows": task.rows_made,
            "trained_games": task.games_made,
            "trained_at": change.now,
            "lost_rows": 0,
            "lost_games": 0,
        }
    )
    if task.gate is None:  # no gauntlet will make it the current net, from which the next training starts
        learner = learner.model_copy(update={"current": outcome.candidate})
    change.learner(learner)
    change.note(TransitionKind.CANDIDATE_ADDED, game=job.game, job=job.id)
    if task.gate is not None:
        _queue_next_gauntlet(change, job.game, outcome.candidate, task.gate, seed_of(job.id, change.seq))


def _queue_next_gauntlet(change: WorkingState, game: str, candidate: str, gate: GateOptions, seed: int) -> None:
    learner, task = learn.gauntlet_of(change.state.learner(game), candidate, gate, seed, change.state.search_version)
    change.learner(learner)
    change.queue(task, gate.priority, 1, gate.attempts_max)


def _fail(change: WorkingState, payload: asked.Fail) -> None:
    retry_at = None if payload.retry_after_s is None else change.now + payload.retry_after_s
    job = queue.assigned_job(change.state.jobs, payload.job, payload.fence)
    if isinstance(job.task, CanaryTask):
        learner = change.state.learner(job.game)
        change.learner(learn.add_canary_games(learner, job.task, job.node, failed=True, at=change.now))
    cause = JobCause.GAMES_LOST if payload.available is not None and job.kind == "training" else payload.cause
    jobs = queue.fail(
        change.state.jobs, payload.job, payload.fence, payload.reason, change.now, cause=cause, retry_at=retry_at
    )
    # Only after the last attempt: the nodes that hold the games may just be restarting.
    if payload.available is not None and isinstance(job.task, TrainingTask) and job.id not in jobs.active:
        change.learner(learn.record_lost_games(change.state.learner(job.game), job.task, payload.available))
    change.update(jobs=jobs)
    _ended(change, payload.job, TransitionKind.JOB_RETRIED, job.node)


def _release(change: WorkingState, payload: asked.Release) -> None:
    node = queue.assigned_job(change.state.jobs, payload.job, payload.fence).node
    change.update(jobs=queue.release(change.state.jobs, payload.job, payload.fence, payload.reason, payload.cause))
    _note_job(change, TransitionKind.JOB_RELEASED, payload.job, node)


def _cancel(change: WorkingState, payload: asked.Cancel) -> None:
    change.update(jobs=queue.cancel(change.state.jobs, payload.job, payload.reason, change.now))
    _ended(change, payload.job, TransitionKind.JOB_CANCELLED)


def _expire(change: WorkingState, payload: asked.Expire) -> None:
    people.known_member(change.state.members, payload.node, payload.session)
    _lose(change, payload.node, payload.session + 1, JobCause.LEASE_EXPIRED)


def _lose(change: WorkingState, node: str, session: int, cause: JobCause) -> None:
    jobs, gone = queue.end_leases(change.state.jobs, node, session, cause, change.now)
    change.update(jobs=jobs)
    for job in gone:
        _ended(change, job, TransitionKind.JOB_LOST, node)


def _ended(change: WorkingState, name: str, what: TransitionKind, node: str | None = None) -> None:
    """Note that a job, taken from `node`, went back to the queue (`what`) or ended without success.

    When a gauntlet ends like this, its candidate stays without a verdict.
    """
    job = change.state.jobs.get(name)
    assert job is not None, "it was there a moment ago"
    _note_job(change, TransitionKind.JOB_FAILED if job.status is JobStatus.FAILED else what, name, node)
    if job.status is not JobStatus.QUEUED and isinstance(job.task, GauntletTask):
        learner = change.state.learner(job.game)
        change.learner(learn.give_up(learner, job.task.candidate, job))


def _note_job(change: WorkingState, what: TransitionKind, name: str, node: str | None = None) -> None:
    """Add a transition of a job; `node` is the one that it was taken from, if any."""
    job = change.state.jobs.get(name)
    assert job is not None, "it was there a moment ago"
    change.note(what, job=name, game=job.game, node=node or job.node)


# ---- learners ----


def _count_data(change: WorkingState, payload: asked.CountData) -> None:
    people.known_member(change.state.members, payload.node)
    change.learner(learn.count_data(change.state.learner(payload.game), payload.node, payload.count))
    change.note(TransitionKind.DATA_COUNTED, game=payload.game, node=payload.node)


def _qualify(change: WorkingState, payload: asked.Qualify) -> None:
    job = queue.assigned_job(change.state.jobs, payload.job, payload.fence)
    if not isinstance(job.task, GauntletTask) or job.task.champion is None:
        raise CommandRefused(RefusalCode.NO_CHAMPION_TO_PLAY, job=payload.job)
    learner = change.state.learner(job.game)
    change.learner(learn.qualify(learner, job.task, games=payload.games, wins=payload.wins))


def _queue_gauntlet(change: WorkingState, payload: asked.QueueGauntlet) -> None:
    _queue_next_gauntlet(change, payload.game, payload.candidate, payload.form, payload.seed)


def _add_net(change: WorkingState, payload: asked.AddNet) -> None:
    learner = change.state.learner(payload.game)
    if payload.sha256 in learner.nets:
        raise CommandRefused(RefusalCode.DUPLICATE_NET, net=payload.sha256[:16])
    net = learn.NetRecord(
        **payload.model_dump(exclude={"kind", "game"}), at=change.now, job=None, status=learn.NetStatus.UNJUDGED
    )
    change.learner(learn.with_net(learner, net))
    change.note(TransitionKind.CANDIDATE_ADDED, game=payload.game)


def _label_net(change: WorkingState, payload: asked.LabelNet) -> None:
    change.learner(label_net(change.state.learners, payload.game, payload.sha256, payload.name, payload.note))


def _promote(change: WorkingState, payload: asked.Promote) -> None:
    learner = change.state.learner(payload.game)
    gauntlet = change.state.jobs.find_gauntlet(payload.candidate, payload.evidence)
    task = None if gauntlet is None else gauntlet.task
    reign = learn.Reign(
        sha256=payload.candidate,
        seq=change.seq,
        at=change.now,
        kind=payload.how,
        replaced=payload.expected,
        evidence=payload.evidence,
        reason=payload.reason,
        search=task.search if isinstance(task, GauntletTask) else change.state.search_version,
    )
    baselines = baselines_of(change.state, payload.game, payload.candidate, payload.evidence)
    change.learner(learn.promote(learner, reign, expected=payload.expected, baselines=baselines))
    change.note(TransitionKind.CHAMPION_PROMOTED, game=payload.game)


def baselines_of(state: ClusterState, game: str, candidate: str, evidence: str | None) -> tuple[learn.Baseline, ...]:
    """A net's results against the heuristic player in the gauntlet that it is promoted by.

    Later canary games of the champion are compared with them.
    """
    players = ConfigKey.parse(game).players
    for job in reversed(state.jobs.finished.values()):
        if (
            isinstance(job.task, GauntletTask)
            and isinstance(job.outcome, GauntletOutcome)
            and (job.game, job.task.candidate, job.outcome.result) == (game, candidate, evidence)
        ):
            return tuple(
                learn.Baseline(opponent=matchup.sha256, blocks=matchup.blocks)
                for matchup in job.outcome.rows
                if matchup.opponent == "heuristic" and any(matchup.blocks) and len(matchup.blocks) == players + 1
            )
    return ()


def _roll_back(change: WorkingState, payload: asked.RollBack) -> None:
    rollback = learn.Rollback(
        from_sha256=payload.expected,
        to_sha256=payload.to,
        seq=change.seq,
        at=change.now,
        trigger=payload.trigger,
        reason=payload.reason,
        metrics=payload.metrics,
    )
    change.learner(learn.roll_back(change.state.learner(payload.game), rollback, change.state.search_version))
    change.note(TransitionKind.CHAMPION_ROLLED_BACK, game=payload.game)


def _set_sync_strategy(change: WorkingState, payload: asked.SetSyncStrategy) -> None:
    override = learn.SyncOverride(sha256=payload.sha256, strategy=payload.strategy)
    change.learner(change.state.learner(payload.game).model_copy(update={"sync_override": override}))


def _set_baseline(change: WorkingState, payload: asked.SetBaseline) -> None:
    learner = change.state.learner(payload.game)
    net = learn.known_net(learner, payload.sha256).model_copy(update={"user_baseline": payload.baseline})
    change.learner(learn.with_net(learner, net))


def _hold_rollbacks(change: WorkingState, payload: asked.HoldRollbacks) -> None:
    learner = change.state.learner(payload.game)
    if learner.held == payload.reason:
        raise CommandRefused(RefusalCode.NO_CHANGE)
    change.learner(learner.model_copy(update={"held": payload.reason}))
    change.note(TransitionKind.ROLLBACKS_HELD, game=payload.game)


# ---- members, roles, halt ----


def _found(change: WorkingState, payload: asked.Found) -> None:
    if change.state.cluster_id:
        raise CommandRefused(RefusalCode.ALREADY_FOUNDED, cluster_id=change.state.cluster_id)
    change.update(cluster_id=payload.cluster_id)


def _finalize(change: WorkingState, payload: asked.Finalize) -> None:
    if payload.schema_version <= change.state.schema_version:
        raise CommandRefused(RefusalCode.NO_CHANGE)
    change.update(form=state_format(payload.schema_version))
    change.note(TransitionKind.UPGRADE_FINALIZED)


def _join(change: WorkingState, payload: asked.Join) -> None:
    member = people.Member(**payload.model_dump(exclude={"kind"}), joined_at=change.now)
    change.state = identity.join(change.state, member)
    change.note(TransitionKind.MEMBER_JOINED, node=payload.node)
    _lose(change, payload.node, payload.session, JobCause.NODE_RESTARTED)


def _report_network(change: WorkingState, payload: asked.ReportNetwork) -> None:
    member = people.known_member(change.state.members, payload.node, payload.session)
    member = member.model_copy(update={"trusted_address": payload.address, "gpu_model": payload.gpu_model})
    change.update(members={**change.state.members, payload.node: member})
    change.note(TransitionKind.MEMBER_CHANGED, node=payload.node)


def _drain(change: WorkingState, payload: asked.Drain) -> None:
    change.state = identity.drain(change.state, payload.node, draining=payload.draining)
    change.note(TransitionKind.MEMBER_CHANGED, node=payload.node)


def _leave(change: WorkingState, payload: asked.Leave) -> None:
    member = change.state.members.get(payload.node)
    change.state = identity.leave(change.state, payload.node)
    if member is None:
        return
    if payload.node in change.state.voters:
        raise CommandRefused(RefusalCode.VOTER_CANNOT_LEAVE, node=payload.node)
    change.note(TransitionKind.MEMBER_LEFT, node=payload.node)
    _lose(change, payload.node, member.session + 1, JobCause.NODE_LEFT)


def _without_transitions(
    reducer: Callable[[ClusterState, Any, float], ClusterState],
) -> Callable[[WorkingState, Any], None]:
    def reduce(change: WorkingState, payload: asked.CommandPayload) -> None:
        change.state = reducer(change.state, payload, change.now)

    return reduce


def _take_role(change: WorkingState, payload: asked.TakeRole) -> None:
    people.known_member(change.state.members, payload.node, payload.session)
    before = change.state.roles.get(payload.role)
    role = people.RoleLease(
        name=payload.role,
        node=payload.node,
        session=payload.session,
        seq=change.seq,
        until=change.now + payload.lease_s,
        term=payload.term,
    )
    change.update(roles=people.take_role(change.state.roles, role, change.now))
    if before is None or change.state.roles[payload.role].seq != before.seq:
        change.note(TransitionKind.ROLE_CHANGED, node=payload.node)


def _yield_role(change: WorkingState, payload: asked.YieldRole) -> None:
    change.update(roles=people.yield_role(change.state.roles, payload.role, payload.node, payload.session))
    change.note(TransitionKind.ROLE_CHANGED, node=payload.node)


def _set_voters(change: WorkingState, payload: asked.SetVoters) -> None:
    change.update(voters=people.set_voters(change.state.members, change.state.voters, payload.voters))
    change.note(TransitionKind.VOTERS_CHANGED)


def _halt(change: WorkingState, payload: asked.HaltAll) -> None:
    if change.state.halt is not None:
        raise CommandRefused(RefusalCode.ALREADY_HALTED, by=change.state.halt.by)
    change.update(halt=people.Halt(by=payload.by, reason=payload.reason, at=change.now))
    change.note(TransitionKind.HALTED)


def _resume(change: WorkingState, _body: asked.ResumeAll) -> None:
    if change.state.halt is None:
        raise CommandRefused(RefusalCode.NOT_HALTED)
    change.update(halt=None)
    change.note(TransitionKind.RESUMED)


def _change_settings(change: WorkingState, payload: asked.ChangeSettings) -> None:
    settings = change.state.settings or ClusterSettings()
    origin = Provenance(revision=payload.expected + 1, by=payload.by, source=payload.source)
    change.update(
        settings=add_revision(settings, origin, payload.values, payload.unset, at=change.now, reason=payload.reason)
    )
    change.note(TransitionKind.SETTINGS_CHANGED)


def _end_experiment(change: WorkingState, payload: asked.EndExperiment) -> None:
    change.state = experiment_commands.end(change.state, payload, change.now)
    for job in change.state.jobs.trials(payload.experiment):
        _cancel(change, asked.Cancel(job=job.id, reason=f"experiment {payload.experiment} has ended"))


def _adopt_variant(change: WorkingState, payload: asked.AdoptVariant) -> None:
    change.state = experiment_commands.record_adoption(change.state, payload)
    _change_settings(change, payload.change)


def seed_of(name: str, seq: int) -> int:
    """Derive a seed from a name and a seq; the same on every node."""
    return int.from_bytes(hashlib.sha256(f"{name}/{seq}".encode()).digest()[:8], "big") >> (64 - SEED_BITS)


_REDUCERS: Mapping[type, Callable[[WorkingState, Any], None]] = {
    asked.Enqueue: _enqueue,
    asked.Assign: _assign,
    asked.Start: _start,
    asked.ReportPace: _report_pace,
    asked.Complete: _complete,
    asked.Fail: _fail,
    asked.Release: _release,
    asked.Cancel: _cancel,
    asked.Found: _found,
    asked.Finalize: _finalize,
    asked.Join: _join,
    asked.ReportNetwork: _report_network,
    asked.Invite: _without_transitions(identity.invite),
    asked.ConfirmRentals: _without_transitions(identity.confirm_rentals),
    asked.AddViewToken: _without_transitions(identity.add_view_token),
    asked.SetAdminToken: _without_transitions(identity.set_admin_token),
    asked.RevokeAdminToken: _without_transitions(identity.revoke_admin_token),
    asked.Expire: _expire,
    asked.Drain: _drain,
    asked.Leave: _leave,
    asked.TakeRole: _take_role,
    asked.YieldRole: _yield_role,
    asked.SetVoters: _set_voters,
    asked.CountData: _count_data,
    asked.Qualify: _qualify,
    asked.QueueGauntlet: _queue_gauntlet,
    asked.SetSyncStrategy: _set_sync_strategy,
    asked.AddNet: _add_net,
    asked.LabelNet: _label_net,
    asked.Promote: _promote,
    asked.RollBack: _roll_back,
    asked.SetBaseline: _set_baseline,
    asked.HoldRollbacks: _hold_rollbacks,
    asked.HaltAll: _halt,
    asked.ResumeAll: _resume,
    asked.ChangeSettings: _change_settings,
    asked.StartExperiment: _without_transitions(experiment_commands.start),
    asked.MeterExperiment: _without_transitions(experiment_commands.meter),
    asked.DiscardTrials: _without_transitions(experiment_commands.discard_trials),
    asked.EndExperiment: _end_experiment,
    asked.AdoptVariant: _adopt_variant,
}
