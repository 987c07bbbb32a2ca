"""ConnectionSlots: decides which connections keep their slot when a port is full. It does no I/O.

Every member of the cluster has reserved slots in each lane, which nobody else can take. A connection moves there with
its first signed request. All other connections share the remaining slots.

A new connection always gets a shared slot as long as another one is idle. Outsiders are evicted first, starting with
the longest idle. So outsiders with many idle connections cannot lock out cluster members, the cluster's users, local
programs or `/health` checks.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import chain

from p2p.auth.lanes import Lane
from p2p.auth.principals import always_valid


@dataclass(frozen=True, slots=True)
class ConnectionLimits:
    """Connection caps and timeouts."""

    total: int = 256  # shared slots
    per_site: int = 32  # shared slots of an IPv4 address, or of 64 bits of an IPv6 address
    per_member: int = 16  # reserved slots per member and lane; a member opens up to 6 connections to each address
    # The time limits are no shorter than the defaults of a web server in front: nginx gives its clients 60 s.
    headers_s: float = 60.0  # time limit for a request's headers, counted from their start or from the last byte sent
    handshake_s: float = 10.0  # time limit for the TLS handshake
    reader_s: float = 60.0  # how long a client may read nothing of a response that waits for it
    # Time between two requests. A proxy must be the one to close, or a request that it is just sending fails. nginx
    # reuses a connection for 60 s, Traefik for 90 s and Caddy for 120 s.
    idle_s: float = 130.0


@dataclass(slots=True, eq=False)
class ConnectionSlot:
    """The slot of one connection."""

    site: str  # see `rate_limit_key`
    abort: Callable[[], object] = lambda: None  # closes the connection at once
    busy: bool = False  # a request is being handled
    known: bool = False  # the latest request came from a caller with more than view-only access
    is_valid: Callable[[], bool] = always_valid  # whether the credential of the latest request is still valid
    was_invalid: bool = False  # the credential was invalid at the previous `find_revoked`
    member: tuple[str, Lane] | None = None  # the member and lane that own the slot; None if it is shared


class ConnectionSlots:
    """The slots of all open connections of a port."""

    def __init__(self, limits: ConnectionLimits, members: Callable[[], int] = lambda: 0) -> None:
        """Create empty slots. `members` returns the size of the cluster."""
        self._limits = limits
        self._members = members
        # Slots by member and lane, with the key None for the shared slots. Each dict is an ordered set, in which the
        # least recently used connection comes first.
        self._slots: defaultdict[tuple[str, Lane] | None, dict[ConnectionSlot, None]] = defaultdict(dict)
        self._sites: Counter[str] = Counter()  # shared slots only

    def __len__(self) -> int:
        return sum(map(len, self._slots.values()))

    def acquire(self, slot: ConnectionSlot) -> tuple[bool, ConnectionSlot | None]:
        """Try to give a new connection a shared slot.

        Returns whether it got one, and the connection that must be closed for it, if any. The limits grow by one for
        each member, because all members connect to a new leader at the same time.
        """
        shared_slots = self._slots[None]
        extra_slots = self._members()
        if self._sites[slot.site] >= self._limits.per_site + extra_slots:
            evicted = _choose_slot_to_evict(other for other in shared_slots if other.site == slot.site)
        elif len(shared_slots) >= self._limits.total + extra_slots:
            evicted = _choose_slot_to_evict(shared_slots)
        else:
            self._add_slot(slot)
            return True, None
        if evicted is not None:
            self.release(evicted)
            self._add_slot(slot)
        return evicted is not None, evicted

    def move_to_member_slots(
        self, member: str, slot: ConnectionSlot, lane: Lane = Lane.CONTROL
    ) -> ConnectionSlot | None:
        """Move a connection to the slots of the member that uses it.

        Returns a connection to close for it, if any. It stays in its shared slot if all slots of the member are busy.
        """
        if slot not in self._slots[None]:
            return None
        evicted = None
        if len(self._slots[member, lane]) >= self._limits.per_member:
            if (evicted := _choose_slot_to_evict(self._slots[member, lane])) is None:
                return None
            self.release(evicted)
        self.release(slot)
        slot.member = member, lane
        self._add_slot(slot)
        return evicted

    def release(self, slot: ConnectionSlot) -> None:
        """Free the slot of a connection that has ended, if it still has one."""
        slots = self._slots.get(slot.member, {})
        if slot not in slots:
            return
        del slots[slot]
        if not slots:
            del self._slots[slot.member]
        if slot.member is None:
            self._sites[slot.site] -= 1
            if not self._sites[slot.site]:
                del self._sites[slot.site]

    def mark_idle(self, slot: ConnectionSlot) -> None:
        """Record that a connection is idle from now on."""
        slots = self._slots.get(slot.member, {})
        if slot in slots:
            del slots[slot]
            slots[slot] = None  # moves it to the end, so that it is evicted last

    def find_revoked(self) -> list[ConnectionSlot]:
        """Return the connections whose credential was invalid both now and at the previous call.

        The delay lets a client still get its response. A node may learn in this way that it was removed.
        """
        revoked_slots = []
        for slot in chain.from_iterable(self._slots.values()):
            is_valid = slot.is_valid()
            if slot.was_invalid and not is_valid:
                revoked_slots.append(slot)
            slot.was_invalid = not is_valid
        return revoked_slots

    def _add_slot(self, slot: ConnectionSlot) -> None:
        self._slots[slot.member][slot] = None
        if slot.member is None:
            self._sites[slot.site] += 1


def _choose_slot_to_evict(slots: Iterable[ConnectionSlot]) -> ConnectionSlot | None:
    """Return the least valuable connection, or None if all are being used by authenticated callers."""
    candidate = min(slots, key=lambda slot: (slot.known, slot.busy), default=None)
    return None if candidate is None or (candidate.known and candidate.busy) else candidate
