"""What renting needs from a running cluster: guest invitations, draining, and addresses that machines can reach.

Rented machines join as guests, each with its own token: they compute, and never vote. Their owners can read
everything on them, so the cluster token never goes there. Unless they are known to reach the cluster and a source
of RingRift, they reach this node through a tunnel (tunnels.py).
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address
from typing import Literal
from urllib.parse import urlsplit

from managers.local_node import LocalNode
from managers.rental.cluster_view import ClusterView
from managers.rental.cost_report import JoinRoute
from managers.rental.view_builder import RenterObservations, build_cluster_view
from managers.state.cluster_state import ClusterState
from managers.state.commands import CommandPayload, Drain, RequestFinalTests, SetRentalEnd, SetRentalPauses
from managers.state.records.members import RENTER
from p2p.auth.token_credentials import CLUSTER_VARIABLE
from p2p.membership.addresses.advertised import configured_address
from p2p.membership.join.bootstrap import NodeContact, list_voter_contacts
from p2p.membership.join.guest_tokens import create_join_token
from p2p.membership.member_admin import MemberAdmin
from p2p.rental.launch_spec import TUNNEL_ADDRESS
from p2p.rental.source_package import SourcePackage
from p2p.transport.request_source import is_ip_address
from p2p.transport.server.error_responses import RequestError
from ringrift_core.config.environment import copy_environment, read_secret
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.errors import RingriftError

LOCAL_ENDINGS = (
    ".local", ".lan", ".localdomain", ".home", ".home.arpa", ".internal", ".corp", ".ts.net",
    ".fritz.box", ".speedport.ip", ".attlocal.net",  # of common home routers
)  # fmt: skip
ORDER_S = 180.0  # 120 s for an order (providers/api_client.py), and 60 s by which the clocks of two nodes may differ
CONTACTS_MAX = 3  # most addresses in a join token
ADVERTISE = "rent on a voter that has a port (`ringrift voters`), or give one a public address with --advertise"
NO_SOURCE = "rented machines could not download RingRift from this node: {why}; set rental.source"


class LiveClusterAdapter:
    """Implements `RenterClusterProtocol` on a running node."""

    def __init__(
        self,
        node: LocalNode,
        orders: MemberAdmin,
        apis: Collection[str],
        package: Callable[[], SourcePackage | None],
        observe: Callable[[], RenterObservations] | None = None,
    ) -> None:
        """`apis` are the URLs of the providers that this node has keys for. `package()` is what it serves."""
        self._node = node
        self._admin = orders
        self._apis = apis
        self._package = package
        self._observe = observe or (lambda: RenterObservations(silent=node.silent_nodes))

    def holds_renter_role(self) -> bool:
        """Whether this node has the role, and will have it while an order is carried out."""
        role = self._node.state.roles.get(RENTER)
        return role is not None and role.node == self._node.name and role.until - self._node.clock() > ORDER_S

    def view(self) -> ClusterView:
        """The nodes of rented machines, and whether there is work for more."""
        view = build_cluster_view(self._node.state, self._node.settings, self._observe(), self.find_join_problem())
        return replace(view, uses_tunnels=self.join_route.uses_tunnels)

    async def create_join_token(self, for_s: float, *, begins_rental: bool = False) -> tuple[str, str]:
        """Invite a new node for `for_s` seconds, and return its name and its join token."""
        if problem := self.find_join_problem():
            raise RingriftError(problem)
        tls = self._node.settings.node.tls_cert is not None
        contacts = self._list_contacts()
        until = self._node.clock() + for_s
        record, token = create_join_token(self._node.state, contacts, until, rented=True, tls=tls)
        await self._write_command(record.model_copy(update={"begins_rental": begins_rental}))
        return record.node, token

    async def drain(self, node: str) -> bool:
        """Give a node no new jobs and have others copy its files; True when that is done."""
        return (await self._admin.drain(node)).done

    async def resume(self, node: str) -> None:
        """Give jobs to a draining node again."""
        await self._write_command(Drain(node=node, draining=False))

    async def pause_games(self, games: tuple[str, ...]) -> None:
        """Keep rented machines from playing these games, and let them play all others."""
        await self._write_command(SetRentalPauses(games=games))

    async def announce_end(self, at: float) -> None:
        """Tell the cluster when the budget will be spent."""
        await self._write_command(SetRentalEnd(at=at))

    async def request_final_tests(self) -> None:
        """Have the newest nets tested now."""
        await self._write_command(RequestFinalTests())

    async def remove_node(self, node: str) -> None:
        """Remove a node that is gone, or never joined."""
        with suppress(RequestError):  # it is not a member
            await self._admin.remove(node)

    @property
    def join_route(self) -> JoinRoute:
        """How new machines reach the cluster."""
        node = self._node
        route = choose_join_route(node.state, node.name, self._own_addresses, self._apis, node.settings.rental.source)
        return route if node.settings.node.port else JoinRoute(addresses=route.addresses)  # a tunnel leads to that port

    @property
    def package_download_url(self) -> str:
        """The URL from which rented machines download RingRift; "" if there is none."""
        if (source := self._node.settings.rental.source) is not None:
            return source
        addresses = [address for address in self._own_addresses if is_reachable_from_provider(address, self._apis)]
        if self.join_route.uses_tunnels:
            addresses = [TUNNEL_ADDRESS]
        if not addresses or (package := self._package()) is None:
            return ""
        return f"http://{addresses[0]}/package/{package.digest}#sha256={package.digest}"

    @property
    def _own_addresses(self) -> tuple[str, ...]:
        member = self._node.state.members.get(self._node.name)
        return () if member is None else select_known_addresses(self._node.settings.node, member.addresses)

    def _list_contacts(self) -> tuple[NodeContact, ...]:
        """The voters that a new machine reaches. Only a voter can send it the state."""
        route = self.join_route
        contacts = list[NodeContact]()
        for contact in list_voter_contacts(self._node.state):
            if route.uses_tunnels and contact.node == self._node.name:
                contacts.insert(0, NodeContact(node=contact.node, address=TUNNEL_ADDRESS))
            elif contact.address in route.addresses:
                contacts.append(contact)
        return tuple(contacts[:CONTACTS_MAX])

    def find_join_problem(self) -> str:
        """Why a new machine could not join; "" if nothing is known to prevent it."""
        if problem := explain_open_cluster(self._node.state, self._node.settings.node):
            return problem
        if not self._list_contacts():
            return describe_unreachable([contact.address for contact in list_voter_contacts(self._node.state)])
        if not self.package_download_url:
            return NO_SOURCE.format(why="the node has no port" if self._package() else "see its log")
        return ""

    async def _write_command(self, payload: CommandPayload) -> None:
        result = await self._node.write(payload)
        if not result.accepted:
            raise RingriftError(f"{payload.kind} was refused: {result.reason}")


def select_known_addresses(node: NodeSettings, addresses: Collection[str]) -> tuple[str, ...]:
    """Return those of a node's addresses that its owner has written, and IP addresses at which it has been reached.

    The others are host names, which may resolve only in one network or nowhere, and the default of loopback.
    """
    written = configured_address(node) if node.advertise is not None or "host" in node.model_fields_set else None
    return tuple(
        address
        for address in addresses
        if address == written or (is_ip_address(_host(address)) and _classify_host_scope(_host(address)) != "machine")
    )


def choose_join_route(
    state: ClusterState, node: str, own_addresses: Collection[str], apis: Collection[str], source: str | None
) -> JoinRoute:
    """Let machines call the cluster if they can reach a voter and a `source` of RingRift, and use tunnels otherwise.

    `own_addresses` are the known addresses of the renting `node`.
    """
    own = [address for address in own_addresses if is_reachable_from_provider(address, apis)]
    voters = (contact.address for contact in list_voter_contacts(state) if contact.node != node)
    others = [address for address in voters if is_reachable_from_provider(address, apis)]
    if is_non_voter(state, node):  # only a voter can send the state, so a tunnel would only serve the download
        can_download = source is not None or bool(own)
        return JoinRoute(addresses=tuple(others), uses_tunnels=not (others and can_download))
    has_public_voter = source is not None and any(is_ip_address(_host(address)) for address in others)
    return JoinRoute(addresses=(*own, *others), uses_tunnels=not (own or has_public_voter))


def is_non_voter(state: ClusterState, node: str) -> bool:
    """Whether a node is a member of a cluster in which only others vote."""
    return node in state.members and bool(state.acting_voters) and node not in state.acting_voters


def explain_open_cluster(state: ClusterState, node: NodeSettings) -> str:
    """Say why a node must not rent in a cluster that others can join without a token. Return "" if it may."""
    has_token = node.cluster_token_file is not None or read_secret(CLUSTER_VARIABLE, copy_environment()) is not None
    own_nodes = [member for member in state.members.values() if not member.is_guest]
    if has_token or len(own_nodes) <= 1:
        return ""
    return f"any user of this machine could join the cluster and spend money: set {CLUSTER_VARIABLE} on all its nodes"


def describe_unreachable(addresses: Collection[str]) -> str:
    """Say that rented machines cannot reach a cluster with these addresses, and what to do."""
    location = f" at {', '.join(addresses)}" if addresses else ""
    return f"no rented machine could reach this cluster{location}: {ADVERTISE}"


def is_reachable_from_provider(address: str, apis: Collection[str]) -> bool:
    """Whether machines of the providers with these API URLs may reach HOST:PORT.

    A provider whose API is in a private network, or on this machine, is taken to have its machines there too.
    """
    scope = _classify_host_scope(_host(address))
    return scope == "internet" or {_classify_host_scope(urlsplit(url).hostname or "") for url in apis} == {scope}


def _host(address: str) -> str:
    return address.rpartition(":")[0].strip("[]")


def _classify_host_scope(host: str) -> Literal["internet", "network", "machine"]:
    try:
        address = ip_address(host)
    except ValueError:
        name = host.strip(".").lower()
        if f".{name}".endswith(".localhost"):
            return "machine"
        return "internet" if "." in name and not name.endswith(LOCAL_ENDINGS) else "network"
    if address.is_loopback:
        return "machine"
    return "internet" if address.is_global else "network"
