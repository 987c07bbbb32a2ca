"""The cluster simulator: the shipped deciders and reducer in virtual time, with fake nodes.

    sim = ClusterSim(SimPlan(seed=7, settings=settings, nodes={"a": 4}))
    sim.run(3600)

It answers questions of money and size, which need hours or hundreds of machines; tests/virtual has the random faults.
After every command, invariants.py checks the state. One seed replays everything.

Its parts run the shipped rules for games (shards.py), nets (nets.py), audits (verification.py) and renting (fleet.py).
night.py, scale.py, large_cluster.py and rental_runs.py are scenarios for it.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

import numpy as np

from managers.cluster.contacts import ContactTracker
from managers.cluster.unreliable_members import UnreliableMemberTracker
from managers.deciders.decision import Decision
from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.learning.promotion_controller import PromotionController
from managers.deciders.learning.rating_scheduler import RatingScheduler
from managers.deciders.learning.rollback_manager import RollbackManager
from managers.deciders.learning.shadow_tournament import ShadowTournament
from managers.deciders.learning.starting_net import build_bundled_promotion
from managers.deciders.scheduling.free_capacity import ReportedCapacity
from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.job_reaper import expire_silent_leases
from managers.deciders.scheduling.queue_populator import QueuePopulator
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.deciders.scheduling.training_groups import decide_helper_jobs
from managers.learning_loop import PASS_S, ROLLBACK_S
from managers.runtime.condition import Condition
from managers.runtime.live_settings import LiveSettings
from managers.state.cluster_state import ClusterState, CommandResult, TransitionKind, is_large_cluster
from managers.state.commands import (
    AddNet,
    CommandEnvelope,
    CommandPayload,
    Promote,
    decode,
    encode,
)
from managers.state.reducers.apply_command import apply
from managers.state.state_machine import StateMachine
from p2p.exchange.replication.placement import LiveNodes
from ringrift_core.config.schema import Settings
from ringrift_core.players.ladder import EXPERT_ELOS
from tests.sim.cluster.fake_node import FakeNode
from tests.sim.cluster.invariants import InvariantChecker
from tests.sim.cluster.leader_load import LeaderLoad
from tests.sim.cluster.machine_speeds import UniformMachines
from tests.sim.cluster.nets import NetPlacement
from tests.sim.cluster.shards import ShardPlacement
from tests.sim.cluster.timeline import Timeline
from tests.sim.cluster.verification import Verification
from tests.support.nodes.no_gossip import NoGossip

BEGAN_AT = 1.7e9  # unix seconds at virtual time 0
LOOK_S = 30.0  # between two looks of a decider that nobody wakes
WAKE_S = 6.0  # within which a decider looks after something has changed
REST_S = 120.0  # between two looks of the rollback at a configuration without new games: they cost milliseconds
FOLLOW_UP_S = 3.0  # time for the commands of one decider to take effect
HISTORY_JOBS = 5  # finished jobs of each game and kind that a simulation in rounds keeps
UNWOKEN_S = {"AUTO_PROMOTION": PASS_S, "ROLLBACK": ROLLBACK_S}  # real intervals of deciders that changes do not wake
NEW_NET = {TransitionKind.CURRENT_CHANGED, TransitionKind.CHAMPION_PROMOTED, TransitionKind.CHAMPION_ROLLED_BACK}
WOKEN_BY_SELFPLAY = {
    TransitionKind.JOB_QUEUED: ("DISPATCHER",), TransitionKind.JOB_LEASED: (), TransitionKind.JOB_STARTED: (),
}  # fmt: skip
Decide = Callable[[ClusterState, float], Decision]


@dataclass(frozen=True, slots=True)
class SimPlan:
    """What is simulated."""

    seed: int
    settings: Settings
    nodes: Mapping[str, int] = field(default_factory=lambda: {"a": 4})  # cores by name
    without: frozenset[str] = frozenset()  # deciders that are left out
    gpus: Mapping[str, int] = field(default_factory=dict)  # by name; none where nothing is said
    memory_bytes: Mapping[str, int] = field(default_factory=dict)  # the same; 0: the node does not say
    machines: UniformMachines = field(default_factory=UniformMachines)
    write_s: tuple[float, float] = (0.01, 0.3)  # the least and the most that a command takes
    wake_s: float = WAKE_S
    polled_s: Mapping[str, float] = field(default_factory=dict)  # deciders that only run at this interval, for speed
    round_trip_s: float = 0.0
    lan_mbit: float = 10_000  # of `training.trusted_network`, in which all own nodes are
    coarseness: int = 1  # factor on the intervals of shards, audit polls and the efficiency meter, for speed
    round_s: float = 0.0  # if set, the deciders run together at this interval and on a shorter job history, for speed
    is_checked: bool = True  # False: no checks after commands and no history, for speed


class ClusterSim(Timeline):
    """One simulated cluster; virtual time begins at 0. Its first node is the owner's, and leads."""

    def __init__(self, plan: SimPlan) -> None:
        super().__init__()
        self.plan = plan
        self.settings = plan.settings
        self.rng = np.random.default_rng(plan.seed)
        self.machine = StateMachine()
        self.state = ClusterState()
        self.world = plan.machines.world(plan.seed)
        self.checks = InvariantChecker(plan.settings, self.world)
        self.waits: dict[str, tuple[Condition, ...]] = {}
        self.history: list[tuple[float, CommandEnvelope, CommandResult]] = []
        self.nodes = {
            name: FakeNode(self, name, cores, plan.machines, plan.gpus.get(name, 0), plan.memory_bytes.get(name, 0))
            for name, cores in plan.nodes.items()
        }
        self.owner = next(iter(self.nodes.values()))
        self.living = LiveNodes(self.owner.name, frozenset({self.owner.name}))  # as the leader last saw them
        self.load, self.verification = LeaderLoad(self), Verification(self)
        self.shards, self.nets = ShardPlacement(self), NetPlacement(self)
        self.people = SimProposer(self, "people")
        self.control = SimLeader(self)
        for node in self.nodes.values():
            node.begin()
        if plan.settings.selfplay.bootstrap == "expert":
            for game in plan.settings.games:
                self._adopt_bundled_net(game)
        if plan.round_s:
            self.every(plan.round_s, self._shorten_job_history)

    # ---- time ----

    def now(self) -> float:
        """The loop's clock: unix seconds that never fall."""
        return BEGAN_AT + self.t

    # ---- the state ----

    def apply(self, content: bytes) -> CommandResult:
        """Bring a command to the state, as the log does."""
        command, before = decode(content), self.state
        self.state, result = apply(before, command)
        if self.plan.is_checked:
            self.checks.applied(before, command, self.state, result)
            self.history.append((self.t, command, result))
        self.load.record_command(result)
        self._notify(result)
        return result

    def _notify(self, result: CommandResult) -> None:
        """Wake the deciders, and the nodes that a command concerns."""
        if result.accepted and not self.plan.round_s:
            self.control.wake(result)
        elif any(change.what is TransitionKind.JOB_SUCCEEDED for change in result.transitions):
            self.control.refill()
        for change in result.transitions:
            if change.job is not None and change.node in self.nodes:
                self.nodes[change.node].wake(change.job)
            if change.what in NEW_NET:
                self.nets.distribute(change.game)
            elif change.what in {TransitionKind.HALTED, TransitionKind.RESUMED}:
                for node in self.nodes.values():
                    node.wake()

    def _shorten_job_history(self) -> None:
        counts = Counter()
        kept = []
        for job in reversed(self.state.jobs.finished.values()):
            counts[job.game, job.kind] += 1
            if counts[job.game, job.kind] <= HISTORY_JOBS:
                kept.append(job)
        jobs = self.state.jobs.model_copy(update={"finished": {job.id: job for job in reversed(kept)}})
        self.state = self.state.model_copy(update={"jobs": jobs})

    def update_living(self, silent: Mapping[str, str]) -> None:
        """Recompute who keeps copies, and replace those of nodes that have gone."""
        members, before = self.state.members, self.living
        nodes = frozenset(name for name, node in self.nodes.items() if node.joined and name in members) - set(silent)
        nodes, draining = nodes | {self.owner.name}, frozenset(name for name in nodes if members[name].draining)
        if (nodes, draining) != (before.nodes, before.draining):
            guests = frozenset(filter(self.state.is_known_guest, nodes))
            audited = frozenset(name for name in guests if self.nodes[name].is_audited)
            on_ring = nodes if is_large_cluster(self.state) else frozenset()
            self.living = LiveNodes(self.owner.name, nodes, guests, draining, guests, on_ring, audited)
            for name in sorted(before.non_draining - self.living.non_draining):
                self.shards.hand_over(self.nodes[name])

    def _adopt_bundled_net(self, game: str) -> None:
        name = self.world.brought(f"{game}/bundled", EXPERT_ELOS[game])
        size_bytes = self.world.size_bytes(name, game)
        net = AddNet(game=game, sha256=name, size_bytes=size_bytes, version=1, parent=None, samples_total=900_000)
        self.people.propose(net)  # the files of the bundled nets record up to 2.2 million draws
        self.people.propose(build_bundled_promotion(self.state.learner(game), name))

    def force(self, game: str, elo: float) -> str:
        """A person brings a net and makes it champion at once."""
        name = self.world.brought(f"{game}/{self.t}", elo)
        self.people.propose(AddNet(game=game, sha256=name, size_bytes=1, version=99, parent=None))
        champion = self.state.learner(game).champion
        self.people.propose(Promote(game=game, candidate=name, expected=champion, how="manual", reason="a person"))
        return name


class SimProposer:
    """Asks for one command after the other, each until there is an answer, as the real `Proposer` does."""

    def __init__(self, sim: ClusterSim, name: str, reachable: Callable[[], bool] = lambda: True) -> None:
        self._sim = sim
        self._name = name
        self._reachable = reachable
        self._sequence = 0
        self._queue: list[tuple[CommandPayload, Callable[[CommandResult], None]]] = []
        self._asking = False
        self.ended = False  # nobody asks any more; what was sent may still arrive
        self.is_fenced = False  # a new leader has begun its epoch, so the state would refuse what still arrives

    @property
    def busy(self) -> bool:
        """Whether something is asked that has no answer yet."""
        return bool(self._queue)

    def propose(self, body: CommandPayload, then: Callable[[CommandResult], None] = lambda _: None) -> None:
        """Ask, and go on with the answer."""
        self._queue.append((body, then))
        if not self._asking:
            self._next()

    def _next(self) -> None:
        self._asking = bool(self._queue)
        if not self._queue:
            return
        self._sequence += 1
        command = CommandEnvelope(
            client=self._name,
            sequence=self._sequence,
            at=self._sim.now(),
            body=self._queue[0][0],
        )
        content = encode(command)
        self._sim.after(float(self._sim.rng.uniform(*self._sim.plan.write_s)), lambda: self._arrive(content))

    def _arrive(self, content: bytes) -> None:
        if self.is_fenced:
            return
        if not self._reachable():
            self._again(content)
            return
        result = self._sim.apply(content)
        if not self.ended:
            _, then = self._queue.pop(0)
            then(result)
            self._next()

    def _again(self, content: bytes) -> None:
        if not self.ended:
            self._sim.after(float(self._sim.rng.uniform(0.5, 15)), lambda: self._arrive(content))


class SimLeader:
    """Whoever decides: the deciders, each looking at its own pace, and what they want carried out."""

    def __init__(self, sim: ClusterSim) -> None:
        self._sim = sim
        self._life = 0
        self._due: dict[str, float] = {}
        self._machines: Mapping[str, ReportedCapacity] = {}  # as their heartbeats say
        self._settled: dict[str, tuple[object, float]] = {}
        self._clients: dict[str, SimProposer] = {}
        self._former_clients: list[SimProposer] = []
        self.restart()

    def restart(self) -> None:
        """All that it remembers is gone; what was asked for may arrive until the new leader first decides."""
        sim, settings = self._sim, self._sim.settings
        self._life += 1
        for client in self._clients.values():
            client.ended = True
            self._former_clients.append(client)
        scheduler = SelfplayScheduler(settings)
        populator = QueuePopulator(settings, scheduler)
        self._silence = ContactTracker(standstill_s=2 * max(LOOK_S, sim.plan.round_s))
        self._dispatcher = Dispatcher(settings, scheduler, lambda: self._reliance.quarantined)
        self._reliance = UnreliableMemberTracker(LiveSettings(settings), lambda: sim.t)
        self.silent: dict[str, str] = {}
        self._rollback = RollbackManager(settings, lambda: sim.verification.withdrawn)
        self._deciders: dict[str, Decide] = {
            "QUEUE_POPULATOR": lambda state, now: populator.decide(state, now, self.silent, self._machines),
            "TRAINING_COORDINATOR": TrainingCoordinator(settings).decide,
            "RUN_HELPER": partial(decide_helper_jobs, settings),
            "FEEDBACK_LOOP": FeedbackLoopController(settings).decide,
            "SHADOW_TOURNAMENT": ShadowTournament(settings, lambda: sim.verification.withdrawn).decide,
            "RATINGS": RatingScheduler(settings).decide,
            "AUTO_PROMOTION": PromotionController(
                LiveSettings(settings), lambda _, stem: sim.world.results[stem], sim.verification.find_promotion_blocker
            ).decide,
            "ROLLBACK": self._roll_back,
            "DISPATCHER": self._dispatch_jobs,
            "JOB_REAPER": self._reap,
        }
        for name in sim.plan.without:
            self._deciders.pop(name, None)
        self._clients = {name: SimProposer(sim, f"{name}/{self._life}") for name in self._deciders}
        for name in self._deciders:
            self._look_by(name, self._life, float(sim.rng.uniform(0, sim.plan.wake_s)))

    def wake(self, result: CommandResult) -> None:
        """Something has changed: the deciders that it may concern run soon, each at its own pace."""
        wake_s = self._sim.plan.wake_s
        first = result.transitions[0] if len(result.transitions) == 1 else None
        names = self._deciders
        if first is not None and first.what is TransitionKind.DATA_COUNTED:
            names = ("TRAINING_COORDINATOR",)
        elif first is not None and (first.job or "").startswith("selfplay"):
            names = WOKEN_BY_SELFPLAY.get(first.what, ("QUEUE_POPULATOR", "DISPATCHER"))
        elif first is not None and first.what is TransitionKind.JOB_MEASURED:
            names = ("RUN_HELPER",)
        elif first is not None and (first.job or "").startswith("helper"):
            names = WOKEN_BY_SELFPLAY.get(first.what, names)
        for name in names:
            if self._due.get(name, 0.0) > self._sim.t + wake_s and name not in self._sim.plan.polled_s:
                self._look_by(name, self._life, float(self._sim.rng.uniform(0.05, wake_s)))

    def refill(self) -> None:
        """A job has ended between two rounds. A real leader gives its GPU or core the next job at once."""
        self._look_by("QUEUE_POPULATOR", self._life, FOLLOW_UP_S)
        self._look_by("DISPATCHER", self._life, 2 * FOLLOW_UP_S)

    def _look_by(self, name: str, life: int, delay_s: float) -> None:
        due = self._due[name] = self._sim.t + delay_s
        self._sim.after(delay_s, lambda: self._look(name, life, due))

    def _look(self, name: str, life: int, due: float) -> None:
        if life != self._life or self._due[name] != due:
            return  # another life, or another look comes sooner
        while self._former_clients:
            self._former_clients.pop().is_fenced = True
        plan = self._sim.plan
        delay_s = plan.polled_s.get(name, LOOK_S)
        if plan.round_s:
            delay_s = plan.round_s - self._sim.t % plan.round_s
        self._look_by(name, life, delay_s)
        if self._clients[name].busy:
            return
        if name in {"QUEUE_POPULATOR", "DISPATCHER"}:
            self._machines = {node.name: node.machine() for node in self._sim.nodes.values() if node.reachable}
        if name == "JOB_REAPER":
            self._listen()
        with self._sim.load.measure(name, UNWOKEN_S.get(name, PASS_S), wakes=name not in UNWOKEN_S):
            decision = self._deciders[name](self._sim.state, self._sim.now())
        self._sim.waits[name] = decision.waits
        for body in decision.commands:
            self._clients[name].propose(body)

        # Within a round, cancelled jobs are replaced and queued ones are assigned.
        if plan.round_s and any(body.kind != "assign" for body in decision.commands):
            self._look_by("DISPATCHER", life, 2 * FOLLOW_UP_S)
            if any(body.kind == "cancel" for body in decision.commands):
                self._look_by("QUEUE_POPULATOR", life, FOLLOW_UP_S)

    def _dispatch_jobs(self, state: ClusterState, now: float) -> Decision:
        return self._dispatcher.decide(state, now, self.silent, self._machines)

    def _listen(self) -> None:
        sim = self._sim
        self._silence.update(sim.state, NoGossip(), sim.t)
        for node in sim.nodes.values():
            if node.reachable:
                self._silence.record_contact(node.name, node.session, sim.t)
        silent_s = self._silence.silent_longer_than(sim.settings.jobs.lease_seconds, sim.state, sim.t)
        self.silent = {node: f"silent for {for_s:.0f} s" for node, for_s in silent_s.items()}
        sim.update_living(self.silent)

    def _reap(self, state: ClusterState, _now: float) -> Decision:
        withdrawn = dict.fromkeys(self._sim.verification.withdrawn, "it failed an audit")
        return expire_silent_leases(state, self.silent) + self._reliance.drain_suspects(state, withdrawn)

    def _roll_back(self, state: ClusterState, now: float) -> Decision:
        """As the shipped decider, but only those of whom something was seen, and the others after a while."""
        due = {}
        for game, learner in state.learners.items():
            seen = (learner.reigns, learner.seen, learner.job_games, learner.held)
            known, at = self._settled.get(game, ((), 0.0))
            if seen != known or self._sim.t - at >= REST_S:
                self._settled[game] = seen, self._sim.t
                due[game] = learner
        return self._rollback.decide(state.model_copy(update={"learners": due}), now)
