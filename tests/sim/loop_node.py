"""A node that runs no processes: it does what the state has assigned to it, for as long as the seed says."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from managers.deciders.gpu_slots import slots_per_device, uses_gpu
from managers.deciders.job_memory import GB, job_bytes
from managers.deciders.net_growth import rival_beside
from managers.deciders.room import NodeCapacity
from managers.deciders.training_coordinator import TrainingCoordinator
from managers.deciders.training_machines import machines_for
from managers.jobs.data_counter import count_pause_s
from managers.jobs.gpu_grants import GpuGrants
from managers.runtime.gpu_probe import Gpu
from managers.state.cluster_state import Result
from managers.state.commands import Complete, CountData, Fail, Join, Qualify, Start
from managers.state.jobs import Job, JobStatus
from managers.state.learners import DataCount
from managers.state.tasks import (
    EITHER,
    CanaryTask,
    GauntletTask,
    JobOutcome,
    SelfplayTask,
    Task,
    TrainingOutcome,
    TrainingTask,
)
from ringrift_core.nn.net_size import weights_of
from tests.sim.machines import HELPED_WORTH, helped_s
from tests.sim.sized_strengths import SizedStrengths

if TYPE_CHECKING:
    from tests.sim.loop import Client, Loop

RECONCILE_S = 20.0  # between two looks when nothing is said to have changed
COUNT_S = 30.0  # between two counts of the games
PLENTY = 1000 * GB  # of memory
FUTURE_S = 3600.0  # by which the clock that dates files may be ahead


@dataclass(slots=True, eq=False)
class Attempt:
    """One assignment of a job, being worked on."""

    job: Job
    client: "Client"
    began_t: float
    counted_t: float
    gpu: int | None = None  # that it was granted
    stopped: bool = False


@dataclass(slots=True)
class Disk:
    """What a node has of a configuration."""

    games: float = 0.0
    rows: float = 0.0
    newest_at: float = 0.0


@dataclass(slots=True)
class FakeNode:
    """One node; outlives its crashes with its disk."""

    sim: "Loop"
    name: str
    cores: int
    session: int = 0
    up: bool = False
    joined: bool = False
    cut_until_t: float = 0.0
    running: dict[str, Attempt] = field(default_factory=dict)
    disk: dict[str, Disk] = field(default_factory=dict)
    played_s: dict[str, float] = field(default_factory=dict)  # core-seconds of selfplay, by configuration
    canary_s: dict[str, float] = field(default_factory=dict)  # seconds of shadow tournaments, by configuration
    grants: GpuGrants = field(default_factory=lambda: GpuGrants(lambda _devices: 1))
    _rival_run: TrainingTask | None = None
    _rival_rows: int = 0
    _due_t: float = 0.0
    _counter: "Client | None" = None

    @property
    def reachable(self) -> bool:
        """Whether it hears and is heard."""
        return self.up and self.sim.t >= self.cut_until_t

    # ---- lives ----

    def begin(self) -> None:
        """A new life."""
        self.session += 1
        self.up, self.joined = True, False
        session = self.session
        self._counter = self._client("COUNTER")
        gpus, memory_bytes = self.sim.plan.gpus.get(self.name, 0), self.sim.plan.memory_bytes.get(self.name, 0)
        settings = self.sim.settings
        self.grants = GpuGrants(lambda count: slots_per_device(self.cores, count, settings), lambda: self.sim.t)
        self.grants.devices = lambda: tuple(map(Gpu, range(gpus)))
        join = Join(node=self.name, session=session, cores=self.cores, gpus=gpus, memory_bytes=memory_bytes)
        self._client("JOIN").propose(join, self._joined)

    def machine(self) -> NodeCapacity:
        """What it says of itself with its heartbeats."""
        gpus = self.sim.plan.gpus.get(self.name, 0)
        taken = sum(job_bytes(it.job, gpus=gpus > 0) for it in self.running.values())
        return NodeCapacity(
            memory_free_bytes=(self.sim.plan.memory_bytes.get(self.name) or PLENTY) - taken,
            gpus=gpus,
            jobs=frozenset(self.running),
            on_gpu=frozenset(name for name, it in self.running.items() if it.gpu is not None),
        )

    def crash(self, down_s: float) -> None:
        """Everything that runs is gone; a new life begins later."""
        if not self.up:
            return
        for attempt in list(self.running.values()):
            self._forget(attempt)
            attempt.client.ended = True
        assert self._counter is not None
        self._counter.ended = True
        self.up = False
        self.sim.after(down_s, self.begin)

    def cut(self, seconds: float) -> None:
        """Nobody hears it, it hears nobody; it works on."""
        self.cut_until_t = max(self.cut_until_t, self.sim.t + seconds)

    def _joined(self, result: Result) -> None:
        assert result.accepted, result.reason
        self.joined = True
        self._look_by(0.1)
        session = self.session
        self.sim.after(1.0, lambda: self._count(session))

    def _client(self, name: str) -> "Client":
        from tests.sim.loop import Client

        session = self.session
        return Client(self.sim, f"{self.name}/{session}/{name}", lambda: self.reachable and self.session == session)

    # ---- jobs ----

    def wake(self) -> None:
        """Something has changed."""
        if self._due_t > self.sim.t + 2.0:
            self._look_by(float(self.sim.rng.uniform(0.05, 2.0)))

    def _look_by(self, delay_s: float) -> None:
        due, session = self.sim.t + delay_s, self.session
        self._due_t = due
        self.sim.after(delay_s, lambda: self._look(session, due))

    def _look(self, session: int, due: float) -> None:
        if session == self.session and self.up and self._due_t == due:
            self._look_by(RECONCILE_S)
            if self.reachable and "JOB_MANAGER" not in self.sim.plan.without:
                self.reconcile()

    def reconcile(self) -> None:
        """Start and stop what the state says."""
        state = self.sim.state
        mine = {job.id: job for job in state.jobs.on(self.name) if job.session == self.session}
        for name, attempt in list(self.running.items()):
            if state.halt is not None or name not in mine or mine[name].fence != attempt.job.fence:
                self._forget(attempt)
        for name, job in mine.items():
            if name not in self.running and state.halt is None:
                self._start(job)
        if isinstance(self.sim.world, SizedStrengths):
            self._train_rival(*self.sim.settings.games)

    def _train_rival(self, game: str) -> None:
        """Do what RIVAL_TRAINING does."""
        sim = self.sim
        is_free = sim.world.keeps(self.name) and all(it.job.kind != "training" for it in self.running.values())
        rival = rival_beside(sim.state, game, sim.settings) if is_free else None
        if rival is None or rival.node != self.name:
            self._rival_run = None
        elif self._rival_run is None:
            task = TrainingCoordinator(sim.settings).rival_task(sim.state, game)
            if task is not None and task.rows_made != self._rival_rows:
                self._rival_run, self._rival_rows = task, task.rows_made
                sim.after(sim.plan.machines.job_s(task, sim.rng, self._cost(task)), lambda: self._rival_done(task))

    def _rival_done(self, task: TrainingTask) -> None:
        if self._rival_run is task:
            self._rival_run = None
            self.sim.world.train_rival(task, self.name)

    def _helped_s(self, job: Job) -> float:
        """The time that helpers save a training; their samples are worth less."""
        sim, task, saved_s = self.sim, job.task, 0.0
        for size in (task.size or sim.world.size[task.parent]).split(EITHER):
            alone_s = sim.plan.machines.steps_s(task, sim.world.cost_of_size(size))
            found_s = helped_s(alone_s, machines_for(sim.state, sim.settings, job, alone_s), weights_of(job.game, size))
            sim.world.worth[task.seed, size] = 1 - (1 - HELPED_WORTH) * found_s / alone_s
            saved_s += found_s
        return saved_s

    def _start(self, job: Job) -> None:
        client = self._client(f"jobs/{job.id}/{job.fence}")
        gpus = self.grants.take(job.id, job.kind) if uses_gpu(job.task) else ()
        attempt = Attempt(job, client, self.sim.t, self.sim.t, gpus[0].index if gpus else None)
        self.running[job.id] = attempt
        if job.status is JobStatus.LEASED:
            client.propose(Start(job=job.id, fence=job.fence))
        rng, settings = self.sim.rng, self.sim.settings
        bad = self.sim.faulty and rng.random() < self.sim.plan.faults.failing_share
        if bad and rng.random() < 0.5:
            after_s = float(rng.uniform(1, 100))
            why = "not enough memory" if int(after_s) % 2 else "it crashed"
            self._later(attempt, after_s, lambda: self._failed(attempt, why))
        elif bad:  # it hangs, and is ended for that
            self._later(attempt, settings.jobs.hang_seconds, lambda: self._failed(attempt, "no report"))
        elif job.kind != "selfplay":
            seconds = self.sim.plan.machines.job_s(job.task, rng, self._cost(job.task))
            if job.kind == "training" and isinstance(self.sim.world, SizedStrengths):
                seconds -= self._helped_s(job)
            if isinstance(job.task, TrainingTask) and len(sizes := (job.task.size or "").split(EITHER)) > 1:
                seconds += self.sim.plan.machines.matches_s(*map(self.sim.world.cost_of_size, sizes))
            if isinstance(job.task, GauntletTask) and job.task.champion is not None:
                self._later(attempt, seconds / 3, lambda: self._qualified(attempt))
            self._later(attempt, seconds, lambda: self._done(attempt))

    def _later(self, attempt: Attempt, delay_s: float, what: Callable[[], None]) -> None:
        self.sim.after(delay_s, lambda: None if attempt.stopped else what())

    def _end(self, attempt: Attempt) -> None:
        """It does not run any more; what became of it may still have to be told."""
        if attempt.stopped:
            return
        attempt.stopped = True
        self.grants.give_back(attempt.job.id)
        self._play(attempt)
        game, lasted_s = attempt.job.game, self.sim.t - attempt.began_t
        if attempt.job.kind == "selfplay":
            self.played_s[game] = self.played_s.get(game, 0.0) + lasted_s * attempt.job.cores
        if attempt.job.kind == "canary":
            self.canary_s[game] = self.canary_s.get(game, 0.0) + lasted_s

    def _forget(self, attempt: Attempt) -> None:
        self._end(attempt)
        if self.running.get(attempt.job.id) is attempt:
            del self.running[attempt.job.id]

    def _failed(self, attempt: Attempt, reason: str) -> None:
        self._end(attempt)
        wait_s = self.sim.settings.jobs.backoff_seconds * 2**attempt.job.attempts
        self._give_up(attempt, reason, wait_s)

    def _give_up(self, attempt: Attempt, reason: str, wait_s: float | None) -> None:
        body = Fail(job=attempt.job.id, fence=attempt.job.fence, reason=reason, retry_after_s=wait_s)
        attempt.client.propose(body, lambda _: self._forget(attempt))

    def _qualified(self, attempt: Attempt) -> None:
        job = attempt.job
        assert isinstance(job.task, GauntletTask)
        games, wins = self.sim.world.qualifying(job.task)
        attempt.client.propose(Qualify(job=job.id, fence=job.fence, games=games, wins=wins))

    def _done(self, attempt: Attempt) -> None:
        job = attempt.job
        self._end(attempt)

        def answered(result: Result) -> None:
            if result.accepted:
                self._forget(attempt)
            else:
                self._give_up(attempt, f"its completion was refused: {result.reason}", None)

        attempt.client.propose(Complete(job=job.id, fence=job.fence, outcome=self._outcome(job)), answered)

    def _outcome(self, job: Job) -> JobOutcome:
        world = self.sim.world
        match job.task:
            case TrainingTask() as task:
                parent = self.sim.state.learner(job.game).nets.get(task.parent or "")
                return TrainingOutcome(
                    candidate=world.trained(task, job.node),
                    size_bytes=world.size_bytes(world.trained(task, job.node), job.game),
                    version=1 if parent is None else parent.version + 1,
                    steps=task.steps,
                    samples_total=task.steps * task.batch + (0 if parent is None else parent.samples_total),
                    rows=task.rows_made,
                    evaluations=0,
                )
            case GauntletTask() as task:
                return world.gauntlet(task)
            case CanaryTask() as task:
                return world.canary(task)
            case _:
                raise AssertionError(f"{job.kind} does not end by itself")

    def _cost(self, task: Task) -> float:
        """How many times as long a task takes with its nets as with the smallest."""
        world = self.sim.world
        if isinstance(task, TrainingTask):
            return (
                sum(world.cost_of_size(size) for size in task.size.split(EITHER))
                if task.size
                else world.cost(task.parent or "")
            )
        if isinstance(task, SelfplayTask):  # a job takes each new net while it runs
            return world.cost(self.sim.state.learner(task.game).player or "")
        return 1.0

    # ---- games ----

    def _play(self, attempt: Attempt) -> None:
        """Put the games of a job on the disk."""
        task = attempt.job.task
        if isinstance(task, SelfplayTask):
            disk, machines = self.disk.setdefault(attempt.job.game, Disk()), self.sim.plan.machines
            games = (self.sim.t - attempt.counted_t) * machines.games_per_s(task) / self._cost(task) * attempt.job.cores
            disk.games += games
            disk.rows += games * machines.rows_per_game(task)
            ahead_s = float(self.sim.rng.uniform(0, FUTURE_S)) if self.sim.faulty else 0.0
            disk.newest_at = self.sim.now() + ahead_s
        attempt.counted_t = self.sim.t

    def _count(self, session: int) -> None:
        """Tell what is on the disk, as the data counter does."""
        if session != self.session or not self.up:
            return
        self.sim.after(max(COUNT_S, count_pause_s(self.sim.state, self.name)), lambda: self._count(session))
        for attempt in self.running.values():
            self._play(attempt)
        counter = self._counter
        if counter is None or counter.busy or "DATA_COUNTER" in self.sim.plan.without:
            return
        for game, disk in self.disk.items():
            known = self.sim.state.learner(game).data.get(self.name, DataCount())
            games = int(disk.games)
            if games > known.games:
                count = DataCount(games=games, rows=int(disk.rows), newest_at=disk.newest_at)
                counter.propose(CountData(game=game, node=self.name, count=count))
