"""Addresses of a node: those by which a list of peers may name it, and those in its member record."""

from collections.abc import Iterable, Sequence

from managers.state.records.members import Member
from ringrift_core.config.environment import provider_public_address
from ringrift_core.config.node_section import NodeSettings, default_node_id

WILDCARD_HOSTS = frozenset({"0.0.0.0", "::"})  # noqa: S104 - every address of the machine; nothing listens here
LOOPBACK = ("localhost", "127.0.0.1", "[::1]")
PUBLISHED_MAX = 8  # the most addresses that a member record can hold


def own_address_aliases(node: NodeSettings) -> frozenset[str]:
    """Return the addresses by which a list of peers may name this node.

    A node at 127.0.0.2 is not the one at 127.0.0.1: several may have equal ports on one machine.
    """
    hosts = {_bracket_ipv6(node.host), node.node_id}
    if node.host in WILDCARD_HOSTS or _bracket_ipv6(node.host) in LOOPBACK:
        hosts.update(LOOPBACK)
    if not _bracket_ipv6(node.host).startswith("127."):
        hosts.add(default_node_id())
    public = {str(node.advertise), str(provider_public_address(node.port))}
    return frozenset({f"{name}:{node.port}" for name in hosts} | public)


def exclude_own_addresses(peers: Iterable[str], own: frozenset[str]) -> list[str]:
    """Return the peers that are not this node itself."""
    return [peer for peer in peers if peer not in own]


def configured_address(node: NodeSettings) -> str | None:
    """Return the HOST:PORT that the settings give other nodes.

    Returns None if the settings advertise nothing and the node listens on a wildcard address.
    """
    if node.advertise is not None:
        return node.advertise
    return None if node.host in WILDCARD_HOSTS else f"{_bracket_ipv6(node.host)}:{node.port}"


def candidate_addresses(node: NodeSettings, own: Iterable[str]) -> tuple[str, ...]:
    """Return the addresses at which others may reach a node, apart from the one that its requests come from.

    `own` are the entries of its list of peers that turned out to be the node itself. The address in the settings comes
    first.
    """
    own_addresses = {*own_address_aliases(node), *own}
    listed = [peer for peer in node.peers if peer in own_addresses]
    configured = [
        address for address in (configured_address(node), provider_public_address(node.port)) if address is not None
    ]
    return tuple(dict.fromkeys([*configured, *listed]))[:PUBLISHED_MAX]


def advertised_addresses(node: NodeSettings, reached: Sequence[str] | None) -> tuple[str, ...]:
    """Return the addresses for a node's member record, the best first. A node without a port has none.

    `reached` are the addresses at which others have reached the node, or None if no node could try yet. With neither
    those nor a configured address, the result is the address that the provider reports, or the host name.
    """
    if not node.port:
        return ()
    address = configured_address(node)
    if address is None and reached is None:
        return (provider_public_address(node.port) or f"{default_node_id()}:{node.port}",)
    configured = [] if address is None else [address]
    return tuple(dict.fromkeys([*configured, *(reached or ())]))[:PUBLISHED_MAX]


def own_raft_address(node: NodeSettings, addresses: Sequence[str]) -> str:
    """Return the HOST:PORT that other voters dial, which is the first of `addresses`, or "" for a non-voter."""
    return addresses[0] if node.raft_enabled and not node.non_voter and addresses else ""


def member_raft_addresses(member: Member, responded_at: str | None) -> tuple[str, ...]:
    """Return the addresses at which other voters may reach a member, the best first.

    `responded_at` is an address at which the member has just responded, if any.
    """
    addresses = [responded_at, member.raft_address, *member.addresses]
    return tuple(dict.fromkeys(address for address in addresses if address))


def _bracket_ipv6(host: str) -> str:
    return f"[{host}]" if ":" in host else host
