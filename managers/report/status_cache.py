"""StatusCache: the latest status of a running node, and its recent activity.

It is rebuilt at regular intervals, and for requests at most once a second, however many there are.
"""

import asyncio
import os
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from typing import Protocol

from managers.cluster.backlogs import list_collecting_games
from managers.cluster.forwarded_conditions import LEADER_TYPES
from managers.cluster.game_rates import GamesPerHourMeter, NodeThroughputMeter
from managers.cluster.gpu_efficiency import RentedGpuEfficiencyMeter
from managers.cluster.heartbeat_table import NodesSnapshot
from managers.cluster.usage_records import GpuEfficiency
from managers.events.records import ActivityLine
from managers.events.transition_text import describe_transitions
from managers.pipeline import Pipeline
from managers.report import status_records
from managers.report.learning.live_curves import CurveSample, CurveSampler
from managers.report.node_status import StatusInputs, build_status_and_conditions, collect_job_activity
from managers.runtime.clock import SteadyClock
from managers.runtime.condition import Condition, dedupe_conditions, pick_top_conditions
from managers.runtime.health import Health, compute_health, degrades_health
from managers.runtime.service import ServiceStatus
from managers.state.cluster_state import ClusterState, CommandResult, is_large_cluster

SUSPENDED_S = 600.0  # a longer gap between two updates means that the machine was asleep
GAME_SETTINGS = frozenset({"games", "paused_games"})
# Risks to the state are reported only after this uptime, so that other nodes can join and copy it first.
SETTLED_S = 120.0
HEALTH_CONDITIONS_MAX = 12  # limits the size of `/health`, of which other nodes read at most 64 KiB
UNHEALTHY_NODES_MAX = 20  # `/health` names at most this many nodes
FRESH_S = 1.0  # a request may get a status that is up to this old
NODE_S = 0.5  # in a large cluster, the time between two unrequested rebuilds grows by this much per member
IDLE_AGE_MAX_S = 60.0
REFRESH_TIMEOUT_S = 1.0  # if a rebuild takes longer, the request gets the previous status
Monotonic = Callable[[], float]


class VoterSource(Protocol):
    """The voters as this node sees them (p2p/membership/voters/monitor.py)."""

    @property
    def current_voters(self) -> tuple[str, ...]:
        """The nodes that vote in the consensus."""

    @property
    def unresponsive_voters(self) -> tuple[str, ...]:
        """The voters that do not respond to this node."""


class NetworkObservations(Protocol):
    """What the parts of a node that talk to other nodes have observed (p2p/node/orchestrator.py)."""

    @property
    def voters(self) -> VoterSource:
        """The voters."""


class GameResumeTracker:
    """Tracks when each game resumed after a pause, halt or sleep, so that the break is not taken for a plateau."""

    def __init__(self) -> None:
        self._resumed_at: dict[str, float] = {}
        self._updated_at: float | None = None

    def update(self, state: ClusterState, active_games: Iterable[str], now: float) -> Mapping[str, float]:
        """Return when each active game resumed; games without a known pause are left out."""
        resumed_at = now
        if self._updated_at is None:  # only the history of settings shows pauses before this node started
            history = () if state.settings is None else state.settings.history
            changes = (revision.at for revision in history if GAME_SETTINGS & {*revision.before, *revision.after})
            resumed_at = max(changes, default=0.0)
        elif state.halt is not None or now - self._updated_at > SUSPENDED_S:
            self._resumed_at = {}
        self._resumed_at = {game: self._resumed_at.get(game, resumed_at) for game in active_games}
        self._updated_at = now
        return {game: at for game, at in self._resumed_at.items() if at}


class StatusCache:
    """Holds the status of a node; every method but `refresh` returns at once."""

    def __init__(
        self,
        pipeline: Pipeline,
        network: NetworkObservations,
        on_outcome: Callable[[ActivityLine], None],
        monotonic: Monotonic,
    ) -> None:
        """Build the first status. `on_outcome` is called with each new activity line."""
        self._pipeline = pipeline
        self._node = pipeline.node
        self._network = network
        self._on_outcome = on_outcome
        self._monotonic = monotonic
        self._started_at = monotonic()
        self._game_rates = defaultdict[str, GamesPerHourMeter](GamesPerHourMeter)
        self._samplers = defaultdict[str, CurveSampler](CurveSampler)
        self._node_rates = NodeThroughputMeter()
        self._efficiency = RentedGpuEfficiencyMeter()
        self._recent: deque[ActivityLine] = deque(maxlen=status_records.OUTCOMES_MAX)
        self._notes: tuple[str, ...] = ()
        self.addresses: tuple[str, ...] = ()  # the addresses on which the node listens
        self._unhealthy_nodes: tuple[str, ...] = ()
        self._executor = ThreadPoolExecutor(1, "status")
        self._refresh_lock = asyncio.Lock()
        self._built_at = self._started_at
        self._resume_times = GameResumeTracker()
        self._sampled: tuple[Condition, ...] = ()  # this node's conditions that are too costly to poll every second
        self._forwarded: tuple[Condition, ...] = ()  # the conditions that other members have reported
        self._node.conditions.add_source(lambda: self._sampled)
        self.status, self.content, _ = _build_and_encode(self._collect_inputs())
        pipeline.consensus.on_applied(self._on_applied)

    @property
    def state(self) -> ClusterState:
        """The replicated state as it is now."""
        return self._pipeline.consensus.state

    @property
    def voters(self) -> tuple[str, ...]:
        """The nodes that vote now."""
        return self._network.voters.current_voters

    def known_nodes(self) -> NodesSnapshot:
        """Return what this node currently knows about all nodes, including itself."""
        return self._known_nodes(self.health())

    def _known_nodes(self, own_health: Health) -> NodesSnapshot:
        now = self._node.clock()
        node = self._node.name
        snapshot = self._node.membership.nodes_snapshot(self.state, self._monotonic())
        # Gossip carries only a short health code, so a member that seems healthy may have forwarded a problem.
        degraded = {
            condition.node: f"degraded: {condition.message}"
            for condition in reversed(self._forwarded)
            if snapshot.health.get(condition.node, "ok") == "ok"
        }
        return replace(
            snapshot,
            outputs=self._node_rates.by_node(now),
            reports={**snapshot.reports, node: self._node.report},
            health={**snapshot.health, **degraded, node: own_health.summary},
            probed=self._node.status.probe_results,
        )

    def health(self) -> Health:
        """The health of the node now."""
        return self._health(self._node.service_statuses.values())

    def _health(self, services: Iterable[ServiceStatus]) -> Health:
        problem = self._pipeline.consensus.write_problem
        degrading_conditions = filter(degrades_health, self._node.conditions.observed)
        warnings = (condition.summary for condition in pick_top_conditions(degrading_conditions, HEALTH_CONDITIONS_MAX))
        return compute_health(
            services, problem, warnings, halted=self.state.halt is not None, nodes=self._unhealthy_nodes
        )

    def health_conditions(self) -> tuple[Condition, ...]:
        """Return the most important conditions of this node and, on the leader, of the other members."""
        conditions = dedupe_conditions((*self._node.conditions.active, *self._forwarded))
        return pick_top_conditions(conditions, HEALTH_CONDITIONS_MAX)

    def _collect_own_conditions(self) -> Iterator[Condition]:
        node = self._node
        yield from self._pipeline.conditions
        if self.uptime_s >= SETTLED_S:
            yield from node.status.state_risks
        yield from node.status.settings_conflicts
        for condition in node.machine.conditions:
            if condition.type not in LEADER_TYPES:  # the status derives those for all nodes
                yield condition.model_copy(update={"node": node.name})

    def add_permanent_note(self, text: str) -> None:
        """Add a note that stays in the status until the node stops."""
        self._notes = (*self._notes, text)

    async def refresh(self, older_than_s: float = 0.0) -> None:
        """Rebuild the status in a thread if it is old."""
        async with self._refresh_lock:
            started_at = self._monotonic()
            if started_at - self._built_at < older_than_s:
                return

            inputs = replace(self._collect_inputs(), before=self.status.games)
            building = asyncio.get_running_loop().run_in_executor(self._executor, _build_and_encode, inputs)
            self.status, self.content, derived = await building
            self._built_at = started_at
            self._node.conditions.set_derived(derived)

            for game in self.status.games:
                self._samplers[game.game].record(self.status.at, game, self.status.jobs)

    def curve_samples(self, game: str) -> tuple[CurveSample, ...]:
        """Return the samples of a game's live curves since this node started."""
        return self._samplers[game].samples if game in self._samplers else ()

    @property
    def idle_refresh_s(self) -> float:
        """The age that the status may reach while nobody requests it.

        Building a status costs more as the cluster grows, so the followers of a large cluster do it less often.
        """
        can_wait = is_large_cluster(self.state) and not self._node.is_leader
        return min(IDLE_AGE_MAX_S, NODE_S * len(self.state.members)) if can_wait else 0.0

    async def refresh_if_stale(self) -> None:
        """Rebuild a stale status for a request, and wait at most REFRESH_TIMEOUT_S for it."""
        if self._monotonic() - self._built_at < FRESH_S:
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(REFRESH_TIMEOUT_S):
                await self.refresh(FRESH_S)

    @property
    def uptime_s(self) -> float:
        """Seconds since the node started."""
        return self._monotonic() - self._started_at

    def close(self) -> None:
        """Stop the thread that builds the status."""
        self._executor.shutdown(wait=False, cancel_futures=True)

    def _collect_inputs(self) -> StatusInputs:
        pipeline = self._pipeline
        now = self._node.clock()
        self._record_selfplay_rates(now)

        self._sampled = tuple(self._collect_own_conditions())
        self._forwarded = pick_top_conditions(self._node.member_conditions, status_records.CONDITIONS_MAX)
        active_conditions = self._node.conditions.refresh()

        # The health lists the unhealthy nodes, so it is computed again below, once they are known.
        services = tuple(self._node.service_statuses.values())
        silent = self._node.down_nodes
        known_nodes = self._known_nodes(self._health(services))
        self._unhealthy_nodes = describe_unhealthy_nodes(silent, known_nodes.unfit)

        return StatusInputs(
            state=self.state,
            settings=self._node.settings,
            now=now,
            games=self._node.games,
            session=self._node.session,
            running=True,
            pid=os.getpid(),
            uptime_s=self.uptime_s,
            health=self._health(services),
            clock_apart_s=self._node.clock.machine_ahead_s if isinstance(self._node.clock, SteadyClock) else 0.0,
            services=services,
            waits=self._node.wait_conditions,
            conditions=(*self._node.conditions.observed, *self._forwarded),
            condition_since={condition.key: condition.since for condition in active_conditions},
            resumed_at=self._resume_times.update(self.state, self._node.settings.active_games, now),
            resources=self._node.machine.resources,
            work=collect_job_activity(pipeline),
            games_per_h={game: rate.games_per_h(now) for game, rate in self._game_rates.items()},
            games_spread={game: rate.range_per_h(now) for game, rate in self._game_rates.items()},
            recent=tuple(self._recent),
            events=pipeline.journal.latest(status_records.EVENTS_MAX),
            promotions=pipeline.promotion.accepted_tickets(status_records.REQUESTS_MAX),
            nets=pipeline.net_reports,
            silent=silent,
            withdrawn=frozenset(pipeline.files.guest_withdrawal_times()),
            known_nodes=known_nodes,
            voters=self.voters,
            missing_voters=self._network.voters.unresponsive_voters,
            addresses=self.addresses,
            notes=self._notes,
            missing=pipeline.files.game_counter.shards.missing,
            gpu_efficiency=self._measure_gpu_efficiency(known_nodes, self._node.silent_nodes),
            duties=self._node.duties.statuses,
        )

    def _measure_gpu_efficiency(self, known_nodes: NodesSnapshot, silent: Mapping[str, str]) -> GpuEfficiency | None:
        """Update and return the GPU efficiency.

        Only the leader has the heartbeats for this. Other nodes reset their measurement and return None.
        """
        if self._node.is_leader:
            withdrawn = self._pipeline.files.guest_withdrawal_times()
            collecting = list_collecting_games(self.state, self._node.settings)
            self._efficiency.record(self._monotonic(), self.state, known_nodes.reports, silent, withdrawn, collecting)
        else:
            self._efficiency = RentedGpuEfficiencyMeter()
        self._node.status.gpu_efficiency = self._efficiency.efficiency
        return self._efficiency.efficiency

    def _record_selfplay_rates(self, now: float) -> None:
        """Measure how fast the games of each configuration and of each node increase."""
        state = self.state
        playing_games = {
            job.game for job in state.jobs.active.values() if job.kind == "selfplay" and job.node is not None
        }
        for game in {*self._node.games, *self._game_rates}:
            self._game_rates[game].record(now, state.learner(game).total_data.games, is_playing=game in playing_games)
        self._node_rates.record(now, state)

    def _on_applied(self, _before: ClusterState, after: ClusterState, result: CommandResult) -> None:
        for outcome in describe_transitions(after, result):
            self.log_activity_line(outcome)

    def log_activity_line(self, outcome: ActivityLine) -> None:
        """Show a line in the terminal, the log and the status."""
        if outcome.weight != "step":
            self._recent.append(outcome)
        self._on_outcome(outcome)


def describe_unhealthy_nodes(silent: Mapping[str, str], unfit: Mapping[str, Condition]) -> tuple[str, ...]:
    """Describe the nodes that are silent or get no jobs, each with the reason and what to do."""
    remedy = "restart it, or remove it from the cluster (ringrift nodes remove)"
    reasons = {node: f"{silence}: {remedy}" for node, silence in silent.items()}
    reasons |= {node: condition.summary for node, condition in unfit.items()}
    return tuple(f"{node}: {reason}" for node, reason in sorted(reasons.items())[:UNHEALTHY_NODES_MAX])


def _build_and_encode(inputs: StatusInputs) -> tuple[status_records.NodeStatus, bytes, tuple[Condition, ...]]:
    status, derived = build_status_and_conditions(inputs)
    return status, status_records.encode_status(status), derived
