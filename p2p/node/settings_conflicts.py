"""SettingsConflictMonitor: names local settings that differ from those in force, for `/advice` and the doctor.

Each node reports its own, and the leader those of all trusted members. Local settings change only at a restart, so the
leader fetches them once per session.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from pydantic import ValidationError

from managers.local_node import LocalNode
from managers.report.text_format import join_names
from managers.runtime.condition import Condition, ConditionType
from managers.runtime.every import periodic_service
from managers.runtime.service import Service
from p2p.api.schemas.cluster_settings import ClusterConfig
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.node.settings_sync import SettingsSync
from p2p.transport.client.signed_calls import CallError
from ringrift_core.backoff import backoff_s
from ringrift_core.config import settings_patch

POLL_S = 5.0
BACKOFF_MAX_S = 300.0
WARN_AFTER_FAILURES = 4  # the first requests often fail while a node is starting
REQUEST_S = 3.0
REQUESTS_MAX = 8  # a poll makes at most this many requests
RESPONSE_BYTES_MAX = 1 << 20
CONDITIONS_MAX = 3  # more would crowd out other advice
IGNORED_ADVICE = "the cluster's values apply; remove the local ones, or adopt them with `ringrift config set`"

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _SettingsFetchState:
    values: settings_patch.Values | None = None
    due_at: float = 0.0
    backoff_s: float = POLL_S / 2
    failures: int = 0


class SettingsConflictMonitor:
    """Keeps `local.status.settings_conflicts` up to date."""

    def __init__(
        self, local: LocalNode, sync: SettingsSync, calls: SignedRequestSender, monotonic: Callable[[], float]
    ) -> None:
        self._local = local
        self._sync = sync
        self._calls = calls
        self._monotonic = monotonic
        self._fetches: dict[tuple[str, int], _SettingsFetchState] = {}  # by node and session

    @property
    def service(self) -> Service:
        """The service that calls `poll` regularly."""
        return periodic_service("SETTINGS_CHECK", POLL_S, self.poll, timeout_s=10 * REQUEST_S)

    async def poll(self) -> None:
        """Fetch the settings of nodes that have started, and compare."""
        local = self._local
        state = self._local.state
        now = self._monotonic()

        # The leader fetches the settings of all other own nodes.
        members = state.members.values() if local.is_leader else ()
        keys = (
            (member.node, member.session) for member in members if member.node != local.name and not member.is_guest
        )
        self._fetches = {key: self._fetches.get(key) or _SettingsFetchState() for key in keys}
        fetches = {node: fetch for (node, _), fetch in self._fetches.items()}
        due_nodes = [node for node, fetch in fetches.items() if fetch.values is None and fetch.due_at <= now]
        requests = (self._fetch_node_settings(node, fetches[node]) for node in due_nodes[:REQUESTS_MAX])
        await asyncio.gather(*requests)

        peer_values = {node: fetch.values for node, fetch in fetches.items() if fetch.values is not None}
        conditions = tuple(self._find_conflicts(peer_values))[:CONDITIONS_MAX]
        for condition in conditions:
            if condition not in local.status.settings_conflicts:
                logger.warning("%s", condition.summary)
        local.status.settings_conflicts = conditions

    async def _fetch_node_settings(self, node: str, fetch: _SettingsFetchState) -> None:
        fetch.due_at = self._monotonic() + fetch.backoff_s
        fetch.backoff_s = backoff_s(fetch.backoff_s, 1, BACKOFF_MAX_S)
        try:
            content = await self._calls.request(
                node, "GET", "/config/cluster", timeout_s=REQUEST_S, bytes_max=RESPONSE_BYTES_MAX
            )
            fetch.values = _parse_ignored_settings(content)
        except (CallError, ValidationError) as error:
            fetch.failures += 1
            level = logging.WARNING if fetch.failures == WARN_AFTER_FAILURES else logging.DEBUG
            logger.log(level, "cannot compare settings with %s: %s; retrying", node, error)

    def _find_conflicts(self, others: dict[str, settings_patch.Values]) -> Iterator[Condition]:
        """Yield one condition for each group of nodes that differ in the same way from the settings in force."""
        local = self._local
        in_force = settings_patch.cluster_values(self._local.settings)
        values_by_node = {local.name: self._sync.ignored or {}, **others}
        groups: dict[str, list[str]] = defaultdict(list)
        for node, values in values_by_node.items():
            relevant_values = values
            if node not in local.state.voters:
                relevant_values = settings_patch.find_overridden_values(values, in_force)
            if differences := settings_patch.find_differences(relevant_values, in_force):
                details = settings_patch.describe_differences(differences, in_force, "cluster")
                groups[details].append(node)

        for details, nodes in groups.items():
            text = f"the settings of {join_names(nodes)} differ from the cluster's: {details}"
            yield Condition(type=ConditionType.SETTINGS_CONFLICT, message=text, remedy=IGNORED_ADVICE, node=nodes[0])


def _parse_ignored_settings(content: bytes) -> settings_patch.Values | None:
    response = ClusterConfig.model_validate_json(content)
    if response.ignored is None:
        return None
    return {key: value for key, value in response.local.items() if key in response.ignored}
