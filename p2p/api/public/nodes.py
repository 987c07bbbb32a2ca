"""Handlers that list the members with their speed, and show the use of their machines over time.

Only the leader knows the machines of all nodes, so other nodes forward its response. Without a leader they report what
they know.

Each node stores two days of its own samples. The leader's record of heartbeats serves the overview of all machines, and
stands in for a node that is down.
"""

import asyncio
import math
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import get_args

from aiohttp import web

from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.usage_history import (
    CLUSTER,
    GAP,
    UsageHistory,
    downsample,
    pack_heartbeat_usage,
    pack_stored_samples,
    unpack_sample,
)
from managers.machine.node_store import SAMPLES_S, ResourceSample
from managers.report.cluster_status import build_node_rows
from managers.report.diagnostics.advice import MachineAnalysis
from managers.report.diagnostics.slowdowns import SlowdownInputs, analyze_machines
from managers.report.status_lists import CauseKind
from managers.report.status_records import NodeRow
from managers.runtime.every import periodic_service
from managers.runtime.service import Service
from managers.state.cluster_state import ClusterState
from managers.state.records.members import LEADER, Member, NodeTrustOrigin
from p2p.api.auth_middleware import SENDER
from p2p.api.node_facade import NodeFacade
from p2p.api.query_forwarder import PeerQueryForwarder
from p2p.api.query_params import parse_choice_param
from p2p.api.schemas.responses import ClusterUsageResponse, NodesResponse, NodeUsageResponse, NodeUsageRow
from p2p.api.single_flight import SingleFlightCache
from p2p.api.threads import build_response_in_thread, run_in_thread
from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.json_io import Handlers, get_query_param, json_response, parse_int_param, raw_json_response
from ringrift_core.units import HOUR_S

ROWS_TTL_S = 1.0
ROWS_TTL_PER_BUILD_TIME = 10  # rows are cached for at least this multiple of the time that they took to build
LEADER_S = 2.0  # how long to wait for the leader before this node reports what it knows itself
ANY = "any"
CAUSES = (ANY, *get_args(CauseKind))
FIELDS = frozenset(NodeRow.model_fields)
NAME = "node_id"  # the field that every row has, whatever fields are requested
SAMPLE_S = 10.0
USAGE_TTL_S = 1.0
RECENT_MINUTES_MIN = 5
RECENT_MINUTES_MAX = 60
RECENT_SAMPLES_MAX = 10_000  # most samples in one response, over all machines
DEFAULT_HOURS = 24
NON_VOTER_ROLES = {NodeTrustOrigin.OWN: "worker", NodeTrustOrigin.RENTED: "rented", NodeTrustOrigin.INVITED: "guest"}


@dataclass(frozen=True, slots=True)
class NodesQuery:
    """Which rows and which of their fields are requested."""

    cause: str | None = None
    cursor: str = ""  # the name of the last node of the page before
    limit: int | None = None  # None selects all rows
    fields: frozenset[str] = FIELDS


class NodeRowCache:
    """Caches the rows of all nodes.

    While no member changes, the rows are kept for a second, or longer if they are slow to build. However many people
    watch a large cluster, building rows therefore costs at most a tenth of a core.
    """

    def __init__(self, source: NodeFacade, monotonic: Callable[[], float]) -> None:
        self._source = source
        self._monotonic = monotonic
        self._lock = asyncio.Lock()
        self._members: Mapping[str, Member] = {}
        self._expires_at = -math.inf
        self._analysis = MachineAnalysis()

    async def get_analysis(self) -> MachineAnalysis:
        """Return the rows and the slow machines as this node knows them."""
        async with self._lock:
            state = self._source.state
            started = self._monotonic()
            if state.members is not self._members or started >= self._expires_at:
                self._analysis = await run_in_thread(self._make_row_builder(state))
                self._members = state.members
                build_s = self._monotonic() - started
                self._expires_at = started + max(ROWS_TTL_S, ROWS_TTL_PER_BUILD_TIME * build_s)
            return self._analysis

    def _make_row_builder(self, state: ClusterState) -> Callable[[], MachineAnalysis]:
        source = self._source
        own_node = source.settings.node.node_id
        down_nodes = source.local.down_nodes
        voters = source.board.voters
        inputs = SlowdownInputs(state, source.board.known_nodes(), source.clock(), source.local.wait_conditions)
        return lambda: analyze_machines(
            build_node_rows(state, own_node, down_nodes, OWN_VERSIONS, inputs.seen, voters), inputs
        )


def node_list_handlers(source: NodeFacade, peers: PeerQueryForwarder, table: NodeRowCache) -> Handlers:
    """Return the handler, by route."""

    async def nodes(request: web.Request) -> web.Response:
        query = parse_nodes_query(request)
        leader = source.state.roles.get(LEADER)
        if leader is not None and peers.should_forward_to(request, leader.node):
            with suppress(RequestError):
                return raw_json_response(await peers.fetch_bytes(leader.node, request.raw_path, LEADER_S))

        rows, _ = await table.get_analysis()
        caller = request.get(SENDER, source.settings.node.node_id)

        def encode() -> str:
            page = build_nodes_page(mark_caller_row(rows, caller), query)
            return encode_nodes_response(page, query.fields)

        return raw_json_response(await run_in_thread(encode))

    return {"GET /nodes": nodes}


def require_member(source: NodeFacade, request: web.Request) -> str:
    """Return the node that the path names.

    Raises RequestError if it is not a member.
    """
    node = request.match_info["node"]
    if node not in source.state.members:
        raise RequestError(f"unknown node {node}; `ringrift nodes` lists the members", 404)
    return node


def mark_caller_row(rows: Sequence[NodeRow], node: str) -> Sequence[NodeRow]:
    """Return the rows with `self` set only in the row of `node`, which presents the list to its user."""
    return [row if row.self is (row.node_id == node) else row.model_copy(update={"self": not row.self}) for row in rows]


def encode_nodes_response(response: NodesResponse, fields: frozenset[str]) -> str:
    """Serialize the response as JSON, with only `fields` in each row."""
    if fields == FIELDS:
        return response.model_dump_json()
    other_fields = dict.fromkeys(NodesResponse.model_fields.keys() - {"nodes"}, True)
    return response.model_dump_json(include={**other_fields, "nodes": {"__all__": set(fields)}})


def build_nodes_page(rows: Sequence[NodeRow], query: NodesQuery) -> NodesResponse:
    """Select a page of the rows, and add totals over all rows.

    Pages are ordered by node name, so that paging leaves no node out.
    """
    matching_rows = list(rows)
    if query.cause is not None:
        matching_rows = [row for row in rows if any(query.cause in {ANY, cause.kind} for cause in row.causes)]

    page = matching_rows
    next_cursor = None
    if query.limit is not None:
        later_rows = sorted((row for row in matching_rows if row.node_id > query.cursor), key=lambda row: row.node_id)
        page = later_rows[: query.limit]
        next_cursor = page[-1].node_id if len(later_rows) > query.limit else None

    expected_rates = [row.expected_per_h for row in rows]
    rates = [row.games_per_h for row in rows if row.games_per_h is not None]
    return NodesResponse(
        nodes=tuple(page),
        next=next_cursor,
        total=len(matching_rows),
        causes=Counter(kind for row in rows for kind in {cause.kind for cause in row.causes}),
        expected_per_h=None if None in expected_rates else sum(rate for rate in expected_rates if rate is not None),
        games_per_h=sum(rates) if rates else None,
    )


def parse_nodes_query(request: web.Request) -> NodesQuery:
    """Return the rows and fields that a query selects.

    Raises RequestError if it is invalid.
    """
    cursor = get_query_param(request, "cursor") or ""
    names = request.query.get("fields")
    fields = FIELDS
    if names is not None and names != "null":
        fields = frozenset(map(str.strip, names.lower().split(","))) | {NAME}
    if unknown := sorted(fields - FIELDS):
        raise RequestError(f"unknown field {unknown[0][:40]!r}; choose from {', '.join(sorted(FIELDS))}")

    limit = parse_int_param(request, "limit", 1) if get_query_param(request, "limit") else None
    if cursor and limit is None:
        raise RequestError("cursor requires limit; use the same limit as for the previous page")
    return NodesQuery(parse_choice_param(request, "cause", CAUSES), cursor, limit, fields)


class ResourceUsageApi:
    """Records the use of machines, and serves it."""

    def __init__(
        self,
        source: NodeFacade,
        peers: PeerQueryForwarder,
        read_samples: Callable[[float], Awaitable[Sequence[ResourceSample]]],
    ) -> None:
        """Begin with an empty history.

        `read_samples` returns this node's stored samples since a time.
        """
        self._source = source
        self._local = source.local
        self._peers = peers
        self._read_samples = read_samples
        self._history = UsageHistory()
        self._responses = SingleFlightCache[str | bytes](USAGE_TTL_S)

    @property
    def handlers(self) -> Handlers:
        """The handlers, by route."""
        return {"GET /usage": self._get_cluster_usage, "GET /nodes/{node}/usage": self._get_node_usage}

    @property
    def usage_recorder_service(self) -> Service:
        """The service that records heartbeats while this node leads."""
        return periodic_service("USAGE_HISTORY", SAMPLE_S, self._record_samples, timeout_s=6 * SAMPLE_S)

    async def _record_samples(self) -> None:
        local = self._local
        samples = self._collect_current_samples() if local.is_leader else {}
        self._history.record(local.clock(), samples, local.state.members)

    def _collect_current_samples(self) -> dict[str, bytes]:
        """Return the samples of this node, and of those whose heartbeat it has received within a lease period."""
        local = self._local
        cutoff = time.monotonic() - local.settings.jobs.lease_seconds
        reports = {node: beat.report for node, beat in local.membership.sightings.latest.items() if beat.at >= cutoff}
        return {
            node: pack_heartbeat_usage(report.resources, report.gpus.devices if report.gpus else ())
            for node, report in (reports | {local.name: local.report}).items()
            if report.resources is not None
        }

    def _find_remote_leader(self, request: web.Request) -> str | None:
        lease = self._local.state.roles.get(LEADER)
        return lease.node if lease is not None and self._peers.should_forward_to(request, lease.node) else None

    async def _get_cluster_usage(self, request: web.Request) -> web.Response:
        leader = self._find_remote_leader(request)
        content = await self._responses.get_or_compute(leader, partial(self._fetch_cluster_usage, leader))
        return raw_json_response(content)

    async def _fetch_cluster_usage(self, leader: str | None) -> str | bytes:
        samples = self._collect_current_samples()
        note = ""
        if not self._local.is_leader:
            note = "The use of other machines is unknown, because no leader is responding."
        if leader is not None:
            with suppress(RequestError):
                return await self._peers.fetch_bytes(leader, "/usage", LEADER_S)

        build = partial(build_cluster_usage, self._local.state, samples, self._history, note, self._source.board.voters)
        return await run_in_thread(lambda: build().model_dump_json())

    async def _get_node_usage(self, request: web.Request) -> web.Response:
        local = self._local
        node = require_member(self._source, request)
        hours = parse_int_param(request, "hours", 1, SAMPLES_S // HOUR_S, DEFAULT_HOURS)
        path = f"/nodes/{node}/usage?hours={hours}"
        since = local.clock() - hours * HOUR_S

        if node == local.name:
            samples = await self._read_samples(since)
            totals = local.report.resources
            return await build_response_in_thread(
                lambda: NodeUsageResponse(**dict(downsample(pack_stored_samples(samples, totals) if totals else ())))
            )

        # Ask the node itself. Failing that, use the leader's record of its heartbeats.
        if self._peers.should_forward_to(request, node) and node not in local.silent_nodes:
            with suppress(RequestError):
                return json_response(await self._peers.fetch_record(node, path, NodeUsageResponse))
        if (leader := self._find_remote_leader(request)) is not None:
            return json_response(await self._peers.fetch_record(leader, path, NodeUsageResponse))
        timeline = self._history.timeline(node, since)
        note = f"Recorded by {local.name} while it was the leader: {node} is down."
        return await build_response_in_thread(lambda: NodeUsageResponse(**dict(downsample(timeline)), note=note))


def build_cluster_usage(
    state: ClusterState,
    samples: Mapping[str, bytes],
    history: UsageHistory,
    note: str = "",
    voters: Collection[str] = (),
) -> ClusterUsageResponse:
    """Return a row for each member. The larger the cluster, the fewer recent minutes each row has."""
    jobs = state.jobs.assigned_by_node()
    samples_per_member = RECENT_SAMPLES_MAX // max(1, len(state.members))
    minutes = min(RECENT_MINUTES_MAX, max(RECENT_MINUTES_MIN, samples_per_member))
    nodes = {
        node: NodeUsageRow(
            role=_member_role_label(state, member, voters),
            jobs=Counter(job.kind for job in jobs.get(node, ())),
            now=unpack_sample(samples.get(node, GAP)),
            recent=history.recent_minutes(node, minutes),
        )
        for node, member in state.members.items()
    }

    mean = downsample(history.timeline(CLUSTER, 0.0))
    lengths = (len(values) for row in nodes.values() for values in row.recent.values())
    return ClusterUsageResponse(nodes=nodes, recent_minutes=max([RECENT_MINUTES_MIN, *lengths]), mean=mean, note=note)


def _member_role_label(state: ClusterState, member: Member, voters: Collection[str]) -> str:
    lease = state.roles.get(LEADER)
    if lease is not None and lease.node == member.node:
        return "leader"
    return "voter" if member.node in voters else NON_VOTER_ROLES[member.origin]
