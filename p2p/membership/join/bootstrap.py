"""ClusterBootstrap: decides which cluster a new node joins, or whether it founds one. Pure: events in, effects out.

A node adopts one cluster id at a time, and stores it before it responds to anyone. The node that proposes an id adopts
it first. It founds the cluster once enough nodes of its list of peers, itself included, have adopted the id; no other
node may found it. So two ids can never both have a majority of one list, whatever is lost, late or restarted.

Before it founds the cluster, a proposer may give up its id for that of an existing cluster, or of a proposer with a
smaller name. Then the id is never founded, and nodes that had adopted it may adopt another one once the proposer's
`NodeInfo` shows this. The weak spot: if a proposer disappears permanently before it founds the cluster, the user must
remove the adopted id from the other nodes (`ringrift voters forget-id`).

Among the nodes that reach each other, the one with the smallest name proposes: at once if all peers have responded,
otherwise after a delay. The others follow in turn. If a peer is in a cluster already, the node joins that one.

A node that no other one reaches (behind NAT) founds no cluster, since nobody could follow it. When it is its turn, it
proposes on behalf of a peer that it reaches, and that one founds the cluster.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Annotated

from pydantic import Field

from managers.state.cluster_state import ClusterState
from managers.state.records.base import Address, ClusterId, StateRecord
from ringrift_core.config.node_section import NODE_NAME, PEERS_MAX
from ringrift_core.config.version import VERSION

NodeName = Annotated[str, Field(pattern=f"^{NODE_NAME}$")]
CONTACTS_MAX = 64
PROCESS_ID_BYTES = 8  # the size of a process's random id in its `NodeInfo`
NOBODY_REACHED = (
    "start the other nodes; if they are running, open the port on one of them, or start that node with "
    "--advertise HOST:PORT"
)


class NodeContact(StateRecord):
    """A node and an address at which others reach it."""

    node: NodeName
    address: Address


class AdoptedClusterId(StateRecord):
    """The cluster id that a node has adopted, and the node that proposed it."""

    cluster_id: ClusterId
    proposer: NodeName


class NodeInfo(StateRecord):
    """A node's name, the cluster that it is in or has adopted, and voters that can be asked to admit a node."""

    node: NodeName
    # A random process id, which tells two nodes of one name apart.
    life: Annotated[str, Field(pattern="^[0-9a-f]{16}$")]
    cluster_id: ClusterId | None = None  # the cluster that the node is in
    adopted: AdoptedClusterId | None = None  # the cluster that the node is waiting for
    contacts: Annotated[tuple[NodeContact, ...], Field(max_length=CONTACTS_MAX)] = ()  # the voters of its cluster
    release: str = VERSION


class FoundOrJoin(StrEnum):
    """Whether a node founds a cluster or joins one."""

    FOUNDER = "founder"
    FOLLOWER = "follower"


@dataclass(frozen=True, slots=True)
class BootstrapResult:
    """The result of bootstrap: the cluster that the node founds or joins."""

    kind: FoundOrJoin
    cluster_id: str
    contacts: tuple[NodeContact, ...] = ()
    session: int = 0  # the session in which the node was admitted; 0 until then


# ---- events ----


@dataclass(frozen=True, slots=True)
class BootstrapTick:
    """Time has passed."""


@dataclass(frozen=True, slots=True)
class PeerResponded:
    """A peer has responded to a `QueryPeer`."""

    address: str
    info: NodeInfo


@dataclass(frozen=True, slots=True)
class PeerQueryFailed:
    """A peer has not responded to a `QueryPeer`; `reason` is a message with its address."""

    address: str
    reason: str


@dataclass(frozen=True, slots=True)
class ClusterIdProposed:
    """Another node proposes the cluster id that it has adopted; the response, `SendNodeInfo`, has the same `ticket`."""

    adoption: AdoptedClusterId
    ticket: int
    address: str = ""  # the proposer's address in the lists of peers; "" if it does not know it


@dataclass(frozen=True, slots=True)
class AdoptedIdSaved:
    """The adoption of a `SaveAdoptedId` is on the disk."""

    adoption: AdoptedClusterId


@dataclass(frozen=True, slots=True)
class ReachabilityChecked:
    """The result of `CheckReachability`. `reached` is also true if no peer could run the check."""

    reached: bool


BootstrapEvent = (
    BootstrapTick | PeerResponded | PeerQueryFailed | ClusterIdProposed | AdoptedIdSaved | ReachabilityChecked
)


# ---- effects ----


@dataclass(frozen=True, slots=True)
class QueryPeer:
    """Request a peer's node info; with an adoption, also propose it to the peer."""

    address: str
    adoption: AdoptedClusterId | None = None


@dataclass(frozen=True, slots=True)
class SaveAdoptedId:
    """Write the adoption to the disk, then send the event `AdoptedIdSaved`."""

    adoption: AdoptedClusterId


@dataclass(frozen=True, slots=True)
class SendNodeInfo:
    """Send this node's info to the node that proposed an id with this ticket."""

    ticket: int
    info: NodeInfo


@dataclass(frozen=True, slots=True)
class CheckReachability:
    """Ask peers to dial this node back, then send `ReachabilityChecked`."""


@dataclass(frozen=True, slots=True)
class FinishBootstrap:
    """Bootstrap is finished: found or join the cluster."""

    result: BootstrapResult


BootstrapEffect = QueryPeer | SaveAdoptedId | SendNodeInfo | CheckReachability | FinishBootstrap


@dataclass(frozen=True, slots=True)
class BootstrapTiming:
    """The intervals of the bootstrap, in seconds."""

    round_s: float = 1.0  # the time between two queries to a peer
    fresh_s: float = 5.0  # how long a response counts
    turn_s: float = 5.0  # the time between two nodes' turns to propose


@dataclass(frozen=True, slots=True)
class BootstrapInput:
    """The input of the bootstrap: the node, its peers, and how many nodes must agree."""

    node: str
    process_id: str
    peers: tuple[str, ...]  # the peers' addresses, which may include the node's own
    # How many nodes, including this one, must adopt an id to found it. None means a majority, and with 0 the node only
    # joins.
    expect: int | None
    new_id: str  # the random cluster id that the node would propose
    jitter: float  # a random number from 0 to 1 that keeps the turns of nodes apart
    contacts: tuple[str, ...] = ()  # further addresses from an earlier run, which do not count towards a majority
    address: str = ""  # this node's address in the lists of peers; "" if it is absent or unknown


def bootstrap_quorum(peers: int, wanted: int | None) -> int:
    """Return how many nodes must adopt an id: `wanted` if given, or else a majority of this node and its peers."""
    return (peers + 1) // 2 + 1 if wanted is None else wanted


@dataclass(slots=True)
class _PeerState:
    """The latest response or failure at an address."""

    queried_s: float | None = None
    heard_s: float | None = None
    info: NodeInfo | None = None
    error: str = ""


@dataclass(slots=True)
class ClusterBootstrap:
    """Decides which cluster a node founds or joins; `now` is monotonic seconds."""

    inputs: BootstrapInput
    adopted: AdoptedClusterId | None  # stored by an earlier run
    timing: BootstrapTiming = field(default_factory=BootstrapTiming)
    waits_for: str = "for its peers to respond"
    result: BootstrapResult | None = None
    own: set[str] = field(default_factory=set)  # addresses of the list at which this node has reached itself
    reached: bool | None = None  # whether other nodes reach this one; None until they have tried
    _reach_requested: bool = False
    _adopters: set[str] = field(default_factory=set)  # peers that have proposed what this node has adopted
    _peers: dict[str, _PeerState] = field(default_factory=dict)
    _saving: AdoptedClusterId | None = None
    _tickets: list[int] = field(default_factory=list)  # proposals that get their response once `_saving` is stored
    _quorum_since_s: float | None = None  # since when enough nodes reach each other

    def __post_init__(self) -> None:
        if len(self.inputs.peers) > PEERS_MAX:
            raise ValueError(f"at most {PEERS_MAX} peers are allowed")
        self._peers = {address: _PeerState() for address in (*self.inputs.peers, *self.inputs.contacts)}

    @property
    def quorum(self) -> int:
        """How many nodes must adopt an id before it is founded.

        Until this node has recognized its own address among the peers, it is counted twice. That is safe, because it
        can only raise the quorum.
        """
        return bootstrap_quorum(len(set(self.inputs.peers) - self.own), self.inputs.expect)

    @property
    def responsive_peers(self) -> tuple[str, ...]:
        """Addresses at which other nodes have responded."""
        return tuple(address for address, peer in self._peers.items() if peer.info is not None)

    @property
    def node_info(self) -> NodeInfo:
        """This node's info. It has an adoption only once it is on the disk."""
        return NodeInfo(node=self.inputs.node, life=self.inputs.process_id, adopted=self.adopted)

    def step(self, now: float, event: BootstrapEvent) -> list[BootstrapEffect]:
        """Process an event, and return the effects to carry out."""
        effects: list[BootstrapEffect] = []
        match event:
            case PeerResponded(address, info) if (info.node, info.life) == (self.inputs.node, self.inputs.process_id):
                self.own.add(address)
                self._peers.pop(address, None)
            case PeerResponded(address, info) if address in self._peers:
                peer = self._peers[address]
                peer.info = info
                peer.heard_s = now
                peer.error = ""
            case PeerQueryFailed(address, reason) if address in self._peers:
                self._peers[address].error = reason
            case ClusterIdProposed(adoption, ticket, address):
                if adoption == self.adopted and address in self.inputs.peers:
                    self._adopters.add(address)
                effects += self._handle_id_proposal(adoption, ticket)
            case ReachabilityChecked(reached):
                self.reached = reached
            case AdoptedIdSaved(adoption) if adoption == self._saving:
                self.adopted = adoption
                self._saving = None
                self._adopters = set()
                effects += [SendNodeInfo(ticket, self.node_info) for ticket in self._tickets]
                self._tickets = []
            case _:
                pass

        if self.result is None and self._saving is None:
            effects += self._decide_next_step(now)
        return effects

    def _handle_id_proposal(self, adoption: AdoptedClusterId, ticket: int) -> list[BootstrapEffect]:
        """Adopt a proposed id if this node has none yet. Respond once the adoption is on the disk."""
        if self._saving is not None:
            self._tickets.append(ticket)
            return []
        if self.adopted is not None or self.result is not None or self.quorum == 0:
            return [SendNodeInfo(ticket, self.node_info)]
        self._tickets.append(ticket)
        return self._request_id_save(adoption)

    def _request_id_save(self, adoption: AdoptedClusterId) -> list[BootstrapEffect]:
        self._saving = adoption
        return [SaveAdoptedId(adoption)]

    # ---- what to do ----

    def _decide_next_step(self, now: float) -> list[BootstrapEffect]:
        infos = self._fresh_peer_infos(now)
        clusters = {info.cluster_id for info in infos.values() if info.cluster_id is not None}
        if clusters:
            return self._try_join(clusters, infos, now) or self._query_due_peers(now, None)

        # No peer is in a cluster. A proposer founds its cluster, or gives way to one with a smaller name.
        if self.adopted is not None and self.adopted.proposer == self.inputs.node:
            effects = self._try_create_cluster(self.adopted) or self._yield_to_proposer(infos)
            return effects or self._query_due_peers(now, self.adopted)

        # If the proposer has given up the adopted id, follow it to its new one.
        if self.adopted is not None and self._is_adopted_id_abandoned(self.adopted, infos):
            proposers_id = infos[self.adopted.proposer].adopted
            return self._query_due_peers(now, None) if proposers_id is None else self._request_id_save(proposers_id)

        if self.adopted is not None:
            repair = "; if that node is permanently gone, run: ringrift voters forget-id"
            self.waits_for = (
                f"for {self.adopted.proposer} to create the cluster {self.adopted.cluster_id}, which this node "
                f"has adopted{self._describe_errors()}{repair if self._is_proposer_missing(infos) else ''}"
            )
        elif self.quorum == 0:
            self.waits_for = f"for its peers to form a cluster{self._describe_unreached()}"
        elif self._is_turn_to_propose(infos, now):
            return self._propose_cluster_id(infos) or self._query_due_peers(now, None)
        return self._query_due_peers(now, self.adopted)

    def _is_proposer_missing(self, infos: Mapping[str, NodeInfo]) -> bool:
        """Whether every peer has been queried, and the node whose id this one has adopted is not among them."""
        has_heard_all = all(peer.info is not None or peer.error for peer in self._peers.values())
        return self.adopted is not None and has_heard_all and self.adopted.proposer not in {*infos, self.inputs.node}

    def _fresh_peer_infos(self, now: float) -> Mapping[str, NodeInfo]:
        """Return the latest info of each other node that has responded recently, by node name."""
        latest_by_node: dict[str, tuple[float, NodeInfo]] = {}
        for peer in self._peers.values():
            if peer.info is None or peer.heard_s is None or now - peer.heard_s > self.timing.fresh_s:
                continue
            latest = latest_by_node.get(peer.info.node)
            if peer.info.node != self.inputs.node and (latest is None or latest[0] < peer.heard_s):
                latest_by_node[peer.info.node] = peer.heard_s, peer.info
        return {node: info for node, (_, info) in latest_by_node.items()}

    @property
    def name_conflict_address(self) -> str | None:
        """The address of another node with the same name as this one, or None if there is none."""
        node = self.inputs.node
        process_id = self.inputs.process_id
        for address, peer in self._peers.items():
            if peer.info is not None and peer.info.node == node and peer.info.life != process_id:
                return address
        return None

    def _yield_to_proposer(self, infos: Mapping[str, NodeInfo]) -> list[BootstrapEffect]:
        """Give up this node's proposal for that of the proposer with the smallest name, unless that is this node."""
        proposals = [info.adopted for node, info in infos.items() if info.adopted and info.adopted.proposer == node]
        winning_proposal = min(proposals, key=lambda proposal: proposal.proposer, default=None)
        return (
            []
            if winning_proposal is None or winning_proposal.proposer > self.inputs.node
            else self._request_id_save(winning_proposal)
        )

    def _is_adopted_id_abandoned(self, adopted: AdoptedClusterId, infos: Mapping[str, NodeInfo]) -> bool:
        """Return whether an id may be given up, because this node proposed it or its proposer now has another."""
        if adopted.proposer == self.inputs.node:
            return True
        info = infos.get(adopted.proposer)
        if info is None:
            return False
        proposers_ids = {info.cluster_id, info.adopted and info.adopted.cluster_id} - {None}
        return bool(proposers_ids) and adopted.cluster_id not in proposers_ids

    def _try_join(self, clusters: set[str], infos: Mapping[str, NodeInfo], now: float) -> list[BootstrapEffect]:
        """Join the cluster of a peer, unless peers are in two, or this node's adopted id may still be founded."""
        adopted = self.adopted
        may_adopt_another = adopted is None or (
            adopted.cluster_id not in clusters and self._is_adopted_id_abandoned(adopted, infos)
        )
        candidate_ids = sorted(clusters) if may_adopt_another or adopted is None else [adopted.cluster_id]
        if len(candidate_ids) > 1 or candidate_ids[0] not in clusters:
            cluster_names = ", ".join(sorted(clusters))
            reason = "this one has adopted " + candidate_ids[0] if adopted is not None else "they are never merged"
            self.waits_for = (
                f"for you to choose a cluster: the peers are in {cluster_names}; {reason} (ringrift doctor)"
            )
            return []

        if may_adopt_another and self._has_pending_peers:  # a peer that has not responded yet may be in another cluster
            self.waits_for = f"for its peers to respond{self._describe_errors()}"
            return []
        cluster_id = candidate_ids[0]
        if may_adopt_another:
            member = next(node for node, info in infos.items() if info.cluster_id == cluster_id)
            return self._request_id_save(AdoptedClusterId(cluster_id=cluster_id, proposer=member))

        # The id is adopted and on the disk. Collect the members that can be asked for admission.
        contacts: dict[str, NodeContact] = {}
        for address, peer in self._peers.items():
            if peer.info is not None and peer.info.cluster_id == cluster_id and peer.heard_s is not None:
                if now - peer.heard_s <= self.timing.fresh_s and peer.info.node != self.inputs.node:
                    contacts.setdefault(peer.info.node, NodeContact(node=peer.info.node, address=address))
                for contact in peer.info.contacts:
                    contacts.setdefault(contact.node, contact)
        return self._finish(BootstrapResult(FoundOrJoin.FOLLOWER, cluster_id, tuple(contacts.values())[:CONTACTS_MAX]))

    def _try_create_cluster(self, adopted: AdoptedClusterId) -> list[BootstrapEffect]:
        """Found the cluster once enough nodes have adopted its id, including those that have since gone silent."""
        infos = (peer.info for peer in self._peers.values() if peer.info is not None)
        unreached_adopters = {
            address for address, peer in self._peers.items() if address in self._adopters and peer.info is None
        }
        adopters = {self.inputs.node} | unreached_adopters | {info.node for info in infos if info.adopted == adopted}
        if 0 < self.quorum <= len(adopters):
            return self._finish(BootstrapResult(FoundOrJoin.FOUNDER, adopted.cluster_id))
        self.waits_for = (
            f"for {self.quorum} nodes to adopt the cluster {adopted.cluster_id}; {len(adopters)} have: "
            f"{', '.join(sorted(adopters))}{self._describe_unreached()}"
        )
        return []

    def _is_turn_to_propose(self, infos: Mapping[str, NodeInfo], now: float) -> bool:
        """Return whether enough undecided nodes reach each other, and this node has waited for its turn."""
        undecided_nodes = sorted({self.inputs.node} | {node for node, info in infos.items() if info.adopted is None})
        if len(undecided_nodes) < self.quorum or self._has_pending_peers:
            self._quorum_since_s = None
            self.waits_for = (
                f"for {self.quorum} nodes that are not in a cluster yet; found {len(undecided_nodes)}: "
                f"{', '.join(undecided_nodes)}{self._describe_unreached()}"
            )
            return False

        if self._quorum_since_s is None:
            self._quorum_since_s = now

        # Nodes take turns in the order of their names.
        rank = undecided_nodes.index(self.inputs.node)
        if any(info.adopted is not None for info in infos.values()):
            rank += 1  # another node is already proposing
        if any(peer.heard_s is None for peer in self._peers.values()):
            rank += 1  # a silent peer may be about to start
        self.waits_for = f"for {undecided_nodes[0]} to propose a cluster{self._describe_errors()}"
        turn_s = 0.0 if rank == 0 else (rank + self.inputs.jitter / 2) * self.timing.turn_s
        return now - self._quorum_since_s >= turn_s

    def _propose_cluster_id(self, infos: Mapping[str, NodeInfo]) -> list[BootstrapEffect]:
        """Propose an id, on behalf of a peer if no other node reaches this one."""
        proposer = self.inputs.node
        if infos and self.reached is None:
            was_requested = self._reach_requested
            self._reach_requested = True
            return [] if was_requested else [CheckReachability()]

        if infos and not self.reached:
            undecided_nodes = [node for node, info in infos.items() if info.adopted is None]
            if not undecided_nodes:
                return []
            proposer = min(undecided_nodes)
        return self._request_id_save(AdoptedClusterId(cluster_id=self.inputs.new_id, proposer=proposer))

    @property
    def _has_pending_peers(self) -> bool:
        return any(peer.heard_s is None and not peer.error for peer in self._peers.values())

    def _finish(self, result: BootstrapResult) -> list[BootstrapEffect]:
        self.result = result
        return [FinishBootstrap(result)]

    def _query_due_peers(self, now: float, adoption: AdoptedClusterId | None) -> list[BootstrapEffect]:
        """Query each peer once per round. The query proposes `adoption` if this node or that peer is its proposer."""
        due_peers = [
            (address, peer) for address, peer in self._peers.items()
            if peer.queried_s is None or now - peer.queried_s >= self.timing.round_s
        ]  # fmt: skip
        for _, peer in due_peers:
            peer.queried_s = now

        proposer = None if adoption is None else adoption.proposer
        return [
            QueryPeer(address, adoption if proposer in {self.inputs.node, peer.info and peer.info.node} else None)
            for address, peer in due_peers
        ]

    def _describe_unreached(self) -> str:
        all_failed = bool(self._peers) and all(peer.error for peer in self._peers.values())
        advice = f"; {NOBODY_REACHED}" if all_failed else ""
        return advice + self._describe_errors()

    def _describe_errors(self) -> str:
        errors = [peer.error for peer in self._peers.values() if peer.error]
        return f"; not reached: {', '.join(errors)}" if errors else ""


def list_voter_contacts(state: ClusterState) -> tuple[NodeContact, ...]:
    """Return the members that admit nodes, and where other nodes reach them."""
    members = (state.members.get(node) for node in admitting_nodes(state))
    contacts = (
        NodeContact(node=member.node, address=member.addresses[0])
        for member in members
        if member is not None and member.addresses
    )
    return tuple(contacts)[:CONTACTS_MAX]


def admitting_nodes(state: ClusterState) -> tuple[str, ...]:
    """Return the nodes that should be asked first: the voters, else the leader, else all that are not guests."""
    others = (node for node in state.members if not state.is_guest(node))  # guests must not see the cluster token
    return state.acting_voters or tuple(others)
