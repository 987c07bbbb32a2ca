"""AUDIT_POLICY: tells every node which guests are audited, and whose games are withdrawn.

Players, trainers and voters must agree on this, so all take withdrawals and `jobs.trained_by` from the
replicated state. Until an upgrade is finalized, they take both from the leader. A node of an earlier release would then
neither train on the games of audited guests nor accept their counts: while such a node may train, no guest is audited.
"""

import asyncio
import logging
from collections.abc import Iterator
from math import inf

from pydantic import Field, ValidationError

from managers.deciders.audit.trust import TrustPolicy, is_guest_audited_later
from managers.files.file_ref import BasePeerMessage
from managers.local_node import LocalNode
from managers.runtime.condition import Condition, ConditionType
from managers.runtime.every import periodic_service
from managers.state.records.members import LEADER, NodeTrustOrigin
from p2p.exchange.audits.blocklist import GuestGameBlocklist
from p2p.exchange.audits.withdrawal_file import BYTES_MAX
from p2p.exchange.manifests import Withdrawals
from p2p.transport.client.signed_calls import CallError, SignedClient

PASS_S = 5.0
CALL_S = 10.0
POLLS_PER_S = 10.0  # rate at which all nodes together poll the leader
PROBES_MAX = 32  # most new members that one pass probes
RETRY_S = 60.0  # delay before repeating a probe that got no response

logger = logging.getLogger(__name__)


class AuditPolicy(BasePeerMessage):
    """Whose games are used."""

    audited_from: NodeTrustOrigin  # the least trusted guests whose games count before they are checked; `own`: none
    withdrawn: Withdrawals = Field(default_factory=dict)


class AuditPolicySync:
    """The policy as one node knows it; until it has heard from a leader, that of its own settings."""

    def __init__(self, node: LocalNode, calls: SignedClient, withdrawn: GuestGameBlocklist) -> None:
        self._node = node
        self._calls = calls
        self._withdrawn = withdrawn
        self._leader_choice: NodeTrustOrigin | None = None  # matters only while the state has no settings
        self._polled_at = -inf
        # The epoch of a leader that is too old to have a policy; it is not polled again, as it logs every request.
        self._outdated_epoch: int | None = None
        # When to probe next, by member and session; infinite once the member has responded.
        self._probe_at: dict[tuple[str, int], float] = {}
        self._outdated: set[tuple[str, int]] = set()
        self.service = periodic_service("AUDIT_POLICY", PASS_S, self.decide_or_poll_policy, timeout_s=12 * CALL_S)

    @property
    def audited_from(self) -> NodeTrustOrigin:
        """The least trusted guests whose games count before they are checked."""
        if self._node.state.settings is None and self._leader_choice is not None:
            return self._leader_choice
        return self._trust_policy.trained_by

    @property
    def _trust_policy(self) -> TrustPolicy:
        return self._node.live_settings.derive_cached(TrustPolicy.from_settings)

    @property
    def current(self) -> AuditPolicy:
        """The policy, for other nodes."""
        return AuditPolicy(audited_from=self.audited_from, withdrawn=dict(self._withdrawn.known))

    @property
    def conditions(self) -> Iterator[Condition]:
        """A condition if a node of an earlier release prevents audits. Only the leader knows of such nodes."""
        if self._outdated:
            node, _ = min(self._outdated)
            remedy = f"upgrade or remove {node}, and any other node of an earlier release"
            text = (
                "all games of rented machines wait for verification on your own nodes, "
                "which cannot keep up with many GPUs"
            )
            yield Condition(type=ConditionType.GAMES_UNVERIFIED, message=text, remedy=remedy, node=node)

    def is_audited_guest(self, node: str) -> bool:
        """Return whether a node is an audited guest."""
        return is_guest_audited_later(self._node.state, node, self.audited_from)

    def is_audit_suspended(self, node: str) -> bool:
        """Return whether this node's settings call for auditing a guest, but the leader has decided otherwise.

        Such a guest may have counted games itself.
        """
        would_be_audited = is_guest_audited_later(self._node.state, node, self._trust_policy.trained_by)
        return would_be_audited and not self.is_audited_guest(node)

    def may_report_game_count(self, node: str) -> bool:
        """Return whether a guest may report its own count of games."""
        return self.is_audited_guest(node) and node not in self._withdrawn

    async def decide_or_poll_policy(self) -> None:
        """Decide the policy as the leader, or else poll the leader when that is due."""
        members = self._node.state.members
        if self._node.is_leader and self._node.state.settings is None:
            await self._find_outdated_members()
            self._leader_choice = NodeTrustOrigin.OWN if self._outdated else self._trust_policy.trained_by
            return
        self._probe_at = {}
        self._outdated = set()
        if abs(self._node.clock() - self._polled_at) >= len(members) / POLLS_PER_S:
            await self.poll_leader()

    async def poll_leader(self) -> None:
        """Adopt the leader's policy now. The last one stays if the leader does not respond."""
        state = self._node.state
        if self._withdrawn.is_replicated and state.settings is not None:
            return
        leader = state.roles.get(LEADER)
        if leader is None or leader.node == self._node.name or not any(map(state.is_guest, state.members)):
            return
        if leader.seq == self._outdated_epoch:
            return
        self._polled_at = self._node.clock()
        try:
            policy = await self._request_policy(leader.node)
        except (CallError, ValidationError) as error:
            logger.info("cannot fetch the audit policy from %s: %s", leader.node, error)
            return
        if policy is None:
            self._outdated_epoch = leader.seq
            policy = AuditPolicy(audited_from=NodeTrustOrigin.OWN)
        self._leader_choice = policy.audited_from
        await asyncio.to_thread(self._withdrawn.merge, policy.withdrawn)

    async def _find_outdated_members(self) -> None:
        """Find out which of the nodes that may train run an earlier release, if a guest is among them."""
        absent = {self._node.name, *self._node.silent_nodes}
        now = self._node.clock()
        present = (member for member in self._node.state.members.values() if member.node not in absent)
        trainers = [member for member in present if not self._trust_policy.refusal_reason(member.origin, "training")]
        sessions = (
            [(trainer.node, trainer.session) for trainer in trainers]
            if any(trainer.is_guest for trainer in trainers)
            else []
        )
        self._probe_at = {key: self._probe_at.get(key, now) for key in sessions}
        self._outdated.intersection_update(sessions)
        due = [key for key, at in self._probe_at.items() if at <= now]
        await asyncio.gather(*(self._probe_policy_support(*key) for key in due[:PROBES_MAX]))

    async def _probe_policy_support(self, node: str, session: int) -> None:
        try:
            if await self._request_policy(node) is None:
                self._outdated.add((node, session))
            self._probe_at[node, session] = inf
        except CallError, ValidationError:
            self._probe_at[node, session] = self._node.clock() + RETRY_S

    async def _request_policy(self, node: str) -> AuditPolicy | None:
        """Return the policy of another node, or None if its release has none."""
        path = "/cluster/audit-policy"
        try:
            content = await self._calls.request(node, "GET", path, timeout_s=CALL_S, bytes_max=BYTES_MAX)
        except CallError as error:
            if "not_found" in error.codes:
                return None
            raise
        return AuditPolicy.model_validate_json(content)
