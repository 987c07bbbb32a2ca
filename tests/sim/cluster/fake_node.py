"""A node that runs no processes: it does what the state has assigned to it, for as long as the seed says."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from ipaddress import ip_network
from itertools import takewhile
from math import inf
from typing import TYPE_CHECKING

from managers.audit import trust
from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.heartbeat_table import NodeReport, ReportedRunningJob
from managers.deciders.scheduling.free_capacity import ReportedCapacity
from managers.deciders.scheduling.job_resources import MATCH_KINDS, MATCH_THREADS_MAX, job_memory_bytes, uses_net
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.jobs.game_counts import report_interval_s
from managers.jobs.progress_summary import JobProgress, ProgressMetrics
from managers.machine import gpu_rates
from managers.machine.gpu_rates import CORE_SEARCH, core_position_s
from managers.state.cluster_state import CommandResult
from managers.state.commands import (
    Complete,
    Fail,
    Join,
    MarkJobStarted,
    QualifyCandidate,
    ReportSelfplayCount,
    ReportTrustedAddress,
)
from managers.state.records.jobs import ASSIGNED, Job, JobStatus
from managers.state.records.ladder_ratings import RatingTask
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import NodeTrustOrigin
from managers.state.records.tasks import (
    CanaryTask,
    GauntletTask,
    JobOutcome,
    TrainingOutcome,
    TrainingTask,
    required_nets,
)
from p2p.exchange.retention.shard_retention import SPARE_GB
from ringrift_core.players.names import NET_SIMS
from ringrift_core.selfplay.spool import PACK_S
from ringrift_core.training.sample_reuse import spent_sample_budget
from ringrift_core.units import GB
from tests.sim.cluster.machine_speeds import MATCH_SEARCH, UniformMachines, Workload, mean_sims
from tests.sim.cluster.resources import DiskSpace, InternetLink
from tests.sim.cluster.selfplay import SelfplayOutput
from tests.sim.cluster.shards import Shard
from tests.sim.cluster.training_runs import HELPER_BEGIN_S, TrainingPlan, start_run, train
from tests.support.builders.cluster_state import origin_from_name

if TYPE_CHECKING:
    from tests.sim.cluster.simulator import ClusterSim, SimProposer

SHARD_S = 30.0  # between two shards of an own node
MATCH_STEP_S = 120.0  # between two updates of a match's speed
SEARCH_CORES_MAX = {"gauntlet": gpu_rates.GAUNTLET_CORES.value, "rating": gpu_rates.RATING_CORES.value}
PLENTY = 1000 * GB  # of memory


@dataclass(slots=True, eq=False)
class JobAttempt:
    """One assignment of a job, being worked on."""

    job: Job
    client: "SimProposer"
    began_t: float
    stopped: bool = False
    run: TrainingPlan | None = None  # of a training
    outcome: JobOutcome | None = None  # of matches, whose duration depends on it
    net: str = ""  # of selfplay, like the rest
    played_t: float = inf  # up to which its games have been played
    games_per_s: float = 0.0
    rows_per_game: float = 0.0
    gpu_s_per_game: float = 0.0
    positions_per_game: float = 0.0
    slots: float = 0.0


@dataclass(slots=True, eq=False)
class FakeNode:
    """One node; outlives its crashes with its disk."""

    sim: "ClusterSim"
    name: str
    cores: int
    machines: UniformMachines
    gpus: int = 0
    memory_bytes: int = 0  # 0: it does not say
    link: InternetLink = field(default_factory=InternetLink)
    volume: DiskSpace = field(default_factory=DiskSpace)
    session: int = 0
    fault: str = ""  # of the games that it writes, as in tests/soak/programs/cheating_node.py
    is_audited: bool = False
    up: bool = False
    joined: bool = False
    running: dict[str, JobAttempt] = field(default_factory=dict)
    disk: dict[str, SelfplayOutput] = field(default_factory=lambda: defaultdict(SelfplayOutput))  # by configuration
    written: list[Shard] = field(default_factory=list)
    selfplay_gpu_s: float = 0.0  # for which its selfplay has kept a GPU busy
    selfplay_positions: float = 0.0  # that its selfplay has evaluated
    training_gpu_s: float = 0.0  # for which its finished runs have kept a GPU busy
    played_s: dict[str, float] = field(default_factory=dict)  # core-seconds of selfplay, by configuration
    _changed: dict[str, None] = field(default_factory=dict)  # jobs that it has yet to look up in the state
    _is_woken: bool = False
    _count_t: float = 0.0  # when it may count again
    _capacity: ReportedCapacity | None = None  # cached, like the next
    _report: NodeReport | None = None
    _counter: "SimProposer | None" = None

    @property
    def reachable(self) -> bool:
        """Whether it hears and is heard."""
        return self.up

    @property
    def missing_bytes(self) -> float:
        """By how much its free space is below what retention keeps."""
        return (self.sim.settings.node.disk_floor_gb + SPARE_GB) * GB - self.volume.free_bytes

    # ---- lives ----

    def begin(self) -> None:
        """A new life."""
        self.session += 1
        self.up, self.joined = True, False
        self._counter, self._report, settings = self._client("COUNTER"), None, self.sim.settings
        self.is_audited = trust.is_guest_audited_later(
            self.sim.state, self.name, trust.TrustPolicy.from_settings(settings).trained_by
        )
        join = Join(
            node=self.name, session=self.session, cores=self.cores, gpus=self.gpus, memory_bytes=self.memory_bytes,
            spot=self.is_guest, origin=NodeTrustOrigin.INVITED if self.is_guest else NodeTrustOrigin.OWN,
        )  # fmt: skip
        self._client("JOIN").propose(join, self._joined)

    @property
    def is_guest(self) -> bool:
        return origin_from_name(self.name) is not NodeTrustOrigin.OWN

    def machine(self) -> ReportedCapacity:
        """What the dispatcher reads of its heartbeats."""
        if self._capacity is None:
            taken = sum(
                job_memory_bytes(attempt.job.task, on_gpu=attempt.job.gpus > 0) for attempt in self.running.values()
            )
            self._capacity = ReportedCapacity(
                memory_free_bytes=(self.memory_bytes or PLENTY) - taken,
                gpus=self.gpus,
                jobs=frozenset(self.running),
            )
        return self._capacity

    def report(self) -> NodeReport:
        """What the efficiency meter reads of its heartbeats."""
        if self._report is None:
            jobs = []
            for name, attempt in self.running.items():
                gauge = ProgressMetrics(per_s=attempt.games_per_s * self.disk[attempt.job.game].finishing)
                jobs.append(ReportedRunningJob(job=name, fence=attempt.job.fence, word=JobProgress(gauge=gauge)))
            self._report = NodeReport(session=self.session, versions=OWN_VERSIONS, jobs=tuple(jobs))
        return self._report

    def crash(self, down_s: float = inf) -> None:
        """Everything that runs is gone; a new life begins later."""
        if not self.up:
            return
        for attempt in list(self.running.values()):
            self._forget(attempt)
            attempt.client.ended = True
        for output in self.disk.values():
            output.in_play = output.in_play_s = 0.0
        assert self._counter is not None
        self._counter.ended = True
        self.up = False
        if down_s < inf:
            self.sim.after(down_s, self.begin)

    def _joined(self, result: CommandResult) -> None:
        assert result.accepted, result.reason
        self.joined = True
        session = self.session
        if (network := self.sim.settings.training.trusted_network) and not self.is_guest:
            address = str(ip_network(network)[1 + list(self.sim.nodes).index(self.name)])
            report = ReportTrustedAddress(
                node=self.name, session=session, address=address, gpu_model=self.machines.model
            )
            self._client("NETWORK").propose(report)
        self.sim.after(1.0, lambda: self._tick(session))

    def _client(self, name: str) -> "SimProposer":
        from tests.sim.cluster.simulator import SimProposer

        session = self.session
        return SimProposer(
            self.sim, f"{self.name}/{session}/{name}", lambda: self.reachable and self.session == session
        )

    # ---- jobs ----

    def wake(self, job: str | None = None) -> None:
        """A job of this node has changed, or something else that concerns it."""
        if job is not None:
            self._changed[job] = None
        if not self._is_woken:
            self._is_woken = True
            self.sim.after(float(self.sim.rng.uniform(0.05, 2.0)), self.reconcile)

    def reconcile(self) -> None:
        """Start and stop what the state says."""
        state, self._is_woken = self.sim.state, False
        if not self.reachable:
            return
        jobs = filter(None, map(state.jobs.active.get, (*self.running, *self._changed)))
        life = (self.name, self.session)
        mine = {job.id: job for job in jobs if (job.node, job.session) == life and job.status in ASSIGNED}
        self._changed = dict.fromkeys(mine) if state.halt is not None else {}
        for name, attempt in list(self.running.items()):
            if state.halt is not None or name not in mine or mine[name].fence != attempt.job.fence:
                self._forget(attempt)
        for name, job in mine.items():
            if name not in self.running and state.halt is None:
                self._prepare(job)

    def _prepare(self, job: Job) -> None:
        """Fetch the inputs of a job, then start it."""
        sim, client = self.sim, self._client(f"jobs/{job.id}/{job.fence}")
        attempt = self.running[job.id] = JobAttempt(job, client, sim.t)
        self._capacity = self._report = None
        ready_t = max((sim.nets.fetch(self, job.game, net) for net in required_nets(job.task)), default=sim.t)
        if job.kind == "training":
            attempt.run = start_run(self, job)
            self.volume.add(attempt.run.folder_bytes)
            ready_t = max(ready_t, attempt.run.ready_t)
        elif job.kind == "helper":
            _, ready_t = sim.shards.fetch_replay_window(job.task.training, self)
            ready_t = max(ready_t, sim.t + HELPER_BEGIN_S)
        self._later(attempt, ready_t - sim.t, lambda: self._start(attempt))

    def _start(self, attempt: JobAttempt) -> None:
        job = attempt.job
        if job.status is JobStatus.LEASED:
            attempt.client.propose(MarkJobStarted(job=job.id, fence=job.fence))
        if job.kind == "selfplay":
            attempt.played_t = self.sim.t + self.machines.start_s
            self._set_net(attempt, job.task.model)
        rng = self.sim.rng
        if attempt.run:
            self._advance(attempt, train(self, attempt))
        elif job.kind == "helper":
            pass  # its run counts its steps
        elif job.kind != "selfplay" and self.sim.plan.machines.model:
            self._advance(attempt, self._play_matches(attempt))
        elif job.kind != "selfplay":
            seconds = self.machines.job_s(job.task, rng)
            if isinstance(job.task, GauntletTask) and job.task.champion is not None:
                self._later(attempt, seconds / 3, lambda: self._qualified(attempt))
            self._later(attempt, seconds, lambda: self._done(attempt))

    def _play_matches(self, attempt: JobAttempt) -> Iterator[float]:
        """A match on the cores of a cluster with GPUs; yields the seconds that pass."""
        task = attempt.job.task
        work = Workload(task.game, self.sim.world.net_size(required_nets(task)[0]), MATCH_SEARCH)
        attempt.outcome = self._outcome(attempt.job)

        def play(games: int, sims: int = NET_SIMS) -> Iterator[float]:
            positions_left = games * work.positions_per_game(sims)
            while positions_left > 0:
                positions_per_s = self._match_speed(work, SEARCH_CORES_MAX.get(attempt.job.kind, 1))
                yield min(MATCH_STEP_S, positions_left / positions_per_s)
                positions_left -= MATCH_STEP_S * positions_per_s

        yield self.machines.start_s
        if isinstance(task, RatingTask):
            # A stranger's game has fewer simulations, and took about half the time in measurements.
            results = (attempt.outcome.vs_strangers, *attempt.outcome.baseline_strangers.values())
            stranger_games = sum(result.games for result in results if result)
            yield from play(attempt.outcome.games + stranger_games // 2)
            return
        if isinstance(task, CanaryTask):
            yield from play(task.games * len(task.opponents))
            return
        if task.champion is not None:
            yield from play(task.form.qualify_games, task.form.sims)
            self._qualified(attempt)
        games = sum(matchup.games for matchup in attempt.outcome.rows)
        yield from play(games, task.form.sims)

    def _match_speed(self, work: Workload, search_cores_max: float) -> float:
        """Positions per second. The matches beside a GPU divide the cores that selfplay does not keep.

        The parts that other nodes play of a gauntlet are left out.
        """
        net_s = core_position_s(work.game, work.size) - CORE_SEARCH.value
        member = self.sim.state.members.get(self.name)
        if member is None or not self.gpus:
            return 1 / (gpu_rates.MATCH_SEARCH.value + net_s)
        spare_cores = self.cores - SelfplayScheduler(self.sim.settings).reserved_cores(member)
        matches = sum(attempt.job.kind in MATCH_KINDS for attempt in self.running.values())
        cores = min(MATCH_THREADS_MAX, max(1.0, spare_cores / matches))
        return 1 / (
            gpu_rates.MATCH_SEARCH.value / min(cores, search_cores_max) + net_s / min(cores, 2 * search_cores_max)
        )

    def _advance(self, attempt: JobAttempt, phases: Iterator[float]) -> None:
        if (seconds := next(phases, None)) is None:
            self._done(attempt)
        else:
            self._later(attempt, seconds, lambda: self._advance(attempt, phases))

    def _later(self, attempt: JobAttempt, delay_s: float, what: Callable[[], None]) -> None:
        self.sim.after(delay_s, lambda: None if attempt.stopped else what())

    def _end(self, attempt: JobAttempt) -> None:
        """It does not run any more; what became of it may still have to be told."""
        if attempt.stopped:
            return
        self._play()
        attempt.stopped = True
        if attempt.run:
            self.volume.remove(attempt.run.folder_bytes)
        game, lasted_s = attempt.job.game, self.sim.t - attempt.began_t
        if attempt.job.kind == "selfplay":
            self.played_s[game] = self.played_s.get(game, 0.0) + lasted_s * self._count_cores(attempt.job)

    def _forget(self, attempt: JobAttempt) -> None:
        self._end(attempt)
        if self.running.get(attempt.job.id) is attempt:
            del self.running[attempt.job.id]
            self._capacity = self._report = None

    def _failed(self, attempt: JobAttempt, reason: str) -> None:
        self._end(attempt)
        wait_s = self.sim.settings.jobs.backoff_seconds * 2**attempt.job.attempts
        self._give_up(attempt, reason, wait_s)

    def _give_up(self, attempt: JobAttempt, reason: str, wait_s: float | None) -> None:
        body = Fail(job=attempt.job.id, fence=attempt.job.fence, reason=reason, retry_after_s=wait_s)
        attempt.client.propose(body, lambda _: self._forget(attempt))

    def _qualified(self, attempt: JobAttempt) -> None:
        job = attempt.job
        assert isinstance(job.task, GauntletTask)
        games, wins = self.sim.world.qualifying(job.task)
        attempt.client.propose(QualifyCandidate(job=job.id, fence=job.fence, games=games, wins=wins))

    def _done(self, attempt: JobAttempt) -> None:
        job = attempt.job
        self._end(attempt)

        def answered(result: CommandResult) -> None:
            if result.accepted:
                if attempt.run:
                    self.sim.shards.record_run(job.task, attempt.run.window)
                self._forget(attempt)
            else:
                self._give_up(attempt, f"its completion was refused: {result.reason}", None)

        outcome = attempt.outcome or self._outcome(job)
        if job.kind == "training":
            self.sim.nets.store(self, outcome.candidate, outcome.size_bytes, self.sim.t)
        elif job.kind == "gauntlet" and self.is_guest:
            self.sim.verification.verify_gauntlet(job.task, outcome)
        attempt.client.propose(Complete(job=job.id, fence=job.fence, outcome=outcome), answered)

    def _outcome(self, job: Job) -> JobOutcome:
        world = self.sim.world
        match job.task:
            case TrainingTask() as task:
                parent = self.sim.state.learner(job.game).nets.get(task.parent or "")
                net = world.trained(task)
                earlier = (
                    0 if parent is None else spent_sample_budget(parent.samples_total, task.rows_made, task.passes)
                )
                return TrainingOutcome(
                    candidate=net,
                    size_bytes=world.size_bytes(net, job.game),
                    arch=world.net_size(net),
                    version=1 if parent is None else parent.version + 1,
                    steps=task.steps,
                    samples_total=task.steps * task.batch + earlier,
                    rows=task.rows_made,
                    evaluations=0,
                )
            case GauntletTask() as task:
                return world.gauntlet(task)
            case RatingTask() as task:
                return world.rating(task)
            case CanaryTask() as task:
                return world.canary(task)
            case _:
                raise AssertionError(f"{job.kind} does not end by itself")

    # ---- games ----

    def plays(self, game: str) -> list[JobAttempt]:
        """Its selfplay of a configuration by nets."""
        playing = (attempt for attempt in self.running.values() if attempt.net and attempt.job.game == game)
        return [attempt for attempt in playing if uses_net(attempt.job.task)]

    def switch_net(self, game: str, net: str) -> None:
        """The next net has arrived."""
        size = self.sim.world.net_size
        for attempt in self.plays(game):
            if size(net) != size(attempt.net):
                self._play()
                self._set_net(attempt, net)
            attempt.net = net

    def list_shards(self, after: float) -> list[Shard]:
        """Its own shards since a time, newest first."""
        recent = takewhile(lambda shard: shard.at > after, reversed(self.written))
        return [shard for shard in recent if self.name in shard.holders]

    def announce(self, shard: Shard) -> None:
        """The games of one of its shards may be counted."""
        output = self.disk[shard.game]
        output.games += shard.games
        output.rows += shard.rows
        output.newest_at = shard.at

    def flush(self) -> None:
        """Write and count its games now, as a draining node does."""
        self._write_shards()
        self._count()

    def _count_cores(self, job: Job) -> float:
        """The speeds of machines are given per core, so a GPU stands for its part of the cores."""
        return self.cores / self.gpus if job.gpus else 1

    def _set_net(self, attempt: JobAttempt, net: str) -> None:
        task, cores = attempt.job.task, self._count_cores(attempt.job)
        sims = mean_sims(task)
        work = Workload(task.game, self.sim.world.net_size(net), task.search_version)
        per_core = self.machines.games_per_s(sims, work)
        attempt.net, attempt.games_per_s, self._report = net, cores * per_core, None
        attempt.rows_per_game = self.machines.rows_per_game(task)
        attempt.slots = cores * self.machines.games_in_play(sims, work) if uses_net(task) else 0.0
        attempt.gpu_s_per_game = self.machines.gpu_s_per_game(sims, work) if uses_net(task) else 0.0
        attempt.positions_per_game = work.positions_per_game(sims)
        self.disk[task.game].sims = sims

    def _play(self) -> None:
        """Let its selfplay catch up with the present."""
        t, sums = self.sim.t, {}
        for attempt in self.running.values():
            if attempt.played_t < t and not attempt.stopped:
                job, cores = attempt.job, self._count_cores(attempt.job)
                core_s, attempt.played_t = (t - attempt.played_t) * cores, t
                work = core_s / cores * attempt.games_per_s
                self.selfplay_gpu_s += work * attempt.gpu_s_per_game
                self.selfplay_positions += work * attempt.positions_per_game
                total = sums.setdefault(job.task.game, [0.0, 0.0, 0.0, 0.0])
                total[0] += work
                total[1] += core_s / self.cores
                total[2] += attempt.slots
                total[3] += work * attempt.rows_per_game
                self.disk[job.task.game].net = attempt.net
        for game, (work, machine_s, slots, rows) in sums.items():
            if self.disk[game].play(t, work, machine_s, slots, rows / work):
                self._report = None

    def _tick(self, session: int) -> None:
        sim = self.sim
        if session != self.session or not self.up:
            return
        sim.after((PACK_S if self.is_guest else SHARD_S) * sim.plan.coarseness, lambda: self._tick(session))
        self._write_shards()
        if sim.t >= self._count_t:
            self._count()

    def _write_shards(self) -> None:
        self._play()
        for game, output in self.disk.items():
            if output.finished >= 1:
                games, rows, played_s = output.take_finished()
                made = (games, rows, output.written, played_s, output.net, output.sims, self.fault)
                self.written.append(Shard(game, self.name, self.sim.now(), *made))
                self.sim.shards.write(self, self.written[-1])

    def _count(self) -> None:
        """Report its games, as the data counter does."""
        sim, counter, self._count_t = self.sim, self._counter, self.sim.t
        if counter is None or counter.busy:
            return
        for game, output in self.disk.items():
            known = sim.state.learner(game).data.get(self.name)
            if output.games > (0 if known is None else known.games):
                count = SelfplayCount(games=output.games, rows=output.rows, newest_at=output.newest_at)
                counter.propose(ReportSelfplayCount(game=game, node=self.name, count=count))
                self._count_t += report_interval_s(sim.state, self.name)
