"""Handlers of `GET /usage` and `GET /nodes/{node}/usage`: roles, jobs and the use of machines over time.

Each node stores two days of its own samples. The leader's record of heartbeats serves the overview of all machines, and
stands in for a node that is down or too old to be asked.
"""

import time
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial

from aiohttp import web

from managers.cluster.usage_history import (
    CLUSTER,
    GAP,
    UsageHistory,
    downsample,
    pack_heartbeat_usage,
    pack_stored_samples,
    unpack_sample,
)
from managers.machine.node_store import HOUR_S, SAMPLES_S, ResourceSample
from managers.runtime.every import periodic_service
from managers.runtime.service import Service
from managers.state.cluster_state import ClusterState
from managers.state.records.members import LEADER, Member, NodeOrigin
from p2p.api.answers import ClusterUsageResponse, NodesResponse, NodeUsageResponse, NodeUsageRow
from p2p.api.cluster_api import respond_in_thread, run_in_thread
from p2p.api.elsewhere import PeerQueries
from p2p.api.node_facade import NodeFacade
from p2p.api.nodes_api import LEADER_S, require_member
from p2p.api.shared_answers import SingleFlightCache
from p2p.net.errors import RequestError
from p2p.net.json_answer import Handlers, json_response, parse_int_param, raw_json_response

SAMPLE_S = 10.0
USAGE_TTL_S = 1.0
RECENT_MINUTES_MIN, RECENT_MINUTES_MAX = 5, 60
RECENT_SAMPLES_MAX = 10_000  # of all machines in one response
DEFAULT_HOURS = 24
NON_VOTER_ROLES = {NodeOrigin.OWN: "worker", NodeOrigin.RENTED: "rented", NodeOrigin.INVITED: "guest"}


class ResourceUsageApi:
    """Records the use of machines, and serves it."""

    def __init__(
        self,
        source: NodeFacade,
        peers: PeerQueries,
        read_samples: Callable[[float], Awaitable[Sequence[ResourceSample]]],
    ) -> None:
        """`read_samples` returns this node's stored samples since a time."""
        self._source, self._local = source, source.local
        self._peers = peers
        self._read_samples = read_samples
        self._history = UsageHistory()
        self._responses = SingleFlightCache[str | bytes](USAGE_TTL_S)

    @property
    def handlers(self) -> Handlers:
        """The handlers, by route."""
        return {"GET /usage": self._get_cluster_usage, "GET /nodes/{node}/usage": self._get_node_usage}

    @property
    def history_service(self) -> Service:
        """The service that records heartbeats while this node leads."""
        return periodic_service("USAGE_HISTORY", SAMPLE_S, self._record_samples, timeout_s=6 * SAMPLE_S)

    async def _record_samples(self) -> None:
        local = self._local
        self._history.record(
            local.clock(), self._collect_current_samples() if local.is_leader else {}, local.state.members
        )

    def _collect_current_samples(self) -> dict[str, bytes]:
        """The samples of this node, and of those whose heartbeat it has received within a lease period."""
        local = self._local
        oldest = time.monotonic() - local.settings.jobs.lease_seconds
        reports = {node: beat.report for node, beat in local.membership.sightings.latest.items() if beat.at >= oldest}
        return {
            node: pack_heartbeat_usage(report.resources, report.gpus.devices if report.gpus else ())
            for node, report in (reports | {local.name: local.report}).items()
            if report.resources is not None
        }

    def _find_remote_leader(self, request: web.Request) -> str | None:
        lease = self._local.state.roles.get(LEADER)
        return lease.node if lease is not None and self._peers.should_query(request, lease.node) else None

    async def _get_cluster_usage(self, request: web.Request) -> web.Response:
        leader = self._find_remote_leader(request)
        return raw_json_response(await self._responses.get(leader, partial(self._fetch_cluster_usage, leader)))

    async def _fetch_cluster_usage(self, leader: str | None) -> str | bytes:
        samples, note = self._collect_current_samples(), ""
        if not self._local.is_leader:
            note = "The use of other machines is unknown, because no leader is responding."
        if leader is not None:
            with suppress(RequestError):
                return await self._peers.fetch_bytes(leader, "/usage", LEADER_S)
            with suppress(RequestError):
                rows = (await self._peers.fetch_record(leader, "/nodes", NodesResponse, LEADER_S)).nodes
                samples |= {
                    row.node_id: pack_heartbeat_usage(row.resources, row.gpu_devices)
                    for row in rows
                    if row.alive and row.resources is not None
                }
                note = f"The leader {leader} did not provide a history; it may be running an older version."
        build = partial(build_cluster_usage, self._local.state, samples, self._history, note)
        return await run_in_thread(lambda: build().model_dump_json())

    async def _get_node_usage(self, request: web.Request) -> web.Response:
        local, node = self._local, require_member(self._source, request)
        hours = parse_int_param(request, "hours", 1, SAMPLES_S // HOUR_S, DEFAULT_HOURS)
        path, since = f"/nodes/{node}/usage?hours={hours}", local.clock() - hours * HOUR_S
        if node == local.name:
            stored, totals = await self._read_samples(since), local.report.resources
            return await respond_in_thread(
                lambda: NodeUsageResponse(**dict(downsample(pack_stored_samples(stored, totals) if totals else ())))
            )
        if self._peers.should_query(request, node) and node not in local.silent_nodes:
            with suppress(RequestError):
                return json_response(await self._peers.fetch_record(node, path, NodeUsageResponse))
        if (leader := self._find_remote_leader(request)) is not None:
            return json_response(await self._peers.fetch_record(leader, path, NodeUsageResponse))
        timeline = self._history.timeline(node, since)
        note = f"Recorded by {local.name} while it was the leader: {node} is down or running an older version."
        return await respond_in_thread(lambda: NodeUsageResponse(**dict(downsample(timeline)), note=note))


def build_cluster_usage(
    state: ClusterState, samples: Mapping[str, bytes], history: UsageHistory, note: str = ""
) -> ClusterUsageResponse:
    """A row for each member; the larger the cluster, the fewer recent minutes each row has."""
    jobs = state.jobs.by_node()
    minutes = min(RECENT_MINUTES_MAX, max(RECENT_MINUTES_MIN, RECENT_SAMPLES_MAX // max(1, len(state.members))))
    nodes = {
        node: NodeUsageRow(
            role=_member_role_label(state, member),
            jobs=Counter(job.kind for job in jobs.get(node, ())),
            now=unpack_sample(samples.get(node, GAP)),
            recent=history.recent_minutes(node, minutes),
        )
        for node, member in state.members.items()
    }
    mean = downsample(history.timeline(CLUSTER, 0.0))
    lengths = (len(values) for row in nodes.values() for values in row.recent.values())
    return ClusterUsageResponse(nodes=nodes, recent_minutes=max([RECENT_MINUTES_MIN, *lengths]), mean=mean, note=note)


def _member_role_label(state: ClusterState, member: Member) -> str:
    if (lease := state.roles.get(LEADER)) is not None and lease.node == member.node:
        return "leader"
    return "voter" if member.node in state.voters else NON_VOTER_ROLES[member.origin]
