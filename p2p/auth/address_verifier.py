"""AddressVerifier: lets a node call a member only at addresses where it has proven its identity.

A member declares its own addresses, and every node would call them. So before anything else is sent there, the node at
the address signs a nonce with the key of the member, once in each session of the member. The request carries no token
and reveals nothing about the cluster.

A wrong address may belong to an unrelated host. It is retried with a growing backoff, especially in large clusters:
eventually it gets one request every two seconds from the whole cluster. Other addresses and new sessions of a member
are tried at once, but at most TRIES_MAX in a row. An address that was proven before needs no pauses at first: the
member may be restarting. Addresses in this node's own list of peers come from its operator, so they are retried every
few seconds: their names may resolve late.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from random import Random  # noqa: TID251 - as a type

from managers.state.ports import StateSource
from managers.state.records.members import Member
from ringrift_core.backoff import backoff_s

TRIES_MAX = 8  # failed tries in a row that a member is allowed: one for each address that it can name
PAUSE_S = 1.0  # the pause before an address is tried again; doubles with each failure
PAUSE_MAX_S = 120.0
PEER_PAUSE_S = 2.0  # the longest pause for an address in the list of peers
PAUSE_PER_MEMBER_S = 2.0  # each member of the cluster adds this to the longest pause
SMALL_CLUSTER = 50  # with more members than this, nodes spread out their first tries of a new guest's address
JITTER_PER_MEMBER_S = 0.02  # each member adds this to the time over which the first tries are spread
ADDRESSES_MAX = 10_000  # most addresses that are remembered

Prove = Callable[[Member, str], Awaitable[bool]]  # whether the member is at an address now


@dataclass(slots=True)
class _AddressProofState:
    session: int = 0  # the member's session at the latest proof; 0 if there was none
    tried_session: int = 0  # the member's session at the latest try
    failures: int = 0  # failed tries since the latest proof
    retry_at: float = 0.0
    proof_task: asyncio.Task[bool] | None = None


@dataclass(slots=True)
class _RetryBudget:
    """How many failures of a member are still allowed in a row."""

    left: float  # tries that remain
    at: float  # when `left` was last refilled


class AddressVerifier:
    """Requests proofs of members' addresses, and remembers their results."""

    def __init__(
        self,
        prove: Prove,
        source: StateSource,
        monotonic: Callable[[], float],
        rng: Random,
        peers: Collection[str] = (),
    ) -> None:
        self._peers = peers
        self._prove = prove
        self._source = source
        self._monotonic = monotonic
        self._rng = rng
        self._addresses: OrderedDict[tuple[str, str, str], _AddressProofState] = OrderedDict()  # by node, key, address
        self._tries: OrderedDict[str, _RetryBudget] = OrderedDict()

    async def verify_address(self, node: str, address: str) -> bool:
        """Return whether a node may be called at an address, and request a proof first if necessary.

        A node without a key in the state may always be called: its address came from a user or from another node.
        """
        member = self._source.state.members.get(node)
        if member is None or not member.public_key:
            return True

        entry = self._get_address_state(member, address)
        if entry.session == member.session:
            return True
        if entry.proof_task is None:
            if not self._can_try_address(member, address, entry):
                return False
            entry.proof_task = asyncio.create_task(self._request_proof(member, address, entry))
        return await asyncio.shield(entry.proof_task)  # the proof continues even if this caller times out

    async def _request_proof(self, member: Member, address: str, entry: _AddressProofState) -> bool:
        entry.tried_session = member.session
        is_peer = self._is_configured_peer(member, address)
        cost = 0 if is_peer else 1
        self._get_retry_budget(member.node).left -= cost
        try:
            is_verified = await self._prove(member, address)
        finally:
            entry.proof_task = None

        if is_verified:
            self._get_retry_budget(member.node).left += cost
            entry.session = member.session
            entry.failures = 0
        else:
            entry.failures += 1
            pause_s = backoff_s(PAUSE_S, entry.failures - 1, PEER_PAUSE_S if is_peer else self._backoff_max_s())
            entry.retry_at = self._monotonic() + pause_s * self._rng.uniform(0.5, 1.5)
        return is_verified

    def _get_address_state(self, member: Member, address: str) -> _AddressProofState:
        key = member.node, member.public_key, address
        if key not in self._addresses:
            member_count = len(self._source.state.members)
            jitter_s = JITTER_PER_MEMBER_S * member_count if member.is_guest and member_count > SMALL_CLUSTER else 0.0
            self._addresses[key] = _AddressProofState(retry_at=self._monotonic() + jitter_s * self._rng.random())

        self._addresses.move_to_end(key)
        while len(self._addresses) > ADDRESSES_MAX:
            self._addresses.popitem(last=False)
        return self._addresses[key]

    def _can_try_address(self, member: Member, address: str, entry: _AddressProofState) -> bool:
        if entry.session and entry.failures < TRIES_MAX:
            return True
        has_new_session = entry.tried_session != member.session and entry.failures > 0
        has_budget = self._is_configured_peer(member, address) or self._get_retry_budget(member.node).left >= 1
        return (has_new_session or self._monotonic() >= entry.retry_at) and has_budget

    def _is_configured_peer(self, member: Member, address: str) -> bool:
        return address in self._peers and not member.is_guest

    def _get_retry_budget(self, node: str) -> _RetryBudget:
        """Refill a node's retry budget and return it. The budget regains one try per longest pause."""
        now = self._monotonic()
        budget = self._tries.setdefault(node, _RetryBudget(TRIES_MAX, now))
        budget.left = min(TRIES_MAX, budget.left + (now - budget.at) / self._backoff_max_s())
        budget.at = now
        while len(self._tries) > ADDRESSES_MAX:
            self._tries.popitem(last=False)
        return budget

    def _backoff_max_s(self) -> float:
        return PAUSE_MAX_S + PAUSE_PER_MEMBER_S * len(self._source.state.members)
