"""The composition root: what a running node consists of, from the bottom up.

1. NodeBasics (data_folder.py): its folder, locked for this process, with its key and what it stores for itself.
2. ClusterLink (cluster_link.py): the replicated state, and calls to other nodes. A node without a state joins first.
3. Node, here: the exchange of files, the pipeline with all managers, and the mesh, which serves other nodes.

p2p/node/running.py adds what people use: the HTTP server, the status, the screen.
"""

import asyncio
import secrets
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager

from config.schema import Settings
from config.sections import NodeSettings
from managers.cluster.own_record import OwnRecord, join_of
from managers.cluster.versions import PRESENT
from managers.deciders.trust import is_vouched
from managers.events.event_router import EventRouter
from managers.jobs.local_launcher import LauncherSettings, LocalLauncher, job_command
from managers.local_node import LocalNode, NodeRun
from managers.log.local_consensus import LocalConsensus
from managers.pipeline import EVERYTHING, Pipeline
from managers.promotion.net_intake import NetIntake
from managers.runtime.gpu_probe import own_probe
from managers.runtime.node_folder import NodeFolder
from managers.runtime.resource_watch import ResourceWatch
from managers.runtime.state_manager import StateManager
from managers.runtime.steady_clock import SteadyClock
from managers.state.commands import Join
from managers.state.members import session_after
from managers.state.ports import Launcher
from managers.state.proposer import Proposer
from p2p.consensus.following import NoVoterError
from p2p.exchange.exchange import Exchange
from p2p.membership.addresses import own_addresses, published, raft_address, strangers
from p2p.membership.adoption import FACT, adopt
from p2p.membership.bootstrap import Entry, EntryKind
from p2p.membership.kept import kept_contacts, kept_reached
from p2p.membership.membership_watch import refuse_removed
from p2p.membership.peer_calls import ProofCalls
from p2p.membership.resting import FOLLOWS_FACT, GUEST_FACT, NAME_FACT
from p2p.membership.twin import last_addresses, refuse_twin
from p2p.net.node_key import NodeKey, node_key
from p2p.node.cluster_link import ClusterLink
from p2p.node.data_folder import (
    NOT_ALONE,
    ConsensusMode,
    NodeBasics,
    has_local_log,
    kind_of,
    named_as_before,
    owned,
)
from p2p.node.mesh import Mesh
from p2p.node.voter_sync import ClusterEngine
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.storage import prepare_folder

ID_BYTES = 16  # of the random id of a new cluster

Arrive = Callable[[NodeSettings, StateManager, NodeKey, Callable[[int], Awaitable[Join]], str], Awaitable[Entry]]


class Node:
    """The parts of a running node."""

    def __init__(
        self, basics: NodeBasics, link: ClusterLink, run: NodeRun, launcher: Launcher, duty: frozenset[str] = EVERYTHING
    ) -> None:
        settings, folder = basics.settings, basics.folder
        self.basics = basics
        self.link = link
        gossip = link.gossip(run.own.session)
        self.local = node = LocalNode(settings, folder, run, link.consensus, launcher, gossip, link.breaker)
        downloads = NetIntake(folder, run.clock, is_read=lambda sha256: is_vouched(node.state, sha256))
        self.exchange = Exchange(node, link.calls, downloads.admit)
        node.report_listeners.append(self.exchange.runs.on_report)
        self.pipeline = Pipeline(node, self.exchange, duty)
        self.mesh = Mesh(basics, link, gossip, self.exchange, self.pipeline)
        link.on_moved(self.pipeline.wake_controllers)  # so that the winner of an election claims leadership at once


@asynccontextmanager
async def whole_node(
    settings: Settings,
    *,
    duty: frozenset[str] = EVERYTHING,
    arrive: Arrive | None = None,
    tls: ssl.SSLContext | None = None,
) -> AsyncIterator[Node]:
    """Run a node without its HTTP server until the block ends. With a new folder it is a single-node cluster.

    `duty` (managers/pipeline.py) is what it does without being asked; a node of a larger cluster leaves nothing out.
    `arrive` is called to join a cluster if the node has no log, but peers. `tls`: for calls to other nodes over https;
    None: plain HTTP. Raises the RingriftError with which the node or the block fails.
    """
    try:
        async with _node(settings, duty, arrive, tls) as node:
            yield node
    except BaseExceptionGroup as group:
        error = expected(group)
        if error is None:
            raise
        raise error from None


@asynccontextmanager
async def _node(
    settings: Settings, duty: frozenset[str], arrive: Arrive | None, tls: ssl.SSLContext | None
) -> AsyncIterator[Node]:
    """Run a node; the errors of its tasks are raised in exception groups."""
    folder = NodeFolder(settings.node.data_dir.absolute())
    await asyncio.to_thread(prepare_folder, folder.root)
    async with owned(folder), StateManager(folder.node_state, SteadyClock()) as state_manager:
        known = await state_manager.load_state()
        refuse_removed(known, folder.root)
        kind = await asyncio.to_thread(kind_of, folder, known)
        if kind is not ConsensusMode.ALONE and duty != EVERYTHING:
            raise StorageError(f"{folder.root}: {NOT_ALONE}")
        settings = named_as_before(settings, known.get(NAME_FACT))
        key, is_guest = await asyncio.to_thread(node_key, folder.root), bool(known.get(GUEST_FACT))
        await refuse_twin(last_addresses(known), key.text, ProofCalls(tls), folder.root)
        basics = NodeBasics(settings, folder, state_manager, key, tls, is_guest)
        async with (
            linked(basics, kind, str(known.get(FACT) or ""), arrive) as link,
            working(basics, link, duty) as node,
        ):
            yield node


@asynccontextmanager
async def linked(
    basics: NodeBasics, kind: ConsensusMode, cluster_id: str, arrive: Arrive | None
) -> AsyncIterator[ClusterLink]:
    """Take part in the cluster until the block ends, after joining one if the node has to.

    If a member admits the node, but no voter then sends it the state, it joins again.
    """
    contacts = await kept_contacts(basics.kept) if basics.is_guest else ()
    hindered = ""
    async with AsyncExitStack() as stack:
        while True:
            joins = arrive if await asyncio.to_thread(must_join, basics, kind, cluster_id) else None
            if joins is not None:
                entry = await join(basics, joins, hindered)
                kind = ConsensusMode.ALONE if entry.kind is EntryKind.FOUNDER else ConsensusMode.FOLLOWER
                cluster_id, contacts = entry.cluster_id, entry.contacts
            link = ClusterLink(basics, BEGINNINGS[kind], cluster_id, contacts)
            try:
                await stack.enter_async_context(link.running())
                break
            except NoVoterError as error:
                if joins is None:
                    raise
                hindered = str(error)
        yield link


@asynccontextmanager
async def working(basics: NodeBasics, link: ClusterLink, duty: frozenset[str]) -> AsyncIterator[Node]:
    """Run the parts of a node above its link until the block ends; a cluster of one gets its id first."""
    settings, folder, consensus = basics.settings, basics.folder, link.consensus
    name, state, clock = settings.node.node_id, consensus.state, SteadyClock(at_least=consensus.state.now)
    own = await own_record(basics, session_after(state.members, name, clock()))
    link.journal.begin(state.seq)
    watch = LauncherSettings(hang_s=settings.jobs.hang_seconds, stop_s=settings.jobs.stop_seconds)
    async with (
        EventRouter(name, str(own.session), clock, link.journal, trace=settings.monitoring.debug) as router,
        LocalLauncher(folder.jobs, folder.job_logs, watch, command=job_command(settings)) as launcher,
    ):
        if isinstance(consensus.engine, LocalConsensus):
            founder = Proposer(consensus, f"{name}/{own.session}/FOUND", clock)
            await adopt(consensus, basics.kept, founder, folder, link.cluster_id or secrets.token_hex(ID_BYTES))
        await basics.kept.save_state({NAME_FACT: name})
        node = Node(basics, link, NodeRun(own, clock, router), launcher, duty)
        node.local.machine.pause.load(await basics.kept.load_state())
        async with node.pipeline:
            yield node


# ---- joining a cluster ----

BEGINNINGS: dict[ConsensusMode, Callable[[ClusterLink], ClusterEngine]] = {
    ConsensusMode.ALONE: ClusterLink.alone,
    ConsensusMode.VOTER: ClusterLink.voter,
    ConsensusMode.FOLLOWER: ClusterLink.follower,
}


def must_join(basics: NodeBasics, kind: ConsensusMode, cluster_id: str) -> bool:
    """Whether a node has to join a cluster before it can start; reads the disk."""
    node = basics.settings.node
    new = kind is ConsensusMode.ALONE and not cluster_id and not has_local_log(basics.folder)
    follows = kind is ConsensusMode.FOLLOWER and not basics.is_guest
    return follows or (new and bool(strangers(node.peers, own_addresses(node))))


async def join(basics: NodeBasics, arrive: Arrive, hindered: str) -> Entry:
    """Join or found a cluster; `hindered`: why the last attempt failed."""
    settings, kept = basics.settings, basics.kept
    resources = ResourceWatch(settings, basics.folder.root, own_probe())

    async def record(session: int) -> Join:
        return await asyncio.to_thread(join_of, settings, resources, await own_record(basics, session))

    entry = await arrive(settings.node, kept, basics.key, record, hindered)
    if entry.kind is not EntryKind.FOUNDER:
        await kept.save_state({FACT: entry.cluster_id, FOLLOWS_FACT: True})
    return entry


async def own_record(basics: NodeBasics, session: int) -> OwnRecord:
    """What this node says of itself in a session; its addresses are those at which others have reached it."""
    node = basics.settings.node
    addresses = published(node, await kept_reached(basics.kept))
    return OwnRecord(
        session=session,
        public_key=basics.key.text,
        addresses=addresses,
        raft_address="" if basics.is_guest else raft_address(node, addresses),
        spot=node.spot or basics.is_guest,
        protocol=PRESENT.protocol,
        rules=PRESENT.rules,
    )


def expected(group: BaseExceptionGroup[BaseException]) -> RingriftError | None:
    """The first RingriftError in an exception group; None if the group holds other errors too."""
    ours, others = group.split(RingriftError)
    error: BaseException | None = ours
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error if others is None and isinstance(error, RingriftError) else None
