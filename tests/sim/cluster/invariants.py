"""What must hold after every command of a simulated loop, against a ledger that is kept outside the state."""

from dataclasses import dataclass, field

from managers.deciders.learning.recipe import FIXED_RUN_GAMES
from managers.deciders.scheduling.job_resources import job_memory_bytes
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.state.cluster_state import ClusterState, CommandResult, TransitionKind
from managers.state.commands import Assign, CommandEnvelope, CommandPayload, Complete, Enqueue, Promote, RollBack
from managers.state.records.jobs import Job
from managers.state.records.learners import Learner
from managers.state.records.tasks import GauntletTask, TrainingTask
from ringrift_core.config.schema import Settings
from tests.sim.cluster.hidden_strengths import HiddenStrengths


@dataclass(slots=True)
class InvariantChecker:
    """Raises AssertionError at the first command that breaks a rule."""

    settings: Settings
    world: HiddenStrengths
    fences: dict[str, int] = field(default_factory=dict)  # the assignment that counts, by job
    completed: set[str] = field(default_factory=set)
    cores_max: int = 0  # ever: the jobs of machines that have left wait for the next ones

    def applied(
        self, before: ClusterState, command: CommandEnvelope, after: ClusterState, result: CommandResult
    ) -> None:
        """Look at one command and what it did."""
        body = command.body
        known = before.answered.get(command.client)
        if known is not None and command.sequence <= known.sequence:
            assert after is before, "a repeated command changed something"
            return
        if not result.accepted:
            assert after.jobs is before.jobs
            assert after.learners is before.learners
            return
        for transition in result.transitions:
            if transition.what is TransitionKind.JOB_LEASED and transition.job is not None:
                self.fences[transition.job] = result.seq
        self._commanded(before, body, after)
        if after.jobs is not before.jobs:
            self._jobs(after)
        for game, learner in after.learners.items():
            if learner is not before.learners.get(game):
                self._learner(before.learner(game), learner)

    def _commanded(self, before: ClusterState, body: CommandPayload, after: ClusterState) -> None:
        match body:
            case Complete():
                self._completed(before, after, body)
            case Enqueue() if isinstance(body.task, TrainingTask):
                self._training_queued(before, body.task)
            case Promote():
                self._promoted(before, after, body)
            case RollBack():
                assert after.learner(body.game).champion == body.to
                assert body.expected in after.learner(body.game).blocked
            case Assign():
                self._cores(after, body.node)
            case _:
                pass

    def _completed(self, before: ClusterState, after: ClusterState, body: Complete) -> None:
        assert body.fence == self.fences[body.job], "a completion of an earlier assignment was accepted"
        assert body.job not in self.completed, "a job was completed twice"
        self.completed.add(body.job)
        job = before.jobs.active[body.job]
        if isinstance(job.task, TrainingTask):
            learner = after.learner(job.game)
            made = next(net for net in learner.nets.values() if net.job == job.id)
            allowed = self.settings.training.passes * learner.total_data.rows
            drawn = made.samples_total - max(
                (net.samples_total for net in learner.nets.values() if not net.job), default=0
            )
            assert drawn <= allowed, f"{drawn} samples drawn, {allowed:.0f} are allowed"

    def _training_queued(self, before: ClusterState, task: TrainingTask) -> None:
        learner = before.learner(task.game)
        assert learner.total_data.games > learner.trained_games, "a training without new games"
        if learner.nets:
            new = learner.total_data.games - learner.trained_games
            threshold = self.settings.training.trigger_threshold_games
            assert new >= (FIXED_RUN_GAMES if threshold == "auto" else threshold), f"a training after {new} new games"
        running = [job for job in before.jobs.active.values() if job.kind == "training"]
        limit = self.settings.training.max_concurrent_jobs
        assert len(running) < (len(self.settings.games) if limit == "auto" else limit), "too many trainings at once"

    def _promoted(self, before: ClusterState, after: ClusterState, body: Promote) -> None:
        then = before.learner(body.game).champion
        assert after.learner(body.game).champion == body.candidate
        assert body.expected == then, "a promotion in the place of somebody else"
        if body.how == "manual":
            return
        assert body.evidence in self.world.results, "a promotion by the gate without a stored gauntlet"
        result = self.world.results[body.evidence]
        met = None if result.champion is None else result.champion.sha256
        assert (result.verdict, result.candidate.sha256, met) == ("passed", body.candidate, then)
        assert body.candidate not in before.learner(body.game).blocked, "a blocked net was promoted by the gate"

    def _jobs(self, state: ClusterState) -> None:
        works = [_work(job) for job in state.jobs.active.values() if job.kind != "selfplay"]
        assert len(works) == len(set(works)), f"twin jobs: {works}"
        for job in state.jobs.active.values():
            if job.kind == "helper":
                run = state.jobs.active[job.task.run]
                assert run.node not in {None, job.node}, f"{job.id} has no run on another node"
        self.cores_max = max(self.cores_max, sum(member.cores + member.gpus for member in state.members.values()))
        bound = 2 * self.cores_max + 4 * len(self.settings.games)
        assert len(state.jobs.active) <= bound, f"{len(state.jobs.active)} jobs wait or run, {bound} would be many"

    def _cores(self, state: ClusterState, node: str) -> None:
        scheduler, member = SelfplayScheduler(self.settings), state.members[node]
        mine = state.jobs.on(member.node)
        taken = {job.id: min(job.cores, member.cores) for job in mine if not job.gpus}
        assert sum(job.gpus for job in mine) <= member.gpus, f"{member.node} shares a GPU"
        assert sum(taken.values()) <= member.cores, f"{member.node} has {member.cores} cores: {taken}"
        needed = sum(job_memory_bytes(job.task, on_gpu=job.gpus > 0) for job in mine)
        assert needed <= (member.memory_bytes or needed), f"{member.node} has too little memory for {list(taken)}"
        others_max = member.cores - scheduler.reserved_cores(member)
        for kinds in ({"training"}, {"gauntlet", "part"}):  # each leaves selfplay its share, not both together
            others = [job for job in mine if job.kind in kinds and not job.gpus]
            assert len(others) <= 1 or sum(taken[job.id] for job in others) <= others_max, (
                f"selfplay lost its share of {member.node}: {taken}"
            )

    def _learner(self, before: Learner, after: Learner) -> None:
        assert after.champion not in after.blocked, "a blocked champion"
        assert after.current not in after.blocked, "a blocked net plays selfplay"
        if after.reigns != before.reigns:
            assert after.reigns[:-1] == before.reigns, "the past was changed"
            assert after.reigns[-1].replaced == before.champion, "two champions at once"


def _work(job: Job) -> tuple[str, ...]:
    """What must not be done twice at once."""
    if isinstance(job.task, GauntletTask):
        return job.game, job.kind, job.task.candidate
    if job.kind == "helper":
        return job.game, job.kind, job.task.rank
    return job.game, job.kind
