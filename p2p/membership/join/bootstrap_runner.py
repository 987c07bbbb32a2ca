"""JoinService: runs the bootstrap of a node and its admission, and serves requests until the node is in a cluster.

    async with serve_on_listeners(ServerDependencies(service.build_http_handlers(), ...), ...):
        result = await service.run()

bootstrap.py decides; this module does the I/O: one event queue, and a task per request to a peer.
An adopted id is on the disk before any response contains it.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Protocol

from aiohttp import web

from managers.runtime.cancellation import exit_task_group
from managers.state.commands import Join
from managers.state.ports import BusyError
from managers.state.records.base import StateRecord
from p2p.auth.node_key import NodeKey
from p2p.membership.join import bootstrap
from p2p.membership.join.admission import TEMPORARY_CODES, JoinRequest, JoinResponse, sign_join_request
from p2p.membership.join.bootstrap import AdoptedClusterId, BootstrapResult, NodeContact, NodeInfo
from p2p.membership.join.client import PeerError
from p2p.transport.client.failure_reasons import TLS_ERROR_CODES
from p2p.transport.server.error_responses import parse_request_body
from p2p.transport.server.json_io import Handlers, json_response
from ringrift_core.errors import RingriftError

TICK_S = 0.25
EVENTS_MAX = 1024  # most pending events; further proposals are told to retry
TICKETS_MAX = 64
RESPONSE_S = 8.0  # time limit for storing a proposal and responding to it
RETRY_AFTER_FAILURE_S = 5.0  # the pause after an admission with which the node could not start
JOIN_PAUSE_S = 2.0  # the pause between two rounds of join requests
SESSIONS_TRIED_MAX = 3  # most session numbers that are tried at one member
RETRYABLE_CODES = frozenset(
    {"no_credential", "wrong_token", "other_audience", "old_session", "replayed", "refused", *TLS_ERROR_CODES}
)

logger = logging.getLogger(__name__)


class BootstrapClient(Protocol):
    """The requests that a joining node sends to its peers. client.py implements them."""

    async def fetch_node_info(self, address: str) -> NodeInfo:
        """Request a peer's node info.

        Raises PeerError if it does not respond.
        """

    async def propose_cluster_id(self, address: str, adoption: AdoptedClusterId, own: str) -> NodeInfo:
        """Propose a cluster id to a peer. `own` is the address by which lists of peers name this node."""

    async def request_join(self, address: str, request: JoinRequest) -> JoinResponse:
        """Ask a member to admit this node."""


class JoiningHealth(StateRecord):
    """The response of `/health` while the node is waiting for a cluster."""

    status: str = "joining"
    reasons: tuple[str, ...] = ()
    degraded: tuple[str, ...] = ()
    node_id: str
    uptime_s: float
    waits_for: str


class JoiningStatus(StateRecord):
    """The response of `/status` while the node is waiting for a cluster."""

    running: bool = True
    status: str = "joining"
    node_id: str
    role: str = "none"
    cluster_id: str | None  # the id that the node has adopted
    waits_for: str
    peers: tuple[str, ...]  # addresses that it queries


@dataclass(frozen=True, slots=True)
class JoinDependencies:
    """What the service needs of the node that joins."""

    key: NodeKey
    build_record: Callable[[int], Awaitable[Join]]  # builds the node's member record for a session
    session: int  # the first session number to try
    save_adoption: Callable[[AdoptedClusterId], Awaitable[None]]  # stores an adopted id durably
    # Stores the contacts and the session durably.
    save_admission: Callable[[tuple[NodeContact, ...], int], Awaitable[None]]
    # Finds out where others reach this node, and returns False if they tried and failed.
    check_reachability: Callable[[Iterable[str], Sequence[str]], Awaitable[bool]]
    wall: Callable[[], float]  # unix seconds
    nonce: Callable[[], bytes]  # 12 random bytes
    on_waiting: Callable[[str], None]  # called with what the node is waiting for, whenever that changes
    is_returning: bool = False  # a cluster has admitted the node before, and it has not left


class JoinService:
    """Joins a node to a cluster; `run` returns once it is a member."""

    def __init__(
        self, core: bootstrap.ClusterBootstrap, peers: BootstrapClient, newcomer: JoinDependencies, last_error: str = ""
    ) -> None:
        """Create the service.

        `last_error` says why the node could not start after its last admission. If it is given, `run` first waits
        RETRY_AFTER_FAILURE_S.
        """
        self._core = core
        self._peers = peers
        self._newcomer = newcomer
        self._events: asyncio.Queue[bootstrap.BootstrapEvent] = asyncio.Queue(EVENTS_MAX)
        self._tickets: dict[int, asyncio.Future[NodeInfo]] = {}
        self._ticket = 0
        self._querying: set[str] = set()
        self._group = asyncio.TaskGroup()
        self._tasks: set[asyncio.Task[None]] = set()
        self._shown = ""
        self._admission_wait = last_error  # why no member has admitted it yet
        self._since_s = 0.0

    @property
    def wait_reason(self) -> str:
        """What this node is waiting for."""
        return self._admission_wait or self._core.waits_for

    def build_http_handlers(self) -> Handlers:
        """Return the handlers that a node serves while it is waiting to join, by route."""
        node = self._core.inputs.node
        peers = self._core.inputs.peers

        async def health(_request: web.Request) -> web.Response:
            uptime_s = asyncio.get_running_loop().time() - self._since_s
            return json_response(JoiningHealth(node_id=node, uptime_s=uptime_s, waits_for=self.wait_reason))

        async def status(_request: web.Request) -> web.Response:
            adopted = None if self._core.adopted is None else self._core.adopted.cluster_id
            joining = JoiningStatus(node_id=node, cluster_id=adopted, waits_for=self.wait_reason, peers=peers)
            return json_response(joining)

        async def who(_request: web.Request) -> web.Response:
            return json_response(self._core.node_info)

        async def adopt(request: web.Request) -> web.Response:
            adoption = await parse_request_body(request, AdoptedClusterId)
            return json_response(await self.handle_id_proposal(adoption, request.query.get("from", "")))

        return {
            "GET /health": health,
            "GET /health/": health,
            "GET /status": status,
            "GET /cluster/who": who,
            "POST /cluster/adopt": adopt,
        }

    async def handle_id_proposal(self, adoption: AdoptedClusterId, address: str = "") -> NodeInfo:
        """Process another node's proposal of a cluster id, and return this node's info once any adoption is stored.

        `address` is the other node's address in the lists of peers, or "" if it does not know it.
        """
        if len(self._tickets) >= TICKETS_MAX or self._events.full():
            raise BusyError("too many cluster id proposals are pending on this node; try again later")

        self._ticket += 1
        ticket = self._ticket
        response: asyncio.Future[NodeInfo] = asyncio.get_running_loop().create_future()
        self._tickets[ticket] = response
        try:
            self._events.put_nowait(bootstrap.ClusterIdProposed(adoption, ticket, address))
            async with asyncio.timeout(RESPONSE_S):
                return await response
        finally:
            self._tickets.pop(ticket, None)

    async def run(self) -> BootstrapResult:
        """Wait until this node is in a cluster.

        Raises StorageError if the adopted id cannot be stored, RingriftError if a member refuses this node permanently.
        """
        loop = asyncio.get_running_loop()
        self._since_s = loop.time()
        outcome = loop.create_future()
        if self._admission_wait:
            self._report_wait_reason()
            await asyncio.sleep(RETRY_AFTER_FAILURE_S)
            self._admission_wait = ""

        await self._group.__aenter__()
        error: BaseException | None = None
        self._spawn_task(self._tick_loop())
        self._spawn_task(self._process_events(outcome))
        try:
            result: BootstrapResult = await outcome
            if self._core.reached is None:
                await self._check_own_reachability()  # so that its first member record has the right addresses
            return result if result.kind is bootstrap.FoundOrJoin.FOUNDER else await self._join_via_contacts(result)
        except BaseException as raised:
            error = raised
            raise
        finally:
            for task in tuple(self._tasks):
                task.cancel()
            await exit_task_group(self._group, error)

    def _spawn_task(self, work: Coroutine[object, object, None]) -> None:
        task = self._group.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _tick_loop(self) -> None:
        while True:
            if not self._events.full():
                self._events.put_nowait(bootstrap.BootstrapTick())
            await asyncio.sleep(TICK_S)

    async def _process_events(self, outcome: "asyncio.Future[BootstrapResult]") -> None:
        """Process events in turn, also while the node asks a member to admit it."""
        loop = asyncio.get_running_loop()
        while True:
            pending = self._core.step(loop.time(), await self._events.get())
            while pending:
                effect = pending.pop(0)
                match effect:
                    case bootstrap.SaveAdoptedId(adoption):
                        try:
                            await self._newcomer.save_adoption(adoption)
                        except RingriftError as error:
                            outcome.set_exception(error)
                            return
                        logger.info("adopted the cluster %s, proposed by %s", adoption.cluster_id, adoption.proposer)
                        pending += self._core.step(loop.time(), bootstrap.AdoptedIdSaved(adoption))
                    case bootstrap.QueryPeer(address) if address not in self._querying:
                        self._querying.add(address)
                        self._spawn_task(self._query_peer(effect))
                    case bootstrap.CheckReachability():
                        self._spawn_task(self._check_own_reachability())
                    case bootstrap.SendNodeInfo(ticket, info) if (
                        ticket in self._tickets and not self._tickets[ticket].done()
                    ):
                        self._tickets[ticket].set_result(info)
                    case bootstrap.FinishBootstrap(result):
                        outcome.set_result(result)
                    case _:
                        pass
            self._report_wait_reason()

    async def _query_peer(self, query: bootstrap.QueryPeer) -> None:
        try:
            if query.adoption is None:
                info = await self._peers.fetch_node_info(query.address)
            else:
                info = await self._peers.propose_cluster_id(query.address, query.adoption, self._core.inputs.address)
            event: bootstrap.BootstrapEvent = bootstrap.PeerResponded(query.address, info)
        except PeerError as error:
            event = bootstrap.PeerQueryFailed(query.address, str(error))
        finally:
            self._querying.discard(query.address)
        await self._events.put(event)

    async def _check_own_reachability(self) -> None:
        reached = await self._newcomer.check_reachability(self._core.own, self._core.responsive_peers)
        await self._events.put(bootstrap.ReachabilityChecked(reached))

    def _report_wait_reason(self) -> None:
        text = self.wait_reason
        if (other_address := self._core.name_conflict_address) is not None:
            node = self._core.inputs.node
            text = f"for you to rename this node: another node at {other_address} is also called {node}: use --node-id"
        if text != self._shown:
            self._shown = text
            logger.info("waiting %s", text)
            self._newcomer.on_waiting(text)

    # ---- admission ----

    async def _join_via_contacts(self, result: BootstrapResult) -> BootstrapResult:
        """Ask the contacts in turn until one admits this node. Raises PeerError if one refuses it for good."""
        contacts = result.contacts
        while True:
            for contact in contacts:
                try:
                    response = await self._request_admission(contact, result.cluster_id)
                except PeerError as error:
                    if error.code and error.code not in TEMPORARY_CODES | RETRYABLE_CODES:
                        raise
                    self._admission_wait = f"for a member to admit it: {error}"
                    self._report_wait_reason()
                    continue

                for warning in response.remarks:
                    logger.warning("%s", warning)
                new_contacts = _extract_contacts(response, contact)
                await self._newcomer.save_admission(new_contacts, response.session)
                return replace(result, contacts=new_contacts, session=response.session)

            await asyncio.sleep(JOIN_PAUSE_S)
            contacts = await self._discover_contacts(contacts)

    async def _request_admission(self, contact: NodeContact, cluster_id: str) -> JoinResponse:
        session = self._newcomer.session
        newcomer = self._newcomer
        for _ in range(SESSIONS_TRIED_MAX):
            record = await newcomer.build_record(session)
            request = sign_join_request(record, contact.node, newcomer.key, now=newcomer.wall(), nonce=newcomer.nonce())
            request = request.model_copy(update={"is_returning": newcomer.is_returning})
            try:
                response = await self._peers.request_join(contact.address, request)
            except PeerError as error:
                latest_session = error.details.get("session")
                if error.code != "old_session" or not isinstance(latest_session, int | float):
                    raise
                session = int(latest_session) + 1
                continue
            if response.cluster_id != cluster_id:
                raise PeerError(f"{contact.address} now belongs to a different cluster ({response.cluster_id})", "busy")
            return response
        raise PeerError(f"{contact.address} keeps rejecting this node's session number as outdated", "busy")

    async def _discover_contacts(self, contacts: tuple[NodeContact, ...]) -> tuple[NodeContact, ...]:
        """Return the contacts, together with the further contacts that they name."""
        contacts_by_node = {contact.node: contact for contact in contacts}
        for contact in contacts:
            try:
                info = await self._peers.fetch_node_info(contact.address)
            except PeerError:
                continue
            for new_contact in info.contacts:
                contacts_by_node.setdefault(new_contact.node, new_contact)
        return tuple(contacts_by_node.values())[: bootstrap.CONTACTS_MAX]


def _extract_contacts(response: JoinResponse, contacted: NodeContact) -> tuple[NodeContact, ...]:
    """Return the contacts for later requests, voters first. The admitting member keeps the address that worked."""
    contacts_by_node = {contacted.node: contacted}
    for member in response.members:
        for address in member.addresses[:1]:
            contacts_by_node.setdefault(member.node, NodeContact(node=member.node, address=address))
    voters = {member.node for member in response.members if member.voter}
    return tuple(sorted(contacts_by_node.values(), key=lambda contact: contact.node not in voters))[
        : bootstrap.CONTACTS_MAX
    ]
