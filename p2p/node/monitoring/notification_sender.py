"""ClusterNotificationSender: lets the nodes of a cluster send each notification once, without needing a quorum.

Each webhook is called by the first node in `rank_senders` that responds and has its URL. Nodes call each other only
while a notification is due. The two sides of a partition each send their own view.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator

from pydantic import ValidationError

from managers.deciders.learning.experiment_verdicts import WITH_VERDICT, compare_variants, describe_result
from managers.events.event_text import describe_experiment_end
from managers.local_node import LocalNode
from managers.report.diagnostics.headline import describe_new_champion
from managers.report.diagnostics.notification_planning import (
    NOTIFY_AFTER_S,
    TEXT_MAX,
    Notification,
    NotificationLogEntry,
)
from managers.report.diagnostics.outages import RESTART_S, OutageDetector
from managers.report.learning.strength_text import describe_strength
from managers.report.status_cache import StatusCache
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.state.cluster_state import ClusterState
from managers.state.printable_line import one_line
from managers.state.records.experiments import EXPERIMENTS_MAX
from managers.state.records.members import LEADER
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.notify.notifier import Notifier, StandaloneSenderPolicy
from p2p.notify.schemas import LOGS_BYTES_MAX, SentNotificationLogs
from p2p.transport.client.signed_calls import CallError

ROUTE = "/cluster/notifications"
SENDERS_MAX = 7  # five voters, and two nodes that can report the loss of them all
CALL_TIMEOUT_S = 3.0

logger = logging.getLogger(__name__)


class ClusterNotificationSender(StandaloneSenderPolicy):
    """A node as one of the possible senders of its cluster."""

    def __init__(
        self,
        node: LocalNode,
        calls: SignedRequestSender,
        board: StatusCache,
        outages: OutageDetector,
        link: Callable[[], str],
        rental_notifications: Callable[[], Collection[Notification]] = tuple,
    ) -> None:
        super().__init__(node.name, link)
        self._node = node
        self._calls = calls
        self._board = board
        self._rental_notifications = rental_notifications
        self._outages = outages
        self._started_at = node.clock()
        self._verdicts: dict[str, Notification] = {}  # by topic, so that each verdict is computed once

    def cluster_id(self) -> str:
        """The id of the cluster."""
        return self._node.state.cluster_id

    def is_primary(self) -> bool:
        """Whether this node leads."""
        return self._node.is_leader

    def notify_after_s(self, condition: Condition, /) -> float | None:
        """Return how long a condition must hold before it is sent, or None. Restarts get time to finish."""
        if condition.type is ConditionType.NODE_DOWN:
            return NOTIFY_AFTER_S
        if _is_routine_for_rentals(condition, self._node.state):
            return None
        return RESTART_S if self._outages.is_any_node_restarting else NOTIFY_AFTER_S

    def announcements(self) -> Iterator[Notification]:
        """Yield a message for each verdict of an experiment, promotion and rating since this node started."""
        yield from self._announce_verdicts()
        for game in self._board.status.games:
            champion = game.champion
            if champion is None or champion.kind == "bundled":
                continue
            if champion.kind != "rollback" and champion.since > self._started_at:
                entries = {f"champion {game.game}": NotificationLogEntry(at=champion.since)}
                yield Notification("champion", describe_new_champion(game.game, champion), entries)
            if champion.rated_at is not None and champion.rated_at > self._started_at:
                entries = {f"rating {game.game}": NotificationLogEntry(at=champion.rated_at)}
                yield Notification("champion", f"{game.game}: champion {describe_strength(champion)}.", entries)
        yield from self._rental_notifications()

    async def sync_sent_logs(self, notifier: Notifier, /) -> Collection[str]:
        """Exchange logs with the other senders, and return the receivers that a higher-ranked sender serves."""
        senders = rank_senders(self._node.state)
        if self.name not in senders:
            return notifier.sent_logs.logs.keys()
        peers = (peer for peer in senders if peer != self.name)
        receivers_by_peer = await asyncio.gather(*(self._exchange_sent_logs(peer, notifier) for peer in peers))
        own_rank = senders.index(self.name)
        return {digest for digests in receivers_by_peer[:own_rank] for digest in digests}

    def _announce_verdicts(self) -> Collection[Notification]:
        state = self._node.state
        self._started_at = min(self._started_at, self._node.clock())  # the clock may have been corrected
        for experiment in state.experiments.values():
            ended_at = experiment.ended_at or 0.0
            if experiment.status not in WITH_VERDICT or ended_at <= self._started_at:
                continue
            # The log has a limited number of topics, so later experiments reuse them.
            topic = f"experiment {experiment.id % EXPERIMENTS_MAX}"
            known = self._verdicts.get(topic)
            if known is None or known.entries[topic].at < ended_at:
                summary = describe_result(experiment, compare_variants(state, experiment))
                text = describe_experiment_end(experiment.plan.design.game, experiment.id, summary)
                entries = {topic: NotificationLogEntry(at=ended_at)}
                self._verdicts[topic] = Notification("experiment", one_line(text, TEXT_MAX), entries)
        return self._verdicts.values()

    async def _exchange_sent_logs(self, peer: str, notifier: Notifier) -> Collection[str]:
        own_logs = notifier.sent_logs
        body = own_logs.model_dump_json(exclude_defaults=True).encode()
        try:
            content = await self._calls.request(
                peer, "POST", ROUTE, body, timeout_s=CALL_TIMEOUT_S, bytes_max=LOGS_BYTES_MAX
            )
            response = SentNotificationLogs.model_validate_json(content)
        except (CallError, ValidationError) as error:
            logger.debug("cannot exchange notification logs: %s", error)
            return ()
        notifier.merge_sent_logs(response)
        return response.logs.keys()


def _is_routine_for_rentals(condition: Condition, state: ClusterState) -> bool:
    """Whether a condition is normal in a cluster with guests, and so needs no notification."""
    if condition.type is ConditionType.STATE_NOT_REPLICATED:
        return len(state.members) > 1 and len(rank_senders(state)) == 1
    if condition.severity is Severity.CRITICAL or not state.is_known_guest(condition.node):
        return False
    return condition.forwarded or condition.type not in {ConditionType.RESULTS_REJECTED, ConditionType.IMPLAUSIBLE_DATA}


def rank_senders(state: ClusterState) -> list[str]:
    """Rank the nodes that may notify: the leader, the other voters, then the owner's other nodes."""
    leader = [state.roles[LEADER].node] if LEADER in state.roles else []
    others = sorted((member.spot, member.node) for member in state.members.values() if not member.is_guest)
    return list(dict.fromkeys([*leader, *state.voters, *(node for _, node in others)]))[:SENDERS_MAX]
