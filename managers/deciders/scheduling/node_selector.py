"""NodeSelector: ranks the nodes for a job, and says why.

Nodes that cannot take the job are ranked last, with a reason. The others get a weighted score of four parts in [0, 1]:
throughput (the node's speed at such jobs, relative to the fastest node), reliability (how few of its latest jobs
failed), free (its share of free cores) and locality (how much of the job's games or nets the node produced itself). A
node that has not run such a job counts as fast; where the job computes on GPUs, one without a free GPU counts as slow.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import islice
from statistics import median
from types import MappingProxyType

from managers.audit.trust import TRUST_SETTINGS, TrustPolicy, node_that_trained_net
from managers.deciders.scheduling.job_resources import MATCH_KINDS, uses_gpu
from managers.state.cluster_state import ClusterState
from managers.state.field_bounds import sum_plausible_counts
from managers.state.records import tasks
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.members import Member, NodeTrustOrigin, describe_implausible_member

# Having a GPU outweighs "free" and "locality" together.
WEIGHTS = {"throughput": 0.45, "reliability": 0.3, "free": 0.1, "locality": 0.15}
WITHOUT_GPU = 0.1  # assumed throughput of a net on CPU cores relative to a GPU, until both are measured
LATEST_JOBS = 1000  # ended jobs that the scores are computed from
MEASURED_JOBS = 5  # a node's speed is the median over this many of its latest jobs of a kind
PRIOR_JOBS = 4  # successes that every node is credited with, so that a single failure weighs little
MEASURED_MIN_S = 1.0  # a shorter job says nothing about speed
BLAMED = frozenset({JobStatus.FAILED, JobStatus.LOST})  # endings that lower a node's reliability
OTHER_NODE_WAIT_S = 600.0  # a job waits this long for a node without a conflict of interest
NO_UNFIT: Mapping[str, str] = MappingProxyType({})
TRUST = TrustPolicy()


@dataclass(frozen=True, slots=True)
class RankedNode:
    """A node with its score for a job; `unfit` says why the node cannot take it."""

    node: str
    score: float
    parts: Mapping[str, float]  # the components of the score, before weighting
    unfit: str = ""


@dataclass(slots=True)
class JobOutcomeCounts:
    """How many of a node's latest jobs succeeded, and how many failed."""

    done: int = 0
    failed: int = 0


class NodeSelector:
    """Ranks the nodes of one state; the constructor evaluates their past jobs once."""

    def __init__(
        self,
        state: ClusterState,
        unfit: Mapping[str, str] = NO_UNFIT,
        trust: TrustPolicy = TRUST,
    ) -> None:
        """`unfit` maps nodes that get no jobs to the reason; `trust` says who may train and evaluate."""
        self._state = state
        self._trust = trust
        self._unfit = unfit
        self._records: dict[str, JobOutcomeCounts] = {}
        self._rates: dict[tuple[str, str], dict[str, list[float]]] = {}  # by kind of work and game, then by node
        self._helped: dict[str, int] = {}  # by gauntlet: games that other nodes have played
        self._trainers: dict[str, str] = {}  # by digest of a net: the node that trained it
        self._games: dict[str, int] = {}  # by configuration: the games of all nodes
        self._busy: dict[str, int] = {}  # by node: cores of jobs other than selfplay
        for job in state.jobs.active.values():
            if job.node is not None and job.kind != "selfplay" and not job.gpus:
                self._busy[job.node] = self._busy.get(job.node, 0) + job.cores

        # Count the games of parts first, because they must not add to the speed of their gauntlet's node.
        latest_jobs = list(islice(reversed(state.jobs.finished.values()), LATEST_JOBS))
        for job in latest_jobs:
            # Comparing the kind is several times as fast as `isinstance` with a pydantic class.
            if job.task.kind == "part" and isinstance(job.outcome, tasks.GauntletPartOutcome):
                gauntlet = job.task.gauntlet
                self._helped[gauntlet] = self._helped.get(gauntlet, 0) + job.outcome.games
        for job in latest_jobs:
            self._record_finished_job(job)
        self._speeds = {work: relative_node_speeds(rates) for work, rates in self._rates.items()}  # 1: the fastest node

    def rank_nodes(
        self,
        job: Job,
        taken: Mapping[str, int] = MappingProxyType({}),
        with_gpu: Collection[str] | None = None,
        among: Iterable[str] | None = None,
    ) -> tuple[RankedNode, ...]:
        """Rank the nodes for a job, the best first.

        `taken` has each node's busy cores beyond those of its jobs in the state. `with_gpu` lists the nodes that have a
        GPU free for the job, and defaults to all that have one. `among` restricts the ranking to some members.
        """
        slow_nodes = self._cpu_only_nodes(job, with_gpu) if uses_gpu(job.task) else frozenset[str]()
        refusals = self.refusals(job)
        members = self._state.members
        ranked = [
            self._score_node(members[node], job, taken.get(node, 0), slow_nodes, refusals.get(node, ""))
            for node in (members if among is None else among)
        ]
        return tuple(sorted(ranked, key=lambda choice: (choice.unfit != "", -choice.score, choice.node)))

    def select_best_node(self, job: Job, taken: Mapping[str, int] = MappingProxyType({})) -> str | None:
        """The best node for a job; None when there is none."""
        best = next(iter(self.rank_nodes(job, taken)), None)
        return None if best is None or best.unfit else best.node

    def refusals(self, job: Job) -> Mapping[str, str]:
        """The nodes that are not trusted with a job, and why."""
        if job.kind not in TRUST_SETTINGS:
            return {}
        by_origin = {origin: self._trust.refusal_reason(origin, job.kind) for origin in NodeTrustOrigin}
        reasons = {
            node: by_origin[member.origin] for node, member in self._state.members.items() if by_origin[member.origin]
        }

        # A quarantined guest is always refused, but an own node only if another one can do the job.
        for node, reason in self._trust.doubted.items():
            if self._state.is_guest(node) or self._has_alternative(job, node, reasons):
                reasons.setdefault(node, reason)

        # For a limited time, keep a node from testing its own work, provided that another node can do it.
        if self._state.now - job.queued_at < OTHER_NODE_WAIT_S:
            for interested_node, reason in self._list_conflicts_of_interest(job):
                if interested_node is not None and self._has_alternative(job, interested_node, reasons):
                    reasons.setdefault(interested_node, reason)
        return reasons

    def _list_conflicts_of_interest(self, job: Job) -> Iterator[tuple[str | None, str]]:
        """Yield the nodes whose work a job is to confirm, the most important first, and why another should do it."""
        state = self._state
        if job.task.kind == "gauntlet":
            trainer = node_that_trained_net(state, job.game, job.task.candidate)
            yield trainer, "it trained the net, so another machine will test it"
        elif job.task.kind == "rating":
            for earlier in islice(state.jobs.finished_for_game(job.game, "rating"), 1):
                if earlier.task.kind == "rating" and earlier.task.model == job.task.model and earlier.outcome:
                    yield earlier.node, "it has rated the net before, so another machine will repeat that"
            trainer = node_that_trained_net(state, job.game, job.task.model)
            if trainer is not None and state.is_guest(trainer):
                yield trainer, "it trained the net, so another machine will rate it"
        elif job.kind == "canary":
            reports = state.learner(job.game).job_games
            last_node = reports[-1].node if reports else None
            if last_node is not None and state.is_guest(last_node):
                yield last_node, "it played the champion's last test games, so another machine will play the next ones"

    def _has_alternative(self, job: Job, node: str, refused: Collection[str]) -> bool:
        """Whether another machine can do a job in place of `node`.

        An own node with a GPU gives a run away only to another node with a GPU, or it would take ten times as long.
        """
        members = self._state.members
        others = [
            member for member in members.values() if member.node not in {node, *refused} and not self.why_unfit(member)
        ]
        needs_gpu = (
            uses_gpu(job.task) and node in members and bool(members[node].gpus) and not self._state.is_guest(node)
        )
        return any(member.gpus or not needs_gpu for member in others)

    def _score_node(self, member: Member, job: Job, taken: int, slow: Collection[str], refusal: str) -> RankedNode:
        unfit = self.why_unfit(member)
        parts = {} if unfit else self._score_components(member, job, taken, slow)
        score = sum(WEIGHTS[name] * part for name, part in parts.items())
        return RankedNode(member.node, score, parts, unfit or refusal)

    def why_unfit(self, member: Member) -> str:
        """Why a node gets no jobs; "" when it does."""
        if member.draining:
            return "draining"
        if not member.is_real:
            return describe_implausible_member(member)
        return "it has no cores for jobs" if not member.cores else self._unfit.get(member.node, "")

    def _score_components(self, member: Member, job: Job, taken: int, slow: Collection[str]) -> Mapping[str, float]:
        outcomes = self._records.get(member.node, JobOutcomeCounts())
        busy_cores = taken + self._busy.get(member.node, 0)
        return {
            "throughput": WITHOUT_GPU if member.node in slow else self._relative_speed(member.node, job),
            "reliability": 1 - outcomes.failed / (outcomes.done + outcomes.failed + PRIOR_JOBS),
            "free": max(0.0, 1 - busy_cores / member.cores),
            "locality": self._locality_score(member.node, job),
        }

    def speed_of(self, node: str) -> float | None:
        """Return a node's mean speed relative to the fastest node, or None if none of its jobs was measured."""
        speeds = [by_node[node] for by_node in self._speeds.values() if node in by_node]
        return sum(speeds) / len(speeds) if speeds else None

    def _relative_speed(self, node: str, job: Job) -> float:
        return self._speeds.get((speed_category(job.kind), job.game), {}).get(node, 1.0)

    def _cpu_only_nodes(self, job: Job, with_gpu: Collection[str] | None) -> frozenset[str]:
        """The nodes on which a net would compute on cores while others have a GPU free.

        A node without GPUs is not among them when its speed was measured and so was that of a node with a free GPU:
        then the measured speed counts.
        """
        members = self._state.members
        measured = self._speeds.get((speed_category(job.kind), job.game), {})
        with_gpu = {member.node for member in members.values() if member.gpus} if with_gpu is None else set(with_gpu)
        if not with_gpu:
            return frozenset()
        slow_nodes = members.keys() - with_gpu
        if not with_gpu.isdisjoint(measured):
            slow_nodes -= {node for node in measured if node in members and not members[node].gpus}
        return frozenset(slow_nodes)

    def _locality_score(self, node: str, job: Job) -> float:
        """The share of a training run's games, or of another job's nets, that the node produced itself."""
        if isinstance(job.task, tasks.TrainingTask):
            learner = self._state.learner(job.game)
            if job.game not in self._games:
                self._games[job.game] = learner.total_data.games
            return learner.data[node].games / max(1, self._games[job.game]) if node in learner.data else 0.0
        trainers = [self._trainers.get(net) for net in tasks.required_nets(job.task)]
        return sum(trainer == node for trainer in trainers) / len(trainers) if trainers else 1.0

    def _record_finished_job(self, job: Job) -> None:
        if job.node is None:
            return
        if job.node not in self._records:
            self._records[job.node] = JobOutcomeCounts()
        outcomes = self._records[job.node]
        if job.status is JobStatus.SUCCEEDED:
            outcomes.done += 1
        elif job.status in BLAMED:
            outcomes.failed += 1
        if job.outcome is not None and job.outcome.kind == "training":
            self._trainers.setdefault(job.outcome.candidate, job.node)

        rate = job_throughput(job, self._helped.get(job.id, 0))
        if rate is not None:
            node_rates = self._rates.setdefault((speed_category(job.kind), job.game), {}).setdefault(job.node, [])
            if len(node_rates) < MEASURED_JOBS:
                node_rates.append(rate)


def relative_node_speeds(rates: Mapping[str, list[float]]) -> Mapping[str, float]:
    """The median rate of each node, as a share of the highest one."""
    medians = {node: median(node_rates) for node, node_rates in rates.items()}
    fastest = max(medians.values())
    return {node: rate / fastest for node, rate in medians.items()}


def speed_category(kind: str) -> str:
    """The group of kinds whose speeds are comparable: gauntlets, parts, canaries and ratings all play matches."""
    return "match" if kind in MATCH_KINDS else kind


def job_throughput(job: Job, helped: int = 0) -> float | None:
    """Work per second and core of a job that succeeded; None where that cannot be measured.

    `helped` are games of a gauntlet that other nodes have played: they do not count as this job's work.
    """
    if job.status is not JobStatus.SUCCEEDED or job.started_at is None or job.ended_at is None:
        return None
    took_s = job.ended_at - job.started_at
    work = _work_done(job) - helped
    return work / took_s / job.cores if work > 0 and took_s >= MEASURED_MIN_S else None


def _work_done(job: Job) -> int:
    """The amount of work in a job: games, or steps of a training run."""
    match job.outcome:
        case tasks.TrainingOutcome() as outcome:
            return outcome.steps
        case tasks.SelfplayOutcome() | tasks.GauntletPartOutcome() as outcome:
            return sum_plausible_counts((outcome.games,), "games")
        case tasks.GauntletOutcome() as outcome:
            return sum_plausible_counts((matchup.games for matchup in outcome.rows), "games")
    return job.task.games if isinstance(job.task, tasks.CanaryTask) else 0
