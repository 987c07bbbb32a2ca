"""AuditPolicy: which guests are audited, and whose games count.

Players, trainers and voters must agree on this, so all take withdrawals and `jobs.trained_by` from the replicated
state.
"""

from managers.audit.trust import TrustPolicy, is_guest_audited_later
from managers.local_node import LocalNode
from p2p.exchange.audits.blocklist import GuestGameBlocklist


class AuditPolicy:
    """The policy as one node knows it."""

    def __init__(self, node: LocalNode, withdrawn: GuestGameBlocklist) -> None:
        self._node = node
        self._withdrawn = withdrawn

    def is_audited_guest(self, node: str) -> bool:
        """Return whether a node is a guest whose games count before they are checked."""
        trust = self._node.live_settings.derive_cached(TrustPolicy.from_settings)
        return is_guest_audited_later(self._node.state, node, trust.trained_by)

    def may_report_game_count(self, node: str) -> bool:
        """Return whether a guest may report its own count of games."""
        return self.is_audited_guest(node) and node not in self._withdrawn
