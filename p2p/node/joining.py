"""Connects a node to its cluster. A node without a log joins its peers' cluster, or founds a new one with them.

    async with connect_to_cluster(basics, kind, cluster_id, join) as link: ...
    entry = await join_or_found_cluster(arrival, note)  # the cluster and its contacts are on the disk by then

While it waits, the node listens on its port and responds to health probes, status requests and other new nodes.
"""

import asyncio
import secrets
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace

from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.self_description import OwnMemberFields, build_join_command
from managers.machine.gpu_probe import create_gpu_probe
from managers.machine.resource_monitor import ResourceMonitor
from managers.machine.state_manager import StateManager
from managers.state.commands import Join
from managers.state.records.members import NodeTrustOrigin
from p2p.api.peer.joining import reachability_handlers
from p2p.api.port_security import ListenerSecurity
from p2p.api.probes import livez_readyz_handlers
from p2p.api.request_metrics import RequestMetrics
from p2p.api.server import ServerDependencies, serve_on_listeners
from p2p.auth.node_key import NodeKey
from p2p.auth.request_signatures import NONCE_BYTES
from p2p.consensus.nonvoter.polling_replica import NoVoterReachedError
from p2p.membership.addresses import advertised
from p2p.membership.addresses.dial_back import DialBackRequest, DialBackService, merge_dial_back_results
from p2p.membership.addresses.monitor import unreachable_condition
from p2p.membership.join import bootstrap, stored_membership
from p2p.membership.join.bootstrap_runner import JoinDependencies, JoinService
from p2p.membership.join.client import KeyProofClient, PreJoinClient
from p2p.membership.liveness.removal_detector import UNKNOWN, describe_removed_guest
from p2p.membership.repair.stopped_node import NON_VOTER_FACT
from p2p.node.cluster_link import ClusterEngine, ClusterLink
from p2p.node.data_folder import ConsensusMode, NodeStartupContext, has_single_node_log
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.node_section import NodeSettings

PEERS_QUERIED_MAX = 8  # peers that are queried for the addresses at which they reach this node
PAUSES_S = (0.0, 0.5, 1.0)  # the pause before each round of queries; the first success ends them
ID_BYTES = 16  # the length of a new cluster's random id
JoinCluster = Callable[
    [NodeSettings, StateManager, NodeKey, Callable[[int], Awaitable[Join]], str], Awaitable[bootstrap.BootstrapResult]
]
ENGINE_FACTORIES: dict[ConsensusMode, Callable[[ClusterLink], ClusterEngine]] = {
    ConsensusMode.ALONE: ClusterLink.create_single_node_engine,
    ConsensusMode.VOTER: ClusterLink.create_resumed_voter,
    ConsensusMode.FOLLOWER: ClusterLink.create_non_voter,
}


@dataclass(frozen=True, slots=True)
class JoinContext:
    """What a node without a log needs in order to join a cluster."""

    node: NodeSettings
    access: ListenerSecurity
    facts: stored_membership.NodeFactStore
    key: NodeKey
    record: Callable[[int], Awaitable[Join]]  # makes the node's member record for a session number
    wall: Callable[[], float]  # unix seconds
    tls: ssl.SSLContext | None = None  # for calls to peers over https; None: plain HTTP
    must_listen: bool = True
    last_failure: str = ""  # why the last attempt failed after a member had admitted the node; "" for none


@asynccontextmanager
async def connect_to_cluster(
    basics: NodeStartupContext, kind: ConsensusMode, cluster_id: str, join: JoinCluster | None
) -> AsyncIterator[ClusterLink]:
    """Take part in the cluster until the block ends, after joining one if the node has to.

    If a member admits the node, but no voter then sends it the state, it joins again.
    """
    contacts = await stored_membership.load_contacts(basics.store) if basics.is_guest else ()
    last_failure = ""
    async with AsyncExitStack() as stack:
        while True:
            pending_join = join if await asyncio.to_thread(must_join, basics, kind, cluster_id) else None
            if pending_join is not None:
                join_result = await _join_and_save_membership(basics, pending_join, last_failure)
                kind = (
                    ConsensusMode.ALONE if join_result.kind is bootstrap.FoundOrJoin.FOUNDER else ConsensusMode.FOLLOWER
                )
                cluster_id = join_result.cluster_id
                contacts = join_result.contacts
            if basics.settings.node.non_voter and kind is not ConsensusMode.FOLLOWER:
                raise ConfigError(
                    "node.non_voter is set, but this node already votes or has no peers to join; remove the setting, "
                    "or use --peers and an empty --data-dir"
                )

            link = ClusterLink(basics, ENGINE_FACTORIES[kind], cluster_id, contacts)
            try:
                await stack.enter_async_context(link.running())
                break
            except NoVoterReachedError as error:
                if basics.is_guest and UNKNOWN in error.codes:
                    message = describe_removed_guest(basics.settings.node.node_id, basics.folder.root)
                    raise NoVoterReachedError(message) from error
                if pending_join is None:
                    raise
                last_failure = str(error)
        yield link


def must_join(basics: NodeStartupContext, kind: ConsensusMode, cluster_id: str) -> bool:
    """Whether a node has to join a cluster before it can start; reads the disk."""
    node = basics.settings.node
    is_new = kind is ConsensusMode.ALONE and not cluster_id and not has_single_node_log(basics.folder)
    if kind is ConsensusMode.FOLLOWER and not basics.is_guest:
        return True
    if not is_new:
        return False
    other_peers = advertised.exclude_own_addresses(node.peers, advertised.own_address_aliases(node))
    return bool(other_peers)


async def _join_and_save_membership(
    basics: NodeStartupContext, join: JoinCluster, last_failure: str
) -> bootstrap.BootstrapResult:
    settings = basics.settings
    store = basics.store
    resources = ResourceMonitor(settings, basics.folder.root, create_gpu_probe())

    async def record(session: int) -> Join:
        member = await build_own_member_record(basics, session)
        return await asyncio.to_thread(build_join_command, settings, resources, member)

    join_result = await join(settings.node, store, basics.key, record, last_failure)
    if join_result.kind is not bootstrap.FoundOrJoin.FOUNDER:
        await store.save_state({stored_membership.CLUSTER_ID_FACT: join_result.cluster_id, NON_VOTER_FACT: True})
    return join_result


async def build_own_member_record(
    basics: NodeStartupContext, session: int, *, is_known_guest: bool = False
) -> OwnMemberFields:
    """Build this node's member fields for a session. Its addresses are those at which others have reached it."""
    node = basics.settings.node
    addresses = advertised.advertised_addresses(node, await stored_membership.load_own_addresses(basics.store))
    return OwnMemberFields(
        session=session,
        public_key=basics.key.text,
        addresses=addresses,
        raft_address="" if basics.is_guest else advertised.own_raft_address(node, addresses),
        spot=node.spot or basics.is_guest,
        protocol=OWN_VERSIONS.protocol,
        rules=OWN_VERSIONS.rules,
        origin=NodeTrustOrigin.INVITED if basics.is_guest or is_known_guest else NodeTrustOrigin.OWN,
    )


async def join_or_found_cluster(arrival: JoinContext, note: Callable[[str], None]) -> bootstrap.BootstrapResult:
    """Wait until the node has joined or founded a cluster; `note` is called with what it waits for.

    A node without peers, and without contacts from an earlier run, founds a single-node cluster at once. Raises what
    JoinService.run and `serve_on_listeners` raise.
    """
    node = arrival.node
    facts = arrival.facts
    access = arrival.access
    inputs = await _build_bootstrap_input(arrival)
    auth = access.build_auth_context(arrival.wall, time.monotonic)
    # Members call a restarting node before it knows them again, and before it has its routes.
    auth.refusals.expected_codes = frozenset({"not_found", "unknown_sender"})
    metrics = RequestMetrics(auth.refusals.counts)
    async with PreJoinClient(access.credentials, arrival.tls) as peers:
        callbacks = await _build_join_callbacks(arrival, peers, note)
        protocol = bootstrap.ClusterBootstrap(inputs, await stored_membership.load_adopted_id(facts))
        service = JoinService(protocol, peers, callbacks, arrival.last_failure)
        if not (inputs.peers or inputs.contacts):
            return await service.run()

        # Respond to probes and to other new nodes while waiting.
        dial_back = DialBackService(KeyProofClient(arrival.tls), lambda _key: node.peers, time.monotonic)
        handlers = {
            **service.build_http_handlers(),
            **reachability_handlers(arrival.key, dial_back),
            **livez_readyz_handlers(lambda: f"waiting {service.wait_reason}"),
        }
        auth = replace(auth, no_handler_message=lambda: f"this node has not joined; it waits {service.wait_reason}")
        dependencies = ServerDependencies(handlers, access, auth, metrics)
        async with serve_on_listeners(dependencies, node, note, must_listen=arrival.must_listen):
            join_result = await service.run()

    verb = "founded" if join_result.kind is bootstrap.FoundOrJoin.FOUNDER else "joined"
    note(f"{verb} the cluster {join_result.cluster_id}")
    return join_result


async def _build_bootstrap_input(context: JoinContext) -> bootstrap.BootstrapInput:
    node = context.node
    contacts = await stored_membership.load_contacts(context.facts)
    own_addresses = advertised.own_address_aliases(node)
    return bootstrap.BootstrapInput(
        node=node.node_id,
        process_id=secrets.token_hex(bootstrap.PROCESS_ID_BYTES),
        peers=tuple(advertised.exclude_own_addresses(node.peers, own_addresses)),
        expect=0 if node.non_voter else node.bootstrap_expect,
        new_id=secrets.token_hex(ID_BYTES),
        jitter=secrets.randbelow(1 << 20) / (1 << 20),
        contacts=tuple(contact.address for contact in contacts if contact.node != node.node_id),
        address=next((peer for peer in node.peers if peer in own_addresses), ""),
    )


async def _build_join_callbacks(
    context: JoinContext, peers: PreJoinClient, notify: Callable[[str], None]
) -> JoinDependencies:
    node = context.node
    facts = context.facts
    key = context.key

    async def save_adoption(adoption: bootstrap.AdoptedClusterId) -> None:
        await stored_membership.save_adopted_id(facts, adoption)

    async def save_admission(contacts: tuple[bootstrap.NodeContact, ...], session: int) -> None:
        await stored_membership.save_contacts(facts, contacts, session)

    async def check_reachability(own_addresses: Iterable[str], responsive: Sequence[str]) -> bool:
        """Ask peers to connect back, and store the addresses that work. Return False only if none of them works."""
        addresses = advertised.candidate_addresses(node, own_addresses)
        request = DialBackRequest(public_key=key.text, port=node.port or 1, addresses=addresses)
        queried_peers = responsive[:PEERS_QUERIED_MAX] if node.port else ()
        reached_addresses = None
        for pause_s in PAUSES_S:  # a peer may be too busy to try at first
            await asyncio.sleep(pause_s)
            reached_addresses = await merge_dial_back_results(
                peers.request_dial_back(address, request) for address in queried_peers
            )
            if reached_addresses or not queried_peers or advertised.configured_address(node) is not None:
                break
        await stored_membership.save_own_addresses(facts, reached_addresses)
        if reached_addresses == ():
            notify(unreachable_condition(node, request.addresses).summary)
        return reached_addresses != ()

    last_session = await stored_membership.load_last_session_number(facts)
    return JoinDependencies(
        key=key,
        build_record=context.record,
        # Also use the clock, because the cluster's record of this node may be newer than the stored session.
        session=max(last_session + 1, int(1000 * context.wall())),
        save_adoption=save_adoption,
        save_admission=save_admission,
        check_reachability=check_reachability,
        wall=context.wall,
        nonce=lambda: secrets.token_bytes(NONCE_BYTES),
        on_waiting=lambda text: notify(f"waiting {text}"),
        is_returning=bool(await stored_membership.load_contacts(facts)),
    )
