"""SettingsConflictMonitor: names local settings that differ from those in force, for `/advice` and the doctor.

Each node reports its own, and the leader those of all trusted members. Local settings change only at a restart, so the
leader fetches them once per session. Until an upgrade is finalized, the leader's settings are in force. During that
time a voter's defaults are compared too, because they would take effect after an election.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from pydantic import TypeAdapter, ValidationError

from managers.local_node import LocalNode
from managers.report.text_format import join_names
from managers.runtime.condition import Condition, ConditionType
from managers.runtime.every import periodic_service
from managers.runtime.service import Service
from managers.state.records.members import LEADER
from managers.state.records.settings import SettingValues
from managers.state.schema import FINALIZE_COMMAND
from p2p.api.schemas.cluster_settings import ClusterConfig, ConfigResponse
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.node.settings_sync import SettingsSync
from p2p.transport.client.signed_calls import CallError
from ringrift_core.backoff import backoff_s
from ringrift_core.config import settings_patch
from ringrift_core.config.loading import DEFAULT

POLL_S = 5.0
BACKOFF_MAX_S = 300.0
WARN_AFTER_FAILURES = 4  # the first requests often fail while a node is starting
REQUEST_S = 3.0
REQUESTS_MAX = 8  # a poll makes at most this many requests
RESPONSE_BYTES_MAX = 1 << 20
CONDITIONS_MAX = 3  # more would crowd out other advice
IGNORED_ADVICE = "the cluster's values apply; remove the local ones, or adopt them with `ringrift config set`"
ELECTION_ADVICE = (
    f"an election can change what the cluster does; start all nodes with the same settings, or run `{FINALIZE_COMMAND}`"
    " to keep the leader's"
)

logger = logging.getLogger(__name__)
_VALUES = TypeAdapter(SettingValues)


@dataclass(frozen=True, slots=True)
class NodeSettingValues:
    """The cluster-wide settings as one node has them locally."""

    explicit: settings_patch.Values
    with_defaults: settings_patch.Values


@dataclass(slots=True)
class _SettingsFetchState:
    values: NodeSettingValues | None = None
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
        self._fetches: dict[tuple[str, int, bool], _SettingsFetchState] = {}  # by node, session and is_seeded

    @property
    def service(self) -> Service:
        """The service that calls `poll` regularly."""
        return periodic_service("SETTINGS_CHECK", POLL_S, self.poll, timeout_s=10 * REQUEST_S)

    async def poll(self) -> None:
        """Fetch the settings of nodes that have started, and compare."""
        local = self._local
        state = self._local.state
        now = self._monotonic()
        is_seeded = state.settings is not None  # whether the replicated state holds the cluster's settings yet

        keys = ((node, state.members[node].session, is_seeded) for node in self._nodes_to_fetch())
        self._fetches = {key: self._fetches.get(key) or _SettingsFetchState() for key in keys}
        fetches = {node: fetch for (node, _, _), fetch in self._fetches.items()}
        due_nodes = [node for node, fetch in fetches.items() if fetch.values is None and fetch.due_at <= now]
        requests = (
            self._fetch_node_settings(node, fetches[node], is_seeded=is_seeded) for node in due_nodes[:REQUESTS_MAX]
        )
        await asyncio.gather(*requests)

        peer_values = {node: fetch.values for node, fetch in fetches.items() if fetch.values is not None}
        conditions = tuple(self._find_conflicts(peer_values, is_seeded=is_seeded))[:CONDITIONS_MAX]
        for condition in conditions:
            if condition not in local.status.settings_conflicts:
                logger.warning("%s", condition.summary)
        local.status.settings_conflicts = conditions

    def _nodes_to_fetch(self) -> list[str]:
        """Choose whose settings to fetch.

        The leader fetches those of all other own nodes. They fetch the leader's until the state holds settings.
        """
        local = self._local
        state = self._local.state
        if local.is_leader:
            return [node for node in state.members if node != local.name and not state.is_guest(node)]
        leader = state.roles.get(LEADER)
        if state.settings is not None or leader is None or state.is_guest(local.name):
            return []
        return [leader.node] if leader.node != local.name and leader.node in state.members else []

    async def _fetch_node_settings(self, node: str, fetch: _SettingsFetchState, *, is_seeded: bool) -> None:
        fetch.due_at = self._monotonic() + fetch.backoff_s
        fetch.backoff_s = backoff_s(fetch.backoff_s, 1, BACKOFF_MAX_S)
        path = "/config/cluster" if is_seeded else "/config"
        parse = _parse_ignored_settings if is_seeded else parse_config_response
        try:
            content = await self._calls.request(node, "GET", path, timeout_s=REQUEST_S, bytes_max=RESPONSE_BYTES_MAX)
            fetch.values = parse(content)
        except (CallError, ValidationError) as error:
            fetch.failures += 1
            level = logging.WARNING if fetch.failures == WARN_AFTER_FAILURES else logging.DEBUG
            logger.log(level, "cannot compare settings with %s: %s; retrying", node, error)

    def _find_conflicts(self, others: dict[str, NodeSettingValues], *, is_seeded: bool) -> Iterator[Condition]:
        """Yield one condition for each group of nodes that differ in the same way from the settings in force."""
        local = self._local
        in_force = settings_patch.cluster_values(self._local.settings)
        if is_seeded:
            ignored = self._sync.ignored or {}
            values_by_node = {local.name: NodeSettingValues(ignored, ignored), **others}
        elif local.is_leader or not others:
            values_by_node = others
        else:  # a follower compares its own settings with the leader's
            values_by_node = {local.name: NodeSettingValues(self._sync.explicit, in_force)}
            in_force = next(iter(others.values())).with_defaults

        owner = "cluster" if is_seeded else "leader"
        remedy = IGNORED_ADVICE if is_seeded else ELECTION_ADVICE
        groups: dict[str, list[str]] = defaultdict(list)
        for node, values in values_by_node.items():
            relevant_values = values.with_defaults
            if node not in local.state.voters:
                relevant_values = settings_patch.find_overridden_values(values.explicit, in_force)
            if differences := settings_patch.find_differences(relevant_values, in_force):
                details = settings_patch.describe_differences(differences, in_force, owner)
                groups[details].append(node)

        for details, nodes in groups.items():
            text = f"the settings of {join_names(nodes)} differ from the {owner}'s: {details}"
            yield Condition(type=ConditionType.SETTINGS_CONFLICT, message=text, remedy=remedy, node=nodes[0])


def parse_config_response(content: bytes) -> NodeSettingValues:
    """Extract the cluster-wide values from any release's response to `/config`. Raise ValidationError if invalid."""
    response = ConfigResponse.model_validate_json(content, extra="ignore")
    values = _VALUES.validate_python(settings_patch.flatten_cluster_values(response.settings))
    explicit = {key: value for key, value in values.items() if response.provenance.get(key, DEFAULT) != DEFAULT}
    return NodeSettingValues(explicit, values)


def _parse_ignored_settings(content: bytes) -> NodeSettingValues | None:
    response = ClusterConfig.model_validate_json(content, extra="ignore")
    if response.ignored is None:
        return None
    ignored = {key: value for key, value in response.local.items() if key in response.ignored}
    return NodeSettingValues(ignored, ignored)
