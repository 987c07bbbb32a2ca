"""GuestGameBlocklist: the guests whose games are no longer used, as known to all nodes except guests.

A guest is withdrawn when a node finds that its games do not match its net, or when a person removes it with its
results. Each node deletes what it has copied of that guest's games. When a person restores such a guest, its games are
copied again. Nodes exchange withdrawals in their manifests, and the latest one wins. Thread-safe; methods that write
the file are not for the event loop's thread.
"""

import logging
from collections.abc import Mapping
from threading import Lock

from pydantic import TypeAdapter, ValidationError

from managers.local_node import LocalNode
from p2p.exchange.file_manifest_messages import WITHDRAWALS_MAX, GuestWithdrawal, Withdrawals
from ringrift_core.errors import StorageError
from ringrift_core.storage import UnreadableError, exists, make_folder, read_bounded, write_atomic

BYTES_MAX = 1 << 20
DRAIN_S = 600.0  # for the leader to drain a withdrawn guest; one that gets jobs after that was restored by a person
FILE_ADAPTER = TypeAdapter[dict[str, GuestWithdrawal]](Withdrawals)

logger = logging.getLogger(__name__)


class GuestGameBlocklist:
    """The withdrawals that one node knows, kept in a file."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._path = node.folder.withdrawn
        self._lock = Lock()
        self._is_unread = False  # the file may have entries that are not known, so it must not be replaced
        self.known: Mapping[str, GuestWithdrawal] = self._load()  # by guest, the oldest first; replaced, never changed

    def __contains__(self, guest: object) -> bool:
        """Whether the games of a guest are withdrawn."""
        return guest in self.known and bool(self.known[str(guest)].why)

    @property
    def withdrawal_times(self) -> dict[str, float]:
        """When each withdrawn guest was withdrawn."""
        return {guest: it.at for guest, it in self.known.items() if it.why}

    @property
    def withdrawn_member_reasons(self) -> dict[str, str]:
        """The withdrawn guests that are still members, and why."""
        members = self._node.state.members
        return {guest: it.why for guest, it in self.known.items() if it.why and guest in members}

    def set_withdrawal(self, guest: str, reason: str) -> None:
        """Withdraw the games of a guest; with an empty reason they are used again."""
        known = self.known.get(guest)
        at = self._node.clock() if known is None else max(self._node.clock(), known.at + 1)
        self.merge({guest: GuestWithdrawal(at=at, why=reason)})

    def merge(self, reported: Mapping[str, GuestWithdrawal]) -> None:
        """Merge the withdrawals that another node reports; that node must not be a guest."""
        with self._lock:
            known = self.known
            updates = {guest: it for guest, it in reported.items() if guest not in known or it.at > known[guest].at}
            if not updates:
                return
            stored = self._load() if self._is_unread else {}
            latest = sorted({**stored, **known, **updates}.items(), key=lambda it: it[1].at)
            self.known = dict(latest[-WITHDRAWALS_MAX:])
            if self._is_unread:
                return
            try:
                make_folder(self._path.parent)
                write_atomic(self._path, FILE_ADAPTER.dump_json(dict(self.known), indent=1))
            except StorageError as error:  # the other nodes remember it, too
                logger.warning("cannot save the list of guests whose games are no longer used: %s", error)

    def reinstate_restored(self) -> None:
        """Use the games of withdrawn guests again once a person has restored them."""
        now, members = self._node.clock(), self._node.state.members
        for guest in self.withdrawn_member_reasons:
            if not members[guest].draining and now - self.known[guest].at > DRAIN_S:
                self.set_withdrawal(guest, "")

    def _load(self) -> Mapping[str, GuestWithdrawal]:
        self._is_unread = False
        try:
            return FILE_ADAPTER.validate_json(read_bounded(self._path, BYTES_MAX)) if exists(self._path) else {}
        except (StorageError, ValidationError) as error:
            self._is_unread = isinstance(error, UnreadableError)
            logger.warning(
                "cannot read %s; relying on other nodes for the list of guests whose games are no longer used: %s",
                self._path,
                error,
            )
            return {}
