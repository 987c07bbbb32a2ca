"""Chooses the configuration and the net that selfplay plays next, and on which rented machines; pure.

A configuration's score is a weighted sum of five parts in [0, 1]: how stale its games are, how fast its Elo grows, its
curriculum weight, how few of its champion's games failed, and how many games the next training lacks. Scores become
shares with a floor each, and the next job goes to the configuration that is furthest behind its share. Nothing is
random, so the same state gives the same choice and no configuration starves. GPUs and cores are divided separately,
because a GPU plays a hundred times as fast.

Curriculum weights are computed from the state on each call and never stored. Through an exponential moving average,
each net moves the weight towards its maximum (promoted, passed) or its minimum (not passed, rolled back).

A machine downloads every new net of each configuration that it plays, and keeps its unfinished games for the next
turn. A rented one pays for both, so it plays as few configurations as possible and stays with them.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, islice, takewhile
from math import ceil

from managers.deciders.decision import backoff_condition, wait_condition
from managers.deciders.learning.final_tests import find_cutoff
from managers.deciders.learning.measured_gains import elo_gain_per_hour
from managers.deciders.learning.recipe import current_plan
from managers.deciders.learning.starting_net import bundled_net_wait
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.deciders.scheduling.training_limits import GPUS_PER_TRAINER
from managers.runtime.condition import Condition
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from managers.state.records.learners import Learner, NetStatus
from managers.state.records.members import Member
from managers.state.records.tasks import SelfplayOpponent, SelfplayTask
from ringrift_core.config.schema import Settings

IMPROVING = frozenset({NetStatus.PASSED, NetStatus.PROMOTED})
STAGNANT = frozenset({NetStatus.NOT_PASSED, NetStatus.ROLLED_BACK})
# A machine changes its configuration if the surpluses of two differ by more than this many machines; above 1, so that
# it does not move back.
IMBALANCE = 1.5
ENDED_JOBS_MAX = 2000  # this many ended jobs are searched for the game that an idle machine played last
STALE_H = 6.0  # age of the newest games at which staleness reaches 1
VELOCITY_ELO_PER_H = 100.0  # gain at which the Elo part reaches 1
OUTDATED_JOBS = 4  # a job that was queued with an earlier net ends after this many time slices
USAGE_WINDOW_S = 3600.0  # the shortest time for which past selfplay counts as received
# The window is also long enough for this many time slices of a configuration that gets the minimum share of one core.
USAGE_WINDOW_ROUNDS = 2.0
CORES_PER_GPU = 2  # the most that selfplay keeps for a GPU: one queues its work, and one writes its games
BOOTSTRAPPED = "enough games have been played for the first training run"

GameAssignment = Mapping[str, tuple[str, ...]]  # configurations by machine


@dataclass(frozen=True, slots=True)
class SelfplayJobTargets:
    """How many selfplay jobs a node should run."""

    gpu: int
    cpu: int


@dataclass(frozen=True, slots=True)
class SelfplayShareBalance:
    """The share that each configuration should have, and the core-seconds that it has had recently."""

    shares: Mapping[str, float]
    received: Mapping[str, float]

    def most_underserved(self, resting: Collection[str] = ()) -> str | None:
        """Return the configuration that is furthest behind its share, or None if all are `resting` (paused)."""
        total = max(0.0, sum(self.received.values())) + 1.0  # the extra second avoids a division by zero
        games = [game for game in self.shares if game not in resting]
        return max(games, key=lambda game: (self.shares[game] - self.received[game] / total, game), default=None)

    def with_core_seconds(self, game: str, core_seconds: float) -> "SelfplayShareBalance":
        """A copy in which a configuration has received this many core-seconds more, or less."""
        return replace(self, received={**self.received, game: self.received[game] + core_seconds})


class SelfplayScheduler:
    """Chooses configurations and writes selfplay tasks."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._training = TrainingCoordinator(settings)

    def get_hybrid_job_targets(self, member: Member) -> SelfplayJobTargets:
        """Plan one job with a net for each GPU, or for each core of a machine without GPUs."""
        if member.gpus and member.cores:
            return SelfplayJobTargets(gpu=member.gpus, cpu=0)
        return SelfplayJobTargets(gpu=0, cpu=member.cores)

    def reserved_cores(self, member: Member) -> int:
        """Cores that selfplay keeps on a node while other jobs wait; none on a node with a single core."""
        if member.cores < 2:
            return 0
        cores = min(member.cores - 1, ceil(self._settings.selfplay.minimum_share_of_cores * member.cores))
        return min(cores, CORES_PER_GPU * member.gpus) if member.gpus else cores

    def pick_weighted_config(self, state: ClusterState, now: float, resting: Collection[str] = ()) -> str | None:
        """The configuration that the next selfplay job plays; None when all of them are `resting`."""
        return self.share_balance(state, now).most_underserved(resting)

    def pick_config_per_node(self, state: ClusterState, now: float, unfit: Collection[str]) -> Mapping[str, str | None]:
        """The configuration that each member plays next; a rented machine plays one that is assigned to it."""
        assigned = self.assign_games_to_rentals(state, now, unfit)
        resting_games = {pause.game for pause in self.pause_conditions(state, now)}
        balances = {on_gpu: self.share_balance(state, now, on_gpu=on_gpu) for on_gpu in (False, True)}

        def pick(member: Member) -> str | None:
            balance = balances[member.gpus > 0]
            other_games = balance.shares.keys() - set(assigned.get(member.node, ()))
            return (
                balance.most_underserved(other_games)
                or balance.most_underserved(resting_games)
                or balance.most_underserved()
            )

        return {node: pick(member) for node, member in state.members.items()}

    def share_balance(self, state: ClusterState, now: float, *, on_gpu: bool = False) -> SelfplayShareBalance:
        """Compute each configuration's target share, and the selfplay that it has recently had on GPUs or on cores.

        Scans all nets and thousands of jobs, so call it once and then use `SelfplayShareBalance.with_core_seconds`.
        """
        games = self._settings.active_games
        if len(games) == 1:
            return SelfplayShareBalance({games[0]: 1.0}, {games[0]: 0.0})
        return SelfplayShareBalance(self.target_shares(state, now), self.recent_core_seconds(state, now, on_gpu=on_gpu))

    def assign_games_to_rentals(self, state: ClusterState, now: float, unfit: Collection[str]) -> GameAssignment:
        """The configurations that each rented machine plays; other machines play whichever has its turn."""
        working_nodes = (node for node, member in state.members.items() if member.cores and not member.draining)
        nodes = [node for node in working_nodes if node not in unfit and state.is_rented(node)]
        if not nodes or len(self._settings.active_games) <= 1:
            return {}
        resting_games = {wait.game for wait in self.pause_conditions(state, now)}
        resting_games.update(state.rental_paused_games)
        shares = {game: share for game, share in self.target_shares(state, now).items() if game not in resting_games}
        testable_shares = {game: share for game, share in shares.items() if now < find_cutoff(state, game)}
        return assign_games_to_nodes(state, nodes, testable_shares or shares)

    def pause_conditions(self, state: ClusterState, now: float) -> Iterator[Condition]:
        """Configurations that get no job now, and why."""
        failures_max = self._settings.safety.max_consecutive_failures
        for game in self._settings.active_games:
            if (pause := backoff_condition(state, game, "selfplay", now, failures_max)) is not None:
                yield pause
            elif (wait := bundled_net_wait(state, game, self._settings)) is not None:
                yield wait
            elif self.has_enough_bootstrap_games(state, game, now):
                training = backoff_condition(state, game, "training", now, failures_max)
                reason = BOOTSTRAPPED if training is None else f"{BOOTSTRAPPED}: {training.message}"
                yield wait_condition(game, "selfplay", reason)

    def target_shares(self, state: ClusterState, now: float) -> Mapping[str, float]:
        """The share of selfplay that each configuration should have; they sum to 1."""
        games = self._settings.active_games
        scores = {game: sum(self.score_components(state, game, now).values()) for game in games}
        floor = self._settings.scheduler.min_share_per_game(len(games))
        total = sum(scores.values())
        share_above_floors = 1.0 - floor * len(games)
        return {
            game: floor + share_above_floors * (scores[game] / total if total else 1 / len(games)) for game in games
        }

    def score_components(self, state: ClusterState, game: str, now: float) -> Mapping[str, float]:
        """The weighted parts of a configuration's score, by name; they explain its share."""
        weights = self._settings.scheduler.weights.normalised
        learner = state.learner(game)
        newest_game_at = learner.total_data.newest_at
        needed_games = current_plan(state, self._settings, game).run_games.value
        new_games = learner.untrained_data.games
        curriculum = self._settings.curriculum
        weight = curriculum_weight(learner, self._settings, now)
        weight_range = curriculum.weight_max - curriculum.weight_min

        staleness = min(1.0, max(0.0, now - newest_game_at) / 3600 / STALE_H) if newest_game_at else 1.0
        elo_velocity = min(1.0, max(0.0, elo_gain_per_hour(learner)) / VELOCITY_ELO_PER_H)
        relative_weight = (weight - curriculum.weight_min) / weight_range if weight_range else 0.5
        return {
            "staleness": weights.staleness * staleness,
            "elo_velocity": weights.elo_velocity * elo_velocity,
            "curriculum": weights.curriculum * relative_weight,
            "quality": weights.quality * _canary_success_rate(learner),
            "data_deficit": weights.data_deficit * max(0.0, 1 - new_games / needed_games),
        }

    @property
    def usage_window_s(self) -> float:
        """How long past selfplay counts.

        With a shorter window, some configurations would play twice before others have played once.
        """
        floor = self._settings.scheduler.min_share_per_game(len(self._settings.active_games))
        job_s = 60 * self._settings.selfplay.minutes_per_job
        return max(USAGE_WINDOW_S, USAGE_WINDOW_ROUNDS * job_s / floor) if floor else USAGE_WINDOW_S

    def recent_core_seconds(self, state: ClusterState, now: float, *, on_gpu: bool = False) -> Mapping[str, float]:
        """Core-seconds of selfplay per configuration within `usage_window_s`, with those that active jobs will take."""
        usage = dict.fromkeys(self._settings.active_games, 0.0)
        window_s = self.usage_window_s
        recent = takewhile(lambda job: now - (job.ended_at or 0.0) <= window_s, reversed(state.jobs.finished.values()))
        for job in (*state.jobs.active.values(), *recent):
            if job.kind == "selfplay" and job.game in usage and (job.gpus > 0) == on_gpu:
                usage[job.game] += self.core_seconds(job, now)
        return usage

    def core_seconds(self, job: Job, now: float) -> float:
        """Core-seconds that a job has taken; for one that has not ended, at least those of its planned time."""
        slice_s = 60 * self._settings.selfplay.minutes_per_job
        if job.ended_at is None:
            started = now if job.started_at is None else job.started_at
            return job.cores * max(slice_s, now - started)
        if job.started_at is None:
            return 0.0
        # Few jobs run longer than this, unless their machine was asleep or the cluster was stopped.
        return job.cores * min(OUTDATED_JOBS * slice_s, job.ended_at - job.started_at)

    def has_enough_bootstrap_games(self, state: ClusterState, game: str, now: float) -> bool:
        """Whether the heuristic has played enough for the first net: more games would crowd out those of that net."""
        selfplay = self._settings.selfplay
        learner = state.learner(game)
        return (
            selfplay.bootstrap == "heuristic"
            and learner.current is None
            and learner.untrained_data.games >= max(1, selfplay.bootstrap_games)
            and self._training.data_shortage_reason(state, game, now) is None
        )

    def choose_model(self, state: ClusterState, game: str) -> str:
        """The player of a configuration's selfplay: its current net; before there is one, "heuristic" or "random"."""
        learner = state.learner(game)
        if learner.player is not None:
            return learner.player
        return "random" if self._settings.selfplay.bootstrap == "none" else "heuristic"

    def choose_sims(self, state: ClusterState, game: str) -> int:
        """Simulations of a full search in a configuration's selfplay."""
        if state.learner(game).current is None:
            return self._settings.selfplay.bootstrap_sims
        return current_plan(state, self._settings, game).sims.value

    def build_task(self, state: ClusterState, game: str) -> SelfplayTask:
        """The task of a selfplay job of a configuration that is queued now."""
        selfplay = self._settings.selfplay
        learner = state.learner(game)
        model = self.choose_model(state, game)
        is_bootstrap = learner.current is None
        plan = current_plan(state, self._settings, game)

        opponents = []
        if not is_bootstrap and selfplay.heuristic_share:
            opponents.append(("heuristic", selfplay.heuristic_share))
        if not is_bootstrap and selfplay.previous_share and learner.rollback_target:
            opponents.append((learner.rollback_target, selfplay.previous_share))

        task = SelfplayTask(
            game=game,
            model=model,
            sims=self.choose_sims(state, game),
            cheap_sims=None if is_bootstrap else selfplay.cheap_sims,
            full_share=None if is_bootstrap else plan.full_share,
            opening_max=selfplay.opening_max,
            drawn_decisions=selfplay.drawn_decisions,
            opponents=tuple(SelfplayOpponent(model=name, share=share) for name, share in opponents),
        )
        search_version = plan.search_version.value
        if is_bootstrap or search_version == 1:
            return task
        return task.model_copy(update={"search_version": search_version, "target_weight": selfplay.target_weight})


def curriculum_weights(state: ClusterState, settings: Settings, now: float) -> Mapping[str, float]:
    """The weight of each configuration."""
    return {game: curriculum_weight(state.learner(game), settings, now) for game in settings.games}


def curriculum_weight(learner: Learner, settings: Settings, now: float) -> float:
    """The weight of one configuration; a net counts from the first rebalancing after it was made."""
    curriculum = settings.curriculum
    weight = 1.0
    if not curriculum.adaptive:
        return weight
    rebalanced_at = now - now % curriculum.rebalance_seconds
    counted_statuses = IMPROVING | STAGNANT
    for net in learner.nets.values():
        if net.at > rebalanced_at or net.status not in counted_statuses:
            continue
        target = curriculum.weight_max if net.status in IMPROVING else curriculum.weight_min
        weight += curriculum.ema_alpha * (target - weight)
    return weight


def assign_games_to_nodes(state: ClusterState, nodes: Sequence[str], shares: Mapping[str, float]) -> GameAssignment:
    """Give each machine one configuration, in proportion to `shares` and with at least one machine for each.

    If there are fewer machines than configurations, the configurations are divided evenly.
    """
    games = tuple(shares)
    if len(games) <= 1:
        return dict.fromkeys(nodes, games) if games else {}
    if len(nodes) < len(games):
        return _divide_games(state, nodes, games)

    # Machines keep the game that they played last. The others join the game that is furthest behind.
    last_games = _last_played_game_by_node(state, set(nodes))
    targets = _divide_machines(len(nodes), shares)
    nodes_by_game = {game: [node for node in nodes if last_games.get(node) == game] for game in games}

    def surplus(game: str) -> float:
        """How many machines a game has beyond its share. A game without any is furthest behind."""
        return len(nodes_by_game[game]) - targets[game] if nodes_by_game[game] else -float("inf")

    for node in nodes:
        if last_games.get(node) not in nodes_by_game:
            nodes_by_game[min(games, key=surplus)].append(node)

    # Move machines only while the imbalance is large, since each move loses unfinished games.
    while donors := [game for game in games if len(nodes_by_game[game]) > 1]:
        ahead = max(donors, key=surplus)
        behind = min(games, key=surplus)
        if surplus(ahead) - surplus(behind) <= IMBALANCE:
            break
        nodes_by_game[behind].append(nodes_by_game[ahead].pop())
    return {node: (game,) for game in games for node in nodes_by_game[game]}


def _divide_games(state: ClusterState, nodes: Sequence[str], games: Sequence[str]) -> GameAssignment:
    """Divide games evenly among fewer machines. A game stays where it played last, so that a new machine stops none."""
    hosts: dict[str, str] = {}  # by game, the most recently played first
    for job in _recent_selfplay_jobs(state):
        if job.node is not None and job.node in nodes and job.game in games:
            hosts.setdefault(job.game, job.node)
            if len(hosts) == len(games):
                break

    hosted = [[game for game, host in hosts.items() if host == node] for node in nodes]
    for game in games:
        if game not in hosts:
            min(hosted, key=len).append(game)
    while len(most := max(hosted, key=len)) > len(fewest := min(hosted, key=len)) + 1:
        fewest.append(most.pop())
    return dict(zip(nodes, map(tuple, hosted), strict=True))


def _divide_machines(machines: int, shares: Mapping[str, float]) -> dict[str, float]:
    """Divide machines by shares, but give no game more than one trainer can use while another game has fewer."""
    machines_max = max(GPUS_PER_TRAINER, machines / len(shares))
    targets: dict[str, float] = {}
    for game in sorted(shares, key=shares.__getitem__, reverse=True):
        shares_left = sum(share for other, share in shares.items() if other not in targets)
        fraction = shares[game] / shares_left if shares_left else 1 / (len(shares) - len(targets))
        targets[game] = min(machines_max, fraction * (machines - sum(targets.values())))
    return targets


def _last_played_game_by_node(state: ClusterState, nodes: Collection[str]) -> dict[str, str]:
    played: dict[str, str] = {}
    for job in _recent_selfplay_jobs(state):
        if job.node is not None and job.node in nodes:
            played.setdefault(job.node, job.game)
            if len(played) == len(nodes):
                break
    return played


def _recent_selfplay_jobs(state: ClusterState) -> Iterator[Job]:
    """The active selfplay jobs and then the ended ones, each the latest first."""
    ended = islice(reversed(state.jobs.finished.values()), ENDED_JOBS_MAX)
    return (job for job in chain(reversed(state.jobs.active.values()), ended) if job.kind == "selfplay")


def _canary_success_rate(learner: Learner) -> float:
    """The share of the champion's canary games that did not fail; 1 before there are any."""
    games = sum(job.games for job in learner.job_games)
    return 1.0 - sum(job.failed for job in learner.job_games) / games if games else 1.0
