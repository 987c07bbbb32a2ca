"""GuestGameBlocklist: the guests whose games are no longer used.

A guest is withdrawn when a node finds that its games do not match its net, or when a person removes it with its
results. Each node deletes what it has copied of that guest's games. When a person restores such a guest, its games are
copied again.

Withdrawals are in the replicated state. A node first saves its decision in a file, so that it applies without a quorum.
Thread-safe; methods that write the file block.
"""

import asyncio
import logging
from collections.abc import Mapping
from threading import Lock
from typing import NamedTuple

from managers.local_node import LocalNode
from managers.state.commands import SetWithdrawal
from managers.state.records.withdrawals import WithdrawalRecord
from p2p.exchange.audits.withdrawal_file import (
    merge_withdrawals,
    read_withdrawals,
    replicated_withdrawals,
    write_withdrawals,
)
from p2p.exchange.manifests import GuestWithdrawal, Withdrawals
from ringrift_core.errors import StorageError
from ringrift_core.storage import UnreadableError

DRAIN_S = 600.0  # time for the leader to drain a withdrawn guest; if it is not draining later, a person restored it

logger = logging.getLogger(__name__)


class _MergedWithdrawals(NamedTuple):
    """The result of a merge, with the two tables from which it was made."""

    replicated: object
    local: object
    merged: Withdrawals


class GuestGameBlocklist:
    """The withdrawals that one node knows."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._lock = Lock()
        # True if the file could not be read; it may have other entries, so it must not be overwritten.
        self._is_unread = False
        self._local = self._load()  # updates replace this dict instead of mutating it
        self._cache = _MergedWithdrawals(replicated=None, local=None, merged={})

    @property
    def known(self) -> Mapping[str, GuestWithdrawal]:
        """The latest decision on each guest, oldest first."""
        state = self._node.state
        local = self._local
        cache = self._cache
        if cache.replicated is not state.withdrawals or cache.local is not local:
            merged = merge_withdrawals(replicated_withdrawals(state), local)
            cache = _MergedWithdrawals(state.withdrawals, local, merged)
            self._cache = cache
        return cache.merged

    def __contains__(self, guest: object) -> bool:
        """Return whether the games of a guest are withdrawn."""
        decision = self.known.get(guest) if isinstance(guest, str) else None
        return decision is not None and decision.is_withdrawn

    @property
    def withdrawal_times(self) -> dict[str, float]:
        """When each withdrawn guest was withdrawn."""
        return {guest: decision.at for guest, decision in self.known.items() if decision.is_withdrawn}

    @property
    def withdrawn_member_reasons(self) -> dict[str, str]:
        """The withdrawn guests that are still members, and why."""
        members = self._node.state.members
        return {
            guest: decision.why for guest, decision in self.known.items() if decision.is_withdrawn and guest in members
        }

    async def withdraw(self, guest: str, reason: str) -> None:
        """Withdraw the games of a guest on all nodes."""
        await asyncio.to_thread(self.set_withdrawal, guest, reason)
        await self.publish()

    async def publish(self) -> None:
        """Add this node's newer decisions to the replicated state. The next call retries those that fail."""
        node = self._node
        if node.state.is_guest(node.name) or node.is_write_blocked():
            return
        for guest, withdrawal in self.known.items():
            stored = node.state.withdrawals.get(guest)
            if stored is not None and stored.at >= withdrawal.at:
                continue
            record = WithdrawalRecord(at=withdrawal.at, reason=withdrawal.why)
            try:
                await node.write(SetWithdrawal(node=guest, withdrawal=record))
            except StorageError as error:
                logger.warning("cannot replicate the withdrawal of %s, and will try again: %s", guest, error)
                return

    def set_withdrawal(self, guest: str, reason: str) -> None:
        """Withdraw the games of a guest on this node. With an empty reason they are used again."""
        previous = self.known.get(guest)
        at = self._node.clock() if previous is None else max(self._node.clock(), previous.at + 1)
        self._save({guest: GuestWithdrawal(at=at, why=reason)})

    def _save(self, withdrawals: Mapping[str, GuestWithdrawal]) -> None:
        with self._lock:
            merged = merge_withdrawals(self._local, withdrawals)
            if merged == self._local:
                return
            stored = self._load() if self._is_unread else {}
            self._local = merge_withdrawals(merged, stored)
            if self._is_unread:
                return
            try:
                write_withdrawals(self._node.folder, self._local)
            except StorageError as error:  # the other nodes remember it, too
                logger.warning("cannot save the list of guests whose games are no longer used: %s", error)

    def reinstate_restored(self) -> None:
        """Use the games of withdrawn guests again once a person has restored them."""
        if self._node.state.is_guest(self._node.name):  # its decision would never reach the others
            return
        now = self._node.clock()
        members = self._node.state.members
        for guest, decision in self.known.items():
            is_working = guest in members and not members[guest].draining
            if decision.is_withdrawn and is_working and now - decision.at > DRAIN_S:
                self._reinstate(guest)

    def _reinstate(self, guest: str) -> None:
        self.set_withdrawal(guest, reason="")

    def _load(self) -> Withdrawals:
        self._is_unread = False
        try:
            return read_withdrawals(self._node.folder)
        except StorageError as error:
            self._is_unread = isinstance(error, UnreadableError)
            logger.warning("relying on other nodes for the list of guests whose games are no longer used: %s", error)
            return {}
