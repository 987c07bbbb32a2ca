"""A leader in memory behind the real handlers, the deciders that it runs, and a count of how much they do.

async with deceived() as leader:
    await leader.post("/cluster/heartbeat", "w", body)      # as the member w; whether it was taken
    leader.decide()                                         # one pass of every decider, carried out
"""

import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from types import FrameType, SimpleNamespace
from typing import Any

from managers.cluster.heartbeat_table import reported_capacities
from managers.cluster.membership import Membership
from managers.deciders.decision import Decision
from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.learning.promotion_controller import PromotionController
from managers.deciders.learning.rollback_manager import RollbackManager
from managers.deciders.learning.shadow_tournament import ShadowTournament
from managers.deciders.scheduling.gauntlet_splitter import GauntletSplitter
from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.queue_populator import QueuePopulator
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler, curriculum_weights
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.deciders.voter_policy import VoterPolicy, describe_voter_shortage
from managers.events.event_router import EventRouter
from managers.events.publishers import NodeEventPublisher
from managers.events.transition_text import describe_transitions
from managers.jobs.job_manager import NodeIdentity
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.status_records import encode_status
from managers.runtime.live_settings import LiveSettings
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandEnvelope, CommandPayload, InitClusterId, Join, TakeRole, encode
from managers.state.records.members import LEADER
from managers.state.state_machine import StateMachine
from p2p.api.auth_middleware import SENDER
from p2p.api.peer.consensus import watch_and_propose_handlers
from p2p.api.peer.liveness import gossip_handlers, heartbeat_handlers
from p2p.api.prometheus_collector import NodeMetricsCollector
from p2p.api.request_metrics import NO_REQUESTS
from p2p.api.routes import find_route
from p2p.membership.join.admission import JoinAdmission, JoinRefusedError, sign_join_request
from p2p.membership.liveness.event_broadcast import EventBroadcaster
from p2p.membership.liveness.event_signing import EventSigner
from p2p.membership.liveness.heartbeat_sender import Clocks
from p2p.transport.client.signed_calls import UnreachableError
from p2p.transport.server.error_responses import RequestError
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import SelfplaySettings
from ringrift_core.errors import RulesError, StorageError
from tests.support.nodes.in_process_mesh import CLUSTER, node_key
from tests.support.nodes.lone_node import StubNode
from tests.support.nodes.no_gossip import NoGossip

GAME = "hex8_2p"
BEGAN_AT = 1.7e9
STEP_S = 2.0  # between two messages
SESSION = int(1000 * BEGAN_AT)


class TooMuchWorkError(Exception):
    """A decider called more functions than it may."""


class CallBudget:
    """Counts the calls of functions while it is entered; a decider that goes on for ever ends at `most`."""

    def __init__(self, most: float) -> None:
        self.most, self.calls = most, 0

    def __enter__(self) -> "CallBudget":
        sys.setprofile(self._count)
        return self

    def __exit__(self, *_error: object) -> None:
        sys.setprofile(None)

    def _count(self, _frame: FrameType, event: str, _argument: object) -> None:
        self.calls += event in {"call", "c_call"}
        if self.calls > self.most:
            raise TooMuchWorkError(f"more than {self.most:.0f} calls")


class InMemoryConsensus:
    """The consensus of the leader: a state in memory, and what every node derives from each command."""

    def __init__(self, router: EventRouter) -> None:
        self.machine = StateMachine()
        self.state = ClusterState()
        self.version = 0
        self.events = NodeEventPublisher(router, "v", lambda: 0.0)
        self.longest = 0  # bytes of a command that was accepted

    async def changed(self, version: int, _timeout_s: float) -> int:
        return max(self.version, version)

    async def propose(self, content: bytes, _timeout_s: float) -> CommandResult:
        return self.apply(content)

    def apply(self, content: bytes) -> CommandResult:
        before = self.state
        self.state, result = self.machine.apply(before, content)
        self.version += 1
        self.events.publish_transitions(before, self.state, result)
        for line in describe_transitions(self.state, result):
            assert line.text
        if result.accepted:
            self.longest = max(self.longest, len(content))
        return result


class UnreachablePeers:
    """Calls to members that answer nothing."""

    async def request(self, node: str, *_request: object, **_limits: object) -> bytes:
        raise UnreachableError(node, "it is down")


class FakeRequest(dict[Any, Any]):
    """What the handlers want of a request."""

    def __init__(self, path: str, sender: str, content: bytes) -> None:
        super().__init__({SENDER: sender})
        self.path, self.content, self.query = path, content, dict[str, str]()

    async def read(self) -> bytes:
        return self.content


class InMemoryLeader:
    """The node v, which votes alone and leads."""

    def __init__(self, router: EventRouter, *, work_max: float, is_released: bool) -> None:
        """`is_released`: commands reach the log as through a voter of version 29547593, which knows no bounds."""
        self.is_released = is_released
        self.at = BEGAN_AT
        selfplay = SelfplaySettings(minutes_per_job=0.5)  # jobs last seconds here, and training waits for a GPU's turn
        self.settings = Settings(node=NodeSettings(node_id="v"), games=(GAME,), selfplay=selfplay)
        self.log = InMemoryConsensus(router)
        self.work_max, self.worked = work_max, 0  # calls in one decision: allowed, and the most so far
        self._sequence = 0
        jobs: Any = SimpleNamespace(running={}, usage=dict, device_mismatch="")
        self.membership = Membership(
            NodeIdentity("v", SESSION),
            LiveSettings(self.settings),
            jobs,
            SimpleNamespace(unschedulable=None),
            SimpleNamespace(is_leader=True),
            NoGossip(),
        )
        consensus: Any = self.log
        feed: Any = None
        gossip: Any = UnreachablePeers()
        membership, clock = self.membership, lambda: self.at
        node: Any = StubNode(self.log, "v", consensus=consensus, clock=clock, is_leader=True, write=self._admit)
        node.observe_peer_time = lambda _at: None
        node.membership = SimpleNamespace(
            sightings=SimpleNamespace(twins=SimpleNamespace(record_heartbeat=lambda *_: False)),
            record_heartbeat=membership.record_heartbeat,
            leader_summary=membership.leader_summary,
        )
        voters: Any = SimpleNamespace(is_voter=True, copy_holders=set())
        alone: Any = SimpleNamespace(connected_peers=tuple)
        signer: Any = EventSigner("v", node_key("v"), node)
        signer.has_valid_signature = lambda _event: True  # a member can sign whatever it has made up
        self.spread = EventBroadcaster(router, gossip, alone, node, signer, clock)
        self._handlers = {
            **watch_and_propose_handlers(node, voters, feed, clock),
            **heartbeat_handlers(node, Clocks(clock, clock)),
            **gossip_handlers(gossip, self.spread),
        }
        self._admission = JoinAdmission(node, voters, clock, clock)
        self._deciders = self._all_deciders()
        self.do(InitClusterId(cluster_id=CLUSTER))
        self.do(Join(node="v", session=SESSION, cores=8, public_key=node_key("v").text, raft_address="v:1"))
        self.do(TakeRole(role=LEADER, node="v", session=SESSION, lease_s=3600, term=1))

    def _all_deciders(self) -> tuple[Callable[[ClusterState], Decision], ...]:
        """As managers/pipeline.py runs them."""
        settings, scheduler, seen = self.settings, SelfplayScheduler(self.settings), self.membership
        splitter, dispatcher, voters = (
            GauntletSplitter(settings, scheduler),
            Dispatcher(settings, scheduler),
            VoterPolicy(),
        )

        def missing(_game: str, _stem: str) -> Any:
            raise StorageError("nobody has it")

        plain = (
            QueuePopulator(settings, scheduler), TrainingCoordinator(settings), FeedbackLoopController(settings),
            ShadowTournament(settings), PromotionController(LiveSettings(settings), missing), RollbackManager(settings),
        )  # fmt: skip
        return (
            *((lambda state, it=it: it.decide(state, self.at)) for it in plain),
            lambda state: dispatcher.decide(
                state, self.at, seen.unfit_nodes(state, self.at), reported_capacities(seen.reports)
            ),
            lambda state: splitter.decide(state, self.at, seen.pending_chunks(state), seen.unfit_nodes(state, self.at)),
            lambda state: voters.decide(state, self.at, seen.ineligible_voters_s(state, self.at)),
            lambda state: seen.decide_lease_revocations(state, self.at),
        )

    def do(self, body: CommandPayload) -> CommandResult:
        """A command of the leader itself."""
        self._sequence += 1
        return self.log.apply(encode(CommandEnvelope(client="v/1/X", sequence=self._sequence, at=self.at, body=body)))

    async def _admit(self, body: CommandPayload) -> CommandResult:
        return self.do(body)

    async def post(self, path: str, sender: str, content: bytes) -> bool:
        """A request of a member that has signed it; whether it was taken."""
        route = find_route("POST", path)
        assert route is not None
        if len(content) > route.body_bytes_max:
            return False
        if self.is_released and path == "/cluster/propose":
            return self.log.apply(content).accepted
        request: Any = FakeRequest(path, sender, content)
        try:
            await self._handlers[f"POST {path}"](request)
        except RequestError, RulesError:
            return False
        return True

    async def join(self, record: Join, nonce: int) -> bool:
        """A node with the cluster's token wants to join; whether it may."""
        self.at += STEP_S
        form = sign_join_request(record, "v", node_key(record.node), now=self.at, nonce=nonce.to_bytes(12))
        try:
            await self._admission.admit(form, "10.0.0.1")
        except JoinRefusedError:
            return False
        return True

    def decide(self) -> None:
        """One pass of all deciders, whose decisions are carried out."""
        self.membership.update(self.log.state, self.at)
        for decide in self._deciders:
            with CallBudget(self.work_max) as work:
                decision = decide(self.log.state)
            self.worked = max(self.worked, work.calls)
            for body in decision.commands:
                self.do(body)

    def show(self) -> bytes:
        """The status of the node, after all that reads the state for people."""
        state = self.log.state
        curriculum_weights(state, self.settings, self.at)
        describe_voter_shortage(state, self.membership.ineligible_voters_s(state, self.at))
        sight = StatusInputs(
            state, self.settings, self.at, (GAME,), running=True,
            known_nodes=self.membership.nodes_snapshot(state, self.at),
            silent=self.membership.silent_reasons(state, self.at),
        )  # fmt: skip
        status = build_node_status(sight)
        assert list(NodeMetricsCollector(status, state, NO_REQUESTS, {}).collect())
        return encode_status(status)


@asynccontextmanager
async def deceived(*, work_max: float = 1e9, is_released: bool = False) -> AsyncIterator[InMemoryLeader]:
    """A leader with a router for events."""
    async with EventRouter("v", "b", lambda: BEGAN_AT) as router:
        yield InMemoryLeader(router, work_max=work_max, is_released=is_released)
