"""Mesh: the services and HTTP handlers with which a node takes part in its cluster.

It admits new nodes, sends heartbeats to the leader, receives them while it leads itself, votes or follows as the state
demands, serves the state to followers, exchanges files, and forwards orders to the leader. p2p/node/running.py runs the
services and the handlers.
"""

import secrets
import time
from collections.abc import Mapping
from functools import partial

from managers.cluster.leader_summary import LeaderSummary
from managers.cluster.silence import PAIR
from managers.pipeline import Pipeline
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.cluster_state import Result
from managers.state.commands import Body
from managers.state.machine import StateMachine
from managers.state.members import LEADER, nodes_in
from p2p.api.cluster_join_api import cluster_join_handlers
from p2p.api.cluster_reach_api import cluster_reach_handlers
from p2p.api.cluster_voters_api import cluster_voters_handlers
from p2p.api.cluster_watch_api import VoterContext, cluster_watch_handlers
from p2p.api.forwarding import Forwarder, LeaderInfo, LeadershipSource, Translation
from p2p.api.gossip_api import gossip_handlers
from p2p.api.heartbeat_api import LeaderContext, heartbeat_handlers
from p2p.api.members_api import member_handlers
from p2p.api.new_shards_api import new_shards_handlers
from p2p.api.order_translation import OrderTranslation
from p2p.api.relay_api import relay_handlers
from p2p.api.run_copies_api import run_copies_handlers
from p2p.api.spread_api import spread_handlers
from p2p.api.sync_api import sync_handlers
from p2p.api.tokens_api import Inviter, token_handlers
from p2p.api.unfinished_games_api import unfinished_games_handlers
from p2p.consensus.following import FollowingConsensus
from p2p.consensus.raft_consensus import RaftConsensus
from p2p.consensus.watch import WatchFeed
from p2p.exchange.exchange import Exchange
from p2p.membership.addresses import own_addresses, strangers
from p2p.membership.admin_token import AdminToken
from p2p.membership.admission import Admission, Host
from p2p.membership.bootstrap import Contact
from p2p.membership.event_seal import EventSeal
from p2p.membership.event_spread import EventSpread
from p2p.membership.gossip_service import GossipService
from p2p.membership.heartbeat import Clocks, Heartbeat
from p2p.membership.kept import keep_contacts, keep_reached, kept_reached
from p2p.membership.peer_calls import ProofCalls
from p2p.membership.reach import ReachTrials
from p2p.membership.removal import Removal
from p2p.membership.resting import FOLLOWS_FACT
from p2p.membership.state_check import StateCheck
from p2p.membership.state_dangers import state_dangers
from p2p.membership.voter_view import Chooser, VoterView
from p2p.membership.whereabouts import LOOK_S, LOOK_TIMEOUT_S, Whereabouts
from p2p.net.cluster_tokens import ClusterTokens
from p2p.net.credentials import Credentials
from p2p.net.json_answer import Handlers
from p2p.net.member_keys import MemberKeys, votes
from p2p.node.cluster_link import ClusterLink, wall
from p2p.node.data_folder import NodeBasics
from p2p.node.member_life import MemberLife
from p2p.node.own_report import OwnReport
from p2p.node.voter_checks import VoterChecks
from p2p.node.voter_sync import VoterSync

LIFE_BYTES = 8
REACHED_MAX = 3  # addresses that a node stores for its member record
VOTING_S = 1.0  # between two checks of who should vote
VOTING_TIMEOUT_S = 60.0  # for one check, which may start a Raft process and write to the disk
CONTACTS_S = 10.0  # between two updates of the contacts that are stored for the next start


class Mesh:
    """The services and handlers of one node."""

    def __init__(
        self, basics: NodeBasics, link: ClusterLink, gossip: GossipService, exchange: Exchange, pipeline: Pipeline
    ) -> None:
        node, key, calls, consensus = pipeline.node.name, basics.key, link.calls, link.consensus
        self._kept = basics.kept
        self._key = key
        self._consensus = consensus
        self._calls = calls
        self._exchange = exchange
        self._pipeline = pipeline

        # membership: who is admitted, how each node is, where it can be reached
        self._admission = Admission(
            Host(
                node=node,
                life=secrets.token_hex(LIFE_BYTES),
                state=lambda: consensus.state,
                version=lambda: consensus.version,
                propose=self._admit,
                admits=self._is_voter,
                wall=wall,
                monotonic=time.monotonic,
            )
        )
        self._own = OwnReport(pipeline, lambda: exchange.root, time.monotonic)
        self._gossip = gossip
        lease_s = basics.settings.jobs.lease_seconds
        self._heartbeat = Heartbeat(
            node, calls, consensus, self._own.heartbeat, Clocks(wall, time.monotonic), lease_s,
            hear=self._hear_leader, is_calm=self._own.is_calm,
        )  # fmt: skip
        self._own.wakes(self._heartbeat.wake)
        self._spread = self._event_spread()
        self._gossips = basics.settings.node.swim_enabled
        self._trials = ReachTrials(ProofCalls(basics.tls), self._addresses_of_key, time.monotonic)
        self._finder, self._relays = link.finder, link.relays
        self.whereabouts = Whereabouts(
            basics.settings.node, key.text, calls, lambda: consensus.state, self._store_reached,
            lambda: link.relays.parked > 0,
        )  # fmt: skip

        self.life = MemberLife(
            basics, link, pipeline, exchange, self.voters, self._heartbeat, self.whereabouts.moved.set
        )

        # the group of voters
        self._feed = WatchFeed(consensus, StateMachine().dump)
        local = pipeline.node.status
        chooser = Chooser(self._leads, self._voters_wait, lambda: local.silent_s, lambda: local.better_leader)
        self.group = VoterView(node, consensus, calls, chooser, self.voter_contacts, time.monotonic)
        removal = Removal(node, calls, self.group.own_report, link.learn, time.monotonic)
        self._voting = VoterSync(
            consensus, node, link, basics.folder, chooser, self._keep_following, removal,
            self._places,
        )  # fmt: skip
        self._checks, self._state_check = self._new_checks(lease_s)
        self._kept_contacts: tuple[Contact, ...] = ()
        self._copies: set[str] = set()  # nodes that do not vote and have a copy of the state

    def _event_spread(self) -> EventSpread:
        """Create what exchanges the events of programs with other nodes."""
        consensus, node = self._consensus, self._pipeline.node.name
        keys = MemberKeys(lambda: consensus.state, node)
        seal = EventSeal(node, self._key, keys, lambda: consensus.state.cluster_id)
        peers, members = self._gossip.peers, lambda: consensus.state.members
        return EventSpread(self._pipeline.router, self._calls, peers, members, seal, wall)

    def _new_checks(self, lease_s: float) -> tuple[VoterChecks, StateCheck]:
        """Create what finds out how the voters are, and whether the state here is theirs."""
        pipeline, calls, consensus = self._pipeline, self._calls, self._consensus
        node, others = pipeline.node.name, pipeline.node.membership
        checks = VoterChecks(node, calls, consensus, others, self._heartbeat, self._leads, lease_s)
        checks.publish_outdated = pipeline.node.events.publish_replaced
        return checks, StateCheck(node, consensus, calls, StateMachine().dump, time.monotonic)

    @property
    def services(self) -> tuple[Service, ...]:
        """The services that run as long as the node."""
        return (
            Service(name="VOTERS", run=self._vote, progress_s=2 * VOTING_TIMEOUT_S),
            Service(name="CONTACTS", run=self._keep_contacts, progress_s=10 * CONTACTS_S),
            Service(name="HEARTBEAT", run=self._heartbeat.run),
            Service(name="ADDRESSES", run=self._check_addresses, progress_s=2 * LOOK_TIMEOUT_S),
            Service(name="RELAYS", run=lambda _: self._relays.run(self.whereabouts.needs_relays)),
            *([Service(name="GOSSIP", run=partial(self._gossip.run, self._own.description))] if self._gossips else []),
            Service(name="EVENT_SPREAD", run=self._spread.run),
            self.life.service,
            *self._exchange.services,
        )

    @property
    def handlers(self) -> Handlers:
        """The handlers for requests about joining, heartbeats, consensus and files, by route."""
        pipeline, consensus = self._pipeline, self._consensus
        voter = VoterContext(consensus, self._feed, self._is_voter, pipeline.node.clock, wall, self._copies)
        leader = LeaderContext(
            state=lambda: consensus.state,
            leads=self._leads,
            is_twin=pipeline.node.membership.sightings.twins.hear,
            hear=pipeline.node.membership.hear_report,
            summary=pipeline.node.membership.summary,
            wall=wall,
            monotonic=time.monotonic,
        )
        return {
            **self._exchange.handlers,
            **sync_handlers(self._exchange),
            **spread_handlers(self._exchange.plans),
            **unfinished_games_handlers(self._exchange.unfinished),
            **new_shards_handlers(self._exchange.shards),
            **run_copies_handlers(self._exchange.runs),
            **cluster_watch_handlers(voter),
            **cluster_join_handlers(self._admission),
            **cluster_reach_handlers(self._key, self._trials),
            **cluster_voters_handlers(self.group, self._state_check),
            **heartbeat_handlers(leader),
            **relay_handlers(self._relays.relay),
            **gossip_handlers(self._gossip, self._spread),
            **member_handlers(self.life.orders, self.life),
            **token_handlers(
                Inviter(lambda: consensus.state, self.life.write, self.voter_contacts, pipeline.node.clock)
            ),
        }

    def admin_token(self, tokens: ClusterTokens) -> AdminToken:
        """Create what keeps the admin token of the cluster."""
        consensus, write = self._consensus, self._pipeline.node.proposer("ADMIN_TOKEN").propose_once
        node = self._pipeline.node.name
        return AdminToken(node, tokens, lambda: consensus.state, write, self._is_voter, self._leads)

    def forwarder(self, credentials: Credentials, tokens: ClusterTokens) -> Forwarder:
        """Create what forwards orders to the leader."""
        leadership = LeadershipSource(
            self._leads, self._leader, lambda: self._consensus.write_problem, self._why_no_node_can_write, self._doubt
        )
        return Forwarder(self._pipeline.node.name, leadership, self._calls.tls, credentials, tokens)

    @property
    def translations(self) -> Mapping[str, Translation]:
        """How file paths and version numbers in orders are translated for the leader, and back, by route."""
        return OrderTranslation(self._pipeline, self._exchange.catalogue).by_route

    def _doubt(self, leader: str) -> None:
        """The leader is not responding: ask another voter who the leader is now."""
        if isinstance(self._consensus.engine, FollowingConsensus):
            self._consensus.engine.leave_voter(leader)

    def _why_no_node_can_write(self) -> str:
        engine = self._consensus.engine
        has_own_trouble = (
            isinstance(engine, RaftConsensus) and engine.voter_status is None
        )  # other voters may still work
        return "" if has_own_trouble else self._consensus.write_problem

    @property
    def remarks(self) -> tuple[str, ...]:
        """What a person should do so that the others reach this node and know it."""
        cut_off = (
            "this node has lost contact with many members at once: either it or part of the network may be cut off"
        )
        is_cut_off = self._gossip.is_cut_off and len(nodes_in(self._consensus.state.members)) > PAIR
        own = (self._gossip.remark, cut_off if is_cut_off else "")
        return (*self.whereabouts.remarks, *(remark for remark in own if remark))

    def _places(self) -> Mapping[str, str]:
        """Where voters are that are not at the addresses of their member records."""
        members = self._consensus.state.members.values()
        addresses = {it.node: (self._gossip.addresses_of(it.node), it.addresses) for it in members}
        moved = {node: new[0] for node, (new, recorded) in addresses.items() if new and new[0] not in recorded}
        return {**moved, **self._finder.places}

    def _hear_leader(self, leader: str, summary: LeaderSummary | None, at: float) -> None:
        self._pipeline.node.membership.hear_leader(self._consensus.state, leader, summary, at)

    def _leads(self) -> bool:
        return self._pipeline.node.leads

    def voter_contacts(self) -> tuple[Contact, ...]:
        """The voters, and where other nodes reach them."""
        return self._admission.card().contacts

    def voters(self) -> tuple[str, ...]:
        """The nodes that vote now, as far as this one knows; the voters in the state are those that should."""
        engine = self._consensus.engine
        if isinstance(engine, RaftConsensus):
            return () if engine.voter_status is None else engine.voter_status.voters
        return self._consensus.state.voters if isinstance(engine, FollowingConsensus) else ()

    def _leader(self) -> LeaderInfo | None:
        state = self._consensus.state
        leadership = state.roles.get(LEADER)
        member = None if leadership is None else state.members.get(leadership.node)
        return None if member is None else LeaderInfo(member.node, member.addresses)

    def _voters_wait(self) -> str:
        """What the choice of voters waits for, and which members cannot vote because no other node can dial them."""
        waits, members = self._pipeline.node.status.voters_wait, nodes_in(self._consensus.state.members).values()
        unreachable = ", ".join(it.node for it in members if not it.addresses)
        if not (waits and unreachable and len(members) > 1):
            return waits
        return f"{waits}; these nodes cannot vote, because no other node can connect to them: {unreachable}"

    def _addresses_of_key(self, public_key: str) -> tuple[str, ...]:
        """Addresses that may be tried for a key: the configured peers, and those in the member record with that key."""
        members = self._consensus.state.members.values()
        recorded = (address for it in members if it.public_key == public_key for address in it.addresses)
        return (*self._pipeline.node.settings.node.peers, *recorded)

    async def _vote(self, beat: Beat) -> None:
        node = self._pipeline.node.settings.node
        peers = strangers(node.peers, own_addresses(node))

        async def look() -> None:
            self.group.update()
            self._checks.judge()
            dangers = state_dangers(self._consensus.state, node.node_id, self._copies, peers)
            self._pipeline.node.status.dangers = tuple(dangers)
            await self._voting.reconcile()

        await every(VOTING_S, look, timeout_s=VOTING_TIMEOUT_S, beat=beat)

    async def _keep_following(self) -> None:
        """Store that this node follows the voters, for its next start."""
        await self._kept.save_state({FOLLOWS_FACT: True})

    async def _keep_contacts(self, beat: Beat) -> None:
        """Store which nodes to contact at the next start: the voters, or the leader if there are none."""

        async def look() -> None:
            found = tuple(it for it in self.voter_contacts() if it.node != self._pipeline.node.name)
            if found and found != self._kept_contacts:
                await keep_contacts(self._kept, found)
                self._kept_contacts = found

        await every(CONTACTS_S, look, timeout_s=VOTING_TIMEOUT_S, beat=beat)

    async def _check_addresses(self, beat: Beat) -> None:
        async def check_addresses() -> None:
            await self._finder.find(self.group.missing)
            await self.whereabouts.check()
            await self._checks.check()
            await self._state_check.look()

        await every(LOOK_S, check_addresses, timeout_s=LOOK_TIMEOUT_S, beat=beat)

    async def _store_reached(self, addresses: tuple[str, ...]) -> None:
        """Store this node's addresses and a few earlier ones: some members may reach it only at those."""
        earlier = await kept_reached(self._kept) or ()
        await keep_reached(self._kept, tuple(dict.fromkeys((*addresses, *earlier)))[:REACHED_MAX])

    def _is_voter(self) -> bool:
        """Whether this node votes now, so that it may admit nodes and serve the state to followers."""
        follows = isinstance(self._consensus.engine, FollowingConsensus)
        return not follows and votes(self._consensus.state, self._pipeline.node.name)

    async def _admit(self, body: Body) -> Result:
        return await self._pipeline.node.proposer("ADMISSION").propose_once(body)
