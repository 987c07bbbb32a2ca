"""JoinService: runs the bootstrap of a node and its admission, and answers requests until the node is in a cluster.

    async with listening(ServerDependencies(service.handlers(), ...), ...):
        entry = await service.run()

bootstrap.py decides; this module does the I/O: one queue of events, and a task for each request to a peer. An adopted
id is on the disk before any answer contains it.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Protocol

from aiohttp import web

from managers.runtime.task_group import exit_task_group
from managers.state.codec import is_listed_as_guest
from managers.state.commands import Join
from managers.state.ports import BusyError
from managers.state.record import StateRecord
from p2p.membership.admission import TEMPORARY, Admitted, JoinRequest, sealed
from p2p.membership.bootstrap import (
    CONTACTS_MAX,
    Adoption,
    AdoptionSaved,
    Bootstrap,
    Contact,
    Enter,
    Entry,
    EntryKind,
    Event,
    Heard,
    Locate,
    Located,
    Missed,
    NodeInfo,
    ProposalReceived,
    QueryPeer,
    SaveAdoption,
    SendNodeInfo,
    TimePassed,
)
from p2p.membership.peer_calls import PeerError
from p2p.net.errors import body_of
from p2p.net.json_answer import Handlers, json_response
from p2p.net.node_key import NodeKey
from p2p.net.unreached import TLS_FAULTS
from ringrift_core.errors import RingriftError

TICK_S = 0.25
EVENTS_MAX = 1024  # pending at most; further proposals are told to retry
TICKETS_MAX = 64
RESPONSE_S = 8.0  # for a proposal to be kept and answered
HINDERED_S = 5.0  # after a way in has come to nothing
JOIN_PAUSE_S = 2.0  # between two rounds of requests to join
SESSIONS_TRIED_MAX = 3  # at one member
UNSETTLED = frozenset(
    {"no_credential", "wrong_token", "other_audience", "old_session", "replayed", "refused", *TLS_FAULTS}
)

logger = logging.getLogger(__name__)


class Peers(Protocol):
    """Calls by address (peer_calls.py)."""

    async def who(self, address: str) -> NodeInfo:
        """Request a peer's card; PeerError if it does not respond."""

    async def adopt(self, address: str, adoption: Adoption, own: str) -> NodeInfo:
        """Propose a cluster id to a peer; `own` is the address by which lists of peers name this node."""

    async def join(self, address: str, request: JoinRequest) -> Admitted:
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
    cluster_id: str | None  # that it has adopted
    waits_for: str
    peers: tuple[str, ...]  # addresses that it asks


@dataclass(frozen=True, slots=True)
class Newcomer:
    """What the service needs of the node that joins."""

    key: NodeKey
    record: Callable[[int], Awaitable[Join]]  # its record for a session
    session: int  # the first that it tries
    save_adoption: Callable[[Adoption], Awaitable[None]]  # on the disk when it returns
    admitted: Callable[[tuple[Contact, ...], int], Awaitable[None]]  # the same: contacts and the session are kept
    # finds out where others reach this node; False if they tried and failed
    locate: Callable[[Iterable[str], Sequence[str]], Awaitable[bool]]
    wall: Callable[[], float]  # unix seconds
    nonce: Callable[[], bytes]  # 12 random bytes
    waits: Callable[[str], None]  # called with what the node is waiting for, whenever that changes


class JoinService:
    """Joins a node to a cluster; `run` returns once it is a member."""

    def __init__(self, core: Bootstrap, peers: Peers, newcomer: Newcomer, hindered: str = "") -> None:
        """`hindered` is why the node could not start after its last admission; then `run` first waits HINDERED_S."""
        self._core = core
        self._peers = peers
        self._newcomer = newcomer
        self._events: asyncio.Queue[Event] = asyncio.Queue(EVENTS_MAX)
        self._tickets: dict[int, asyncio.Future[NodeInfo]] = {}
        self._ticket = 0
        self._querying: set[str] = set()
        self._group = asyncio.TaskGroup()
        self._tasks: set[asyncio.Task[None]] = set()
        self._shown = ""
        self._joining = hindered  # why no member has let it in yet
        self._since_s = 0.0

    @property
    def waits_for(self) -> str:
        """What this node is waiting for."""
        return self._joining or self._core.waits_for

    def handlers(self) -> Handlers:
        """The handlers of a node that is waiting to join: health, status, its card, and proposals of a cluster id."""

        async def health(_request: web.Request) -> web.Response:
            uptime_s = asyncio.get_running_loop().time() - self._since_s
            return json_response(
                JoiningHealth(node_id=self._core.inputs.node, uptime_s=uptime_s, waits_for=self.waits_for)
            )

        async def status(_request: web.Request) -> web.Response:
            adopted = self._core.adopted
            return json_response(
                JoiningStatus(
                    node_id=self._core.inputs.node,
                    cluster_id=None if adopted is None else adopted.cluster_id,
                    waits_for=self.waits_for,
                    peers=self._core.inputs.peers,
                )
            )

        async def who(_request: web.Request) -> web.Response:
            return json_response(self._core.node_info)

        async def adopt(request: web.Request) -> web.Response:
            return json_response(await self.proposed(await body_of(request, Adoption), request.query.get("from", "")))

        return {
            "GET /health": health,
            "GET /health/": health,
            "GET /status": status,
            "GET /cluster/who": who,
            "POST /cluster/adopt": adopt,
        }

    async def proposed(self, adoption: Adoption, address: str = "") -> NodeInfo:
        """Process a cluster id that another node proposes; return this node's card once its content is on the disk.

        `address` is that by which lists of peers name the other node; "" if it does not know.
        """
        if len(self._tickets) >= TICKETS_MAX or self._events.full():
            raise BusyError("too many cluster id proposals are pending on this node; try again later")
        self._ticket += 1
        ticket = self._ticket
        response: asyncio.Future[NodeInfo] = asyncio.get_running_loop().create_future()
        self._tickets[ticket] = response
        try:
            self._events.put_nowait(ProposalReceived(adoption, ticket, address))
            async with asyncio.timeout(RESPONSE_S):
                return await response
        finally:
            self._tickets.pop(ticket, None)

    async def run(self) -> Entry:
        """Wait until this node is in a cluster.

        StorageError if the adopted id cannot be stored, RingriftError if a member refuses this node permanently.
        """
        loop = asyncio.get_running_loop()
        self._since_s, entered = loop.time(), loop.create_future()
        if self._joining:
            self._show_wait()
            await asyncio.sleep(HINDERED_S)
            self._joining = ""
        await self._group.__aenter__()
        error: BaseException | None = None
        self._spawn(self._tick())
        self._spawn(self._serve(entered))
        try:
            entry: Entry = await entered
            if self._core.reached is None:
                await self._locate()  # its record says so from the beginning
            return entry if entry.kind is EntryKind.FOUNDER else await self._join(entry)
        except BaseException as raised:
            error = raised
            raise
        finally:
            for task in tuple(self._tasks):
                task.cancel()
            await exit_task_group(self._group, error)

    def _spawn(self, work: Coroutine[object, object, None]) -> None:
        task = self._group.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _tick(self) -> None:
        while True:
            if not self._events.full():
                self._events.put_nowait(TimePassed())
            await asyncio.sleep(TICK_S)

    async def _serve(self, entered: "asyncio.Future[Entry]") -> None:
        """Process events in turn, also while the node asks a member to admit it."""
        loop = asyncio.get_running_loop()
        while True:
            pending = self._core.step(loop.time(), await self._events.get())
            while pending:
                effect = pending.pop(0)
                match effect:
                    case SaveAdoption(adoption):
                        try:
                            await self._newcomer.save_adoption(adoption)
                        except RingriftError as error:
                            entered.set_exception(error)
                            return
                        logger.info("adopted the cluster %s, proposed by %s", adoption.cluster_id, adoption.proposer)
                        pending += self._core.step(loop.time(), AdoptionSaved(adoption))
                    case QueryPeer(address) if address not in self._querying:
                        self._querying.add(address)
                        self._spawn(self._query_peer(effect))
                    case Locate():
                        self._spawn(self._locate())
                    case SendNodeInfo(ticket, info) if (response := self._tickets.get(ticket)) and not response.done():
                        response.set_result(info)
                    case Enter(entry):
                        entered.set_result(entry)
                    case _:
                        pass
            self._show_wait()

    async def _query_peer(self, query: QueryPeer) -> None:
        try:
            if query.adoption is None:
                info = await self._peers.who(query.address)
            else:
                info = await self._peers.adopt(query.address, query.adoption, self._core.inputs.address)
            event: Event = Heard(query.address, info)
        except PeerError as error:
            event = Missed(query.address, str(error))
        finally:
            self._querying.discard(query.address)
        await self._events.put(event)

    async def _locate(self) -> None:
        reached = await self._newcomer.locate(self._core.own, self._core.answering)
        await self._events.put(Located(reached))

    def _show_wait(self) -> None:
        text = self.waits_for
        if (namesake := self._core.namesake) is not None:
            text = (
                f"for you to rename this node: another node at {namesake} is also called "
                f"{self._core.inputs.node}: use --node-id"
            )
        if text != self._shown:
            self._shown = text
            logger.info("waiting %s", text)
            self._newcomer.waits(text)

    # ---- a member lets this node in ----

    async def _join(self, entry: Entry) -> Entry:
        """Ask one contact after the other to admit this node, until one does."""
        contacts = entry.contacts
        while True:
            for contact in contacts:
                try:
                    admitted = await self._request_admission(contact, entry.cluster_id)
                except PeerError as error:
                    if error.code and error.code not in TEMPORARY | UNSETTLED:
                        raise
                    self._joining = f"for a member to admit it: {error}"
                    self._show_wait()
                    continue
                for warning in admitted.remarks:
                    logger.warning("%s", warning)
                found = _contacts_of(admitted, contact)
                await self._newcomer.admitted(found, admitted.session)
                return replace(entry, contacts=found, session=admitted.session)
            await asyncio.sleep(JOIN_PAUSE_S)
            contacts = await self._more(contacts)

    async def _request_admission(self, contact: Contact, cluster_id: str) -> Admitted:
        session, newcomer = self._newcomer.session, self._newcomer
        for _ in range(SESSIONS_TRIED_MAX):
            record = await newcomer.record(session)
            request = sealed(record, contact.node, newcomer.key, now=newcomer.wall(), nonce=newcomer.nonce())
            try:
                admitted = await self._peers.join(contact.address, request)
            except PeerError as error:
                known = error.details.get("session")
                if error.code != "old_session" or not isinstance(known, int | float):
                    raise
                session = int(known) + 1
                continue
            if admitted.cluster_id != cluster_id:
                raise PeerError(f"{contact.address} now belongs to a different cluster ({admitted.cluster_id})", "busy")
            return admitted
        raise PeerError(f"{contact.address} keeps rejecting this node's session number as outdated", "busy")

    async def _more(self, contacts: tuple[Contact, ...]) -> tuple[Contact, ...]:
        """The contacts, and further ones from their cards."""
        found = {contact.node: contact for contact in contacts}
        for contact in contacts:
            try:
                info = await self._peers.who(contact.address)
            except PeerError:
                continue
            for named in info.contacts:
                found.setdefault(named.node, named)
        return tuple(found.values())[:CONTACTS_MAX]


def _contacts_of(admitted: Admitted, contacted: Contact) -> tuple[Contact, ...]:
    """The contacts for later requests, voters first; that of the admitting member has the address that worked."""
    found = {contacted.node: contacted}
    # Earlier releases also list guests, which must not see the cluster token.
    for member in (info for info in admitted.members if not is_listed_as_guest(info.node)):
        for address in member.addresses[:1]:
            found.setdefault(member.node, Contact(node=member.node, address=address))
    votes = {member.node for member in admitted.members if member.voter}
    return tuple(sorted(found.values(), key=lambda it: it.node not in votes))[:CONTACTS_MAX]
