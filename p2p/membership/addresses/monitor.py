"""OwnAddressMonitor: checks whether others reach a running node at the addresses in its member record.

A record is written when a session begins. If others reach the node only at different addresses (its machine has moved,
or no node could try before), `moved` is set: the node then ends its session cleanly and begins one with these.
"""

import asyncio
import logging
from bisect import bisect
from collections.abc import Awaitable, Callable, Mapping, Sequence

from pydantic import ValidationError

from managers.rental.ledger import Tunnel, machine_node_name
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.state.ports import StateSource
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.membership.addresses.advertised import candidate_addresses
from p2p.membership.addresses.dial_back import (
    NAMED_MAX,
    DialBackRequest,
    DialBackResponse,
    merge_dial_back_results,
)
from p2p.transport.client.signed_calls import CallError
from p2p.transport.relay_client import RelayClient
from ringrift_core.config.node_section import NodeSettings

POLL_S = 5.0  # the time between two checks while the addresses are unconfirmed
HEALTHY_SKIPS = 12  # checks that are skipped after one that found nothing wrong
POLL_TIMEOUT_S = 60.0
FAILURES_NEEDED = 2  # checks in a row that must find the same mismatch
QUERIED_MAX = 3  # most members that one check asks; only one while the addresses are confirmed
REQUEST_S = 5.0
RESPONSE_BYTES_MAX = 1 << 14

SaveAddresses = Callable[[tuple[str, ...]], Awaitable[None]]

logger = logging.getLogger(__name__)


class OwnAddressMonitor:
    """Checks the addresses of one node; call `check_own_reachability` every POLL_S."""

    def __init__(
        self,
        node: NodeSettings,
        public_key: str,
        calls: SignedRequestSender,
        source: StateSource,
        save_addresses: SaveAddresses,
        relays: RelayClient,
    ) -> None:
        """Create the monitor of one node.

        `save_addresses` stores the new addresses for the next member record, durably by the time it returns.
        """
        self._node = node
        self._public_key = public_key
        self._calls = calls
        self._source = source
        self._save_addresses = save_addresses
        self._relays = relays
        self._turn = 0
        self._skips_left = 0  # checks that are skipped
        self._mismatches = 0  # checks in a row that found a mismatch
        self._silence = 0  # checks in a row in which no peer could run the test
        self._is_confirmed = False  # whether the latest response found nothing wrong
        self.moved = asyncio.Event()
        self._unreached = set[str]()  # members that could not reach this node when they last tried
        self.health_conditions: tuple[Condition, ...] = ()
        # By machine. These machines reach one node through their tunnel, and the others through that one as a relay.
        self.list_tunnels: Callable[[], Mapping[str, Tunnel]] = dict

    def needs_relays(self) -> bool:
        """Return whether some members cannot dial this node."""
        if any(tunnel.node != self._node.node_id for tunnel in self.list_tunnels().values()):
            return True
        own_record = self._source.state.members.get(self._node.node_id)
        return own_record is not None and (
            not own_record.addresses or bool(self._unreached & self._source.state.members.keys())
        )

    async def check_own_reachability(self) -> None:
        """Ask some members at which addresses they reach this node, and compare them with its record."""
        state = self._source.state
        name = self._node.node_id
        own_record = state.members.get(name)
        others = sorted(state.members.keys() - {name, *map(machine_node_name, self.list_tunnels())})
        if self._skips_left or own_record is None or not others or not self._node.port:
            self._skips_left = max(0, self._skips_left - 1)
            return

        candidates = tuple(dict.fromkeys((*own_record.addresses, *candidate_addresses(self._node, ()))))[:NAMED_MAX]
        request = DialBackRequest(public_key=self._public_key, port=self._node.port, addresses=candidates)
        members = self._choose_dial_back_members(others)
        reached = await merge_dial_back_results(self._request_dial_back(member, request) for member in members)

        self._is_confirmed = bool(set(reached or ()) & set(own_record.addresses))
        if reached is None:  # no member could run the check, perhaps because they are starting
            self._silence = min(HEALTHY_SKIPS, self._silence + 1)
            self._skips_left = self._silence
            return
        if self._is_confirmed:
            self._mismatches = 0
            self._silence = 0
            self._skips_left = HEALTHY_SKIPS
            self.health_conditions = ()
            return
        self._mismatches += 1
        if self._mismatches >= FAILURES_NEEDED:
            await self._handle_mismatch(own_record.addresses, reached, candidates)

    async def _handle_mismatch(
        self, recorded: Sequence[str], reached: tuple[str, ...], candidates: Sequence[str]
    ) -> None:
        """Report that nobody reaches this node, or store its new addresses and ask for a new session."""
        if not reached:
            is_relayed = self._relays.parked > 0
            condition = unreachable_condition(self._node, candidates, is_relayed=is_relayed)
            if condition not in self.health_conditions:
                logger.warning("%s", condition.summary)
            self.health_conditions = (condition,)
            self._skips_left = HEALTHY_SKIPS if is_relayed else 0
            return

        recorded_text = ", ".join(recorded) or "none"
        logger.warning(
            "other nodes reach this one at %s, but its member record lists %s: starting a new session to update "
            "the record",
            ", ".join(reached),
            recorded_text,
        )
        await self._save_addresses(reached)
        self.moved.set()

    def _choose_dial_back_members(self, others: Sequence[str]) -> list[str]:
        """Choose the members to ask, different ones each time."""
        count = 1 if self._is_confirmed else min(QUERIED_MAX, len(others))
        first = self._turn + bisect(others, self._node.node_id)  # so that not all nodes ask the same ones
        members = [others[(first + offset) % len(others)] for offset in range(count)]
        self._turn += count
        return members

    async def _request_dial_back(self, member: str, request: DialBackRequest) -> DialBackResponse:
        path = "/cluster/reach"
        body = request.model_dump_json().encode()
        reply = await self._calls.request(member, "POST", path, body, timeout_s=REQUEST_S, bytes_max=RESPONSE_BYTES_MAX)
        try:
            response = DialBackResponse.model_validate_json(reply)
        except ValidationError:
            raise CallError(member, "it appears to run another version of RingRift") from None
        if response.addresses:
            self._unreached.discard(member)
        else:
            self._unreached.add(member)
        return response


def unreachable_condition(node: NodeSettings, tried: Sequence[str], *, is_relayed: bool = True) -> Condition:
    """Return the warning for the user if no other node reaches this one, except perhaps through a relay."""
    addresses = f" at {', '.join(tried)}, nor" if tried else ""
    certificate_note = "" if node.tls_cert is None else "; this node's certificate must be valid for that address"
    consequence = "it still works through relays, but cannot vote" if is_relayed else "its games do not count"
    return Condition(
        type=ConditionType.NODE_UNREACHABLE,
        severity=Severity.INFO if is_relayed else Severity.WARNING,
        message=f"no other node can reach this one{addresses} at its outbound address, on port {node.port}: "
        f"{consequence}.",
        remedy=f"To fix this, open port {node.port} on this machine to the other nodes, or advertise a reachable "
        f"address: --advertise HOST:PORT{certificate_note}",
        node=node.node_id,
    )
