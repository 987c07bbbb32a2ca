"""ClusterLink: how a node takes part in its cluster: the replicated state, and signed calls to the other nodes."""

import secrets
import socket
import time
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from functools import partial

from managers.events.event_journal import EventJournal
from managers.jobs.job_manager import NodeIdentity
from managers.log.disk import DiskFolder
from managers.log.durable_log import DurableLog
from managers.log.local_consensus import LocalConsensus
from managers.runtime.circuit_breaker import CircuitBreaker
from managers.state.cluster_state import ClusterState, CommandResult, TransitionKind
from managers.state.state_machine import StateMachine
from p2p.auth.address_verifier import AddressVerifier
from p2p.auth.lanes import Lane
from p2p.consensus.engine_switch import ConsensusEngine, ConsensusSwitch
from p2p.consensus.nonvoter.polling_replica import NonVoterConsensus
from p2p.consensus.voter_replica import RaftConsensus, VoterConfig
from p2p.exchange.transfer.bandwidth import MBIT_BYTES, BandwidthLimiter
from p2p.membership.addresses.dial_back import is_member_at_address
from p2p.membership.addresses.moved_voters import MovedVoterFinder
from p2p.membership.join.bootstrap import CONTACTS_MAX, NodeContact
from p2p.membership.join.client import KeyProofClient
from p2p.membership.liveness.gossip_service import GossipService
from p2p.node.data_folder import NodeStartupContext, log_compaction_settings
from p2p.rental.launch_spec import read_tunnel_addresses
from p2p.transport.client.signed_calls import CallerIdentity, SignedClient
from p2p.transport.relay_client import RelayClient
from p2p.transport.tls.certificate_reloading import RelayAwareClientContext
from p2p.transport.tls.key_pins import KeyPin
from ringrift_core.config.environment import copy_environment
from ringrift_core.system.wall_clock import wall_clock

FAILURES = 3  # failed calls in a row after which a node is not called for BREAKER_RESET_S
BREAKER_RESET_S = 20.0  # short, because a node that comes back is needed at once
# The same pause for control calls. A leader that wakes from sleep must get a heartbeat within one lease.
CONTROL_RESET_S = 10.0
PROVE_S = 10.0  # a busy node gets this long to prove that it is at an address
ADDRESSES_MAX = 4  # at most this many learned addresses are kept per node
RNG = secrets.SystemRandom()
ClusterEngine = ConsensusEngine[ClusterState, CommandResult]


class ClusterLink:
    """The consensus of a node and its calls to others.

    Each needs the other: a non-voter calls peers for the state, and the state has their addresses. voter_reconciler.py
    decides when the kind of consensus changes; the `create_` methods at the end create the new one.
    """

    def __init__(
        self,
        basics: NodeStartupContext,
        create_engine: Callable[["ClusterLink"], ClusterEngine],
        cluster_id: str = "",
        contacts: Iterable[NodeContact] = (),
    ) -> None:
        """Build the clients for peer calls, and then the first consensus with `create_engine`.

        `cluster_id` and `contacts` are what the node knows before it has a state.
        """
        self.basics = basics
        node = basics.settings.node
        self._node = node
        self.cluster_id = cluster_id
        self._learned_addresses: dict[str, tuple[str, ...]] = {}  # addresses that other nodes have sent, by node
        self.learn_addresses(contacts)
        self._tunnel_addresses = read_tunnel_addresses(copy_environment())
        self._gossip: GossipService | None = None
        self._listeners: list[Callable[[], None]] = []
        self.journal = EventJournal()
        self.finder = MovedVoterFinder(node.peers, KeyProofClient(basics.tls), self)

        # How calls are signed, and how they reach a peer: at a verified address, or through a relay.
        caller = CallerIdentity(
            node.node_id,
            lambda: self.state.cluster_id or cluster_id,
            basics.key,
            epoch=lambda: self.state.epoch,
            wall=wall_clock,
        )
        relay_tls = basics.tls.relayed if isinstance(basics.tls, RelayAwareClientContext) else None
        limiter = BandwidthLimiter(basics.settings.exchange.bandwidth_mbit * MBIT_BYTES)
        proof_calls = KeyProofClient(basics.tls, PROVE_S, self.find_pin_by_key)
        prove = partial(is_member_at_address, proof_calls)
        address_verifier = AddressVerifier(prove, self, time.monotonic, RNG, node.peers)
        self.relays = RelayClient(caller, self.addresses_of, self, relay_tls, limiter, address_verifier.verify_address)

        # Control calls and file transfers have separate clients and circuit breakers.
        create_calls = partial(
            SignedClient,
            caller,
            self.addresses_of,
            tls=basics.tls,
            dialler=self.relays,
            verify_address=address_verifier.verify_address,
            find_pin=self.find_tls_pin,
            find_proof_failure=proof_calls.last_proof_failure,
        )
        self.breaker = CircuitBreaker(failure_threshold=FAILURES, reset_timeout_seconds=CONTROL_RESET_S)
        self.calls = create_calls(self.breaker, lane=Lane.CONTROL)
        file_breaker = CircuitBreaker(failure_threshold=FAILURES, reset_timeout_seconds=BREAKER_RESET_S)
        self.file_calls = create_calls(file_breaker, lane=Lane.FILE)

        self.consensus: ConsensusSwitch[ClusterState, CommandResult] = ConsensusSwitch(create_engine(self))
        self.consensus.on_applied(self._reset_breakers_on_join)
        self.consensus.on_applied(self.journal.catch_up)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run calls and consensus until the block ends; raises what the first consensus raises when it starts."""
        async with self.relays, self.calls, self.file_calls, self.consensus:
            yield

    def create_gossip(self, session: int) -> GossipService:
        """Create this node's gossip service once its session is known. Calls then also use gossiped addresses."""
        own = NodeIdentity(self._node.node_id, session)
        self._gossip = GossipService(own, self.basics.key, self.consensus, self.calls)
        return self._gossip

    def add_voter_status_listener(self, listener: Callable[[], None]) -> None:
        """Call `listener` when this node's status as a voter changes, such as after an election."""
        self._listeners.append(listener)

    def accept_raft_connection(self, connection: socket.socket) -> None:
        """Take over a connection that another voter has opened to the node's port; close it on a non-voter."""
        engine = self.consensus.engine
        if isinstance(engine, RaftConsensus):
            engine.accept_connection(connection)
        else:
            connection.close()

    @property
    def state(self) -> ClusterState:
        """The replicated state now."""
        return self.consensus.state

    # ---- TLS ----

    def find_tls_pin(self, node: str) -> KeyPin | None:
        """Return the key that TLS must verify in calls to a node, or None if the calls are not pinned.

        Calls to guests are pinned. So are calls to all other nodes, if this node's join token included their keys.
        """
        if self.basics.tls is None or (self.basics.pins is None and not self.state.is_guest(node)):
            return None
        member = self.state.find_node(node)
        public_key = (self.basics.pins or {}).get(node) if member is None else member.public_key
        return KeyPin(public_key) if public_key else None

    def find_pin_by_key(self, public_key: str) -> KeyPin | None:
        """Return the TLS pin of the member or invited node that has this public key, if its calls are pinned."""
        members = (self.state.members | self.state.invitations).values()
        return next((self.find_tls_pin(member.node) for member in members if member.public_key == public_key), None)

    # ---- addresses ----

    def learn_addresses(self, contacts: Iterable[NodeContact]) -> None:
        """Remember addresses that other nodes have sent: those in this node's state may be outdated."""
        for contact in contacts:
            addresses = (contact.address, *self._learned_addresses.get(contact.node, ()))
            self._learned_addresses[contact.node] = tuple(dict.fromkeys(addresses))[:ADDRESSES_MAX]
        while len(self._learned_addresses) > CONTACTS_MAX:
            self._learned_addresses.pop(next(iter(self._learned_addresses)))

    def addresses_of(self, node: str) -> tuple[str, ...]:
        """Return the addresses of a node, best first: newly found, gossiped, in its record, and sent by others."""
        if node in self._tunnel_addresses:  # its own addresses are private, and here they belong to somebody else
            return (self._tunnel_addresses[node],)
        addresses = []
        if (new_address := self.finder.new_addresses.get(node)) is not None:
            addresses.append(new_address)
        addresses += self._gossiped_addresses(node)
        if (member := self.state.members.get(node)) is not None:
            addresses += member.addresses
        addresses += self._learned_addresses.get(node, ())
        return tuple(dict.fromkeys(addresses))

    def changed_addresses(self) -> Mapping[str, str]:
        """Return the new addresses of nodes that have moved since their member records were written."""
        new_addresses = {}
        for member in self.state.members.values():
            gossiped = self._gossiped_addresses(member.node)
            if gossiped and gossiped[0] not in member.addresses:
                new_addresses[member.node] = gossiped[0]
        return {**new_addresses, **self.finder.new_addresses}

    def addresses_for_key(self, public_key: str) -> tuple[str, ...]:
        """Return the addresses that may be tried for a key: the configured peers, and those of the key's member."""
        members = (member for member in self.state.members.values() if member.public_key == public_key)
        return (*self._node.peers, *(address for member in members for address in member.addresses))

    def _gossiped_addresses(self, node: str) -> tuple[str, ...]:
        return () if self._gossip is None else self._gossip.get_addresses(node)

    def _reset_breakers_on_join(self, _before: ClusterState, _after: ClusterState, result: CommandResult) -> None:
        """Forget the failures of a node that has joined again, because jobs may be waiting for its files."""
        for transition in result.transitions:
            if transition.what is TransitionKind.MEMBER_JOINED and transition.node is not None:
                self.calls.reset_breaker(transition.node)
                self.file_calls.reset_breaker(transition.node)

    # ---- kinds of consensus ----

    def create_single_node_engine(self) -> ClusterEngine:
        """Create the consensus of a single-node cluster, over its own log."""
        log = DurableLog(DiskFolder(self.basics.folder.log))
        compaction = log_compaction_settings(self.basics.settings)
        return LocalConsensus(StateMachine(), log, compaction, read_back=self.journal.read_back)

    def create_resumed_voter(self) -> ClusterEngine:
        """Create a Raft voter that continues with its existing log."""
        return self._create_raft_consensus(self.cluster_id, ())

    def create_founding_voter(self, version: int, state: ClusterState) -> ClusterEngine:
        """Create the first voter of a new Raft group, which starts with the state of a single-node cluster."""
        initial_snapshot = version, partial(StateMachine().dump, state)
        return self._create_raft_consensus(state.cluster_id, (self._node.node_id,), initial_snapshot)

    def create_joining_voter(self, _version: int, state: ClusterState) -> ClusterEngine:
        """Create a Raft voter with an empty log, which the leader adds to its group."""
        return self._create_raft_consensus(state.cluster_id, tuple(sorted({*state.voters, self._node.node_id})))

    def create_non_voter(self, _version: int = 0, state: ClusterState | None = None) -> ClusterEngine:
        """Create a non-voter, which copies the state from the voters in `state` or nodes with learned addresses."""
        voters = () if state is None else state.voters
        contacts = (*voters, *self._learned_addresses)
        copy_path = None if self.basics.is_guest else self.basics.folder.state_copy
        return NonVoterConsensus(StateMachine(), self.calls, contacts, self._node.node_id, RNG.random, copy=copy_path)

    def _create_raft_consensus(
        self, cluster_id: str, voters: tuple[str, ...], base: tuple[int, Callable[[], bytes]] | None = None
    ) -> ClusterEngine:
        node = self._node.node_id
        folder = self.basics.folder
        voter = VoterConfig(cluster_id=cluster_id, node=node, key_path=folder.key, store=folder.group, voters=voters)
        consensus = RaftConsensus(StateMachine(), voter, base=base, read_back=self.journal.read_back)
        consensus.add_status_listener(lambda _: self._notify_voter_status())
        return consensus

    def _notify_voter_status(self) -> None:
        for listener in self._listeners:
            listener()
