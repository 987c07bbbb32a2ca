"""Middleware that gives clients of release 0.1 only the response fields that they know.

Those clients reject unknown fields, whereas later releases ignore them. They send no version, so they are recognized by
their HTTP libraries. A client that imitates them gains nothing: it only gets fewer fields.
"""

import asyncio
import json
from functools import cache

from aiohttp import web

from p2p.api.auth_middleware import PEER
from p2p.transport.request_source import ConnectionLocality
from p2p.transport.server.error_responses import Handler
from p2p.transport.server.json_io import raw_json_response

# The fields of each record type in release 0.1. This table never changes. `field:Record` means that the field holds a
# Record or a list of them; `field:*Record` means that it holds an object whose values are Records.
RELEASE_0_1_FIELDS = {
    "CandidateStatus": "sha256 version status at elo reason",
    "ChampionRow": "sha256 version elo since",
    "ChampionStatus": "sha256 version kind since reason elo elo_margin elo_at_start win_rates:WinRate previous",
    "DaemonRow": "state critical stalled restarts last_error",
    "Distribution": "nodes missing",
    "EloStatus": "champion best",
    "EventRow": "seq type timestamp source event_id payload",
    "FindingRow": "game what text",
    "GameStatus": (
        "game phase champion:ChampionStatus champions current selfplay_with candidates:CandidateStatus nets games "
        "rows evaluations new_games games_wanted games_per_h freshness_h rows_per_new_row elo_per_h urgency stuck "
        "regression losses training selfplay_share share_parts held blocked milestones:Milestone tally"
    ),
    "GateForm": "games games_max random heuristic champion qualify_games anchors_max priority attempts_max asked",
    "GatePlan": "game champion anchors candidate_number form:GateForm",
    "GpuRow": "index name uuid memory_bytes memory_free_bytes busy_percent trouble",
    "Halt": "by reason at",
    "Health": "status reasons degraded",
    "JobStatusRow": "id kind game status node queued_at started_at attempts progress reason cpu_s rss_bytes silent_s",
    "LoopRow": "daemon interval_s last_run_at state",
    "Met": "opponent sha256 games wins share low high outcome",
    "Milestone": "what in_s text",
    "MissingShards": "game nodes shards games rows",
    "NodeResources": "cpu_percent memory_free_bytes memory_bytes disk_free_bytes disk_bytes gpus unfit",
    "NodeRow": (
        "node_id self session cores gpus memory_bytes alive draining joined_at public_key versions:Versions voter "
        "spot addresses unfit resources:NodeResources heard_ago_s round_trip_s clock_ahead_s games_per_h speed"
    ),
    "Outcome": "at event game job node weight text",
    "PlanAnswer": "dry_run plan:GatePlan",
    "PromotionGame": "waiting thresholds",
    "PromotionResult": (
        "game promoted passed dry_run how sha256 replaces canonical_path failure_reason remark win_rates met:Met "
        "gauntlet elo elo_margin"
    ),
    "PromotionStatus": "last_evaluation:PromotionResult requests:Ticket games:*PromotionGame",
    "PromotionsAnswer": "requests:Ticket last_evaluation:PromotionResult",
    "Request": "model_path board_type num_players gauntlet_games force reason",
    "RollbackResult": (
        "model_id success from_version from_sha256 to_version to_sha256 reason failure_reason canonical_path"
    ),
    "SelfStatus": (
        "cores addresses disk_free_bytes disk_bytes memory_free_bytes memory_bytes cpu_percent unfit gpus:GpuRow "
        "gpus_total gpu_trouble"
    ),
    "Status": (
        "form running node_id role leader_id term epoch cluster_id voters alive_peers alive_hosts alive_peer_count "
        "peers:NodeRow self:SelfStatus versions:Versions session pid data_dir at uptime_s seq health:Health halt:Halt "
        "clock_apart_s games:GameStatus champions:*ChampionRow current_net elo:*EloStatus jobs:JobStatusRow "
        "jobs_total work_queue:WorkQueue promotion_status:PromotionStatus model_distribution:*Distribution "
        "daemons:*DaemonRow loops:*LoopRow waits:WaitStatus findings:FindingRow missing:MissingShards recent:Outcome "
        "recent_events:EventRow notes"
    ),
    "Ticket": "number request:Request progress result:PromotionResult error",
    "Versions": "ringrift protocol rules python",
    "WaitStatus": "game what why",
    "WinRate": "opponent sha256 games wins share low high outcome",
    "WorkQueue": "queued assigned running by_kind",
}
# The record types of the responses that 0.1 parses strictly, by method, route and status.
STRICT_RESPONSES = {
    ("GET", "/status", 200): "Status",
    ("GET", "/admin/promote", 200): "PromotionsAnswer",
    ("GET", "/admin/promote/{number}", 200): "Ticket",
    ("POST", "/admin/promote", 200): "PlanAnswer",
    ("POST", "/admin/promote", 202): "Ticket",
    ("POST", "/admin/rollback", 200): "RollbackResult",
}


@web.middleware
async def strip_new_fields_middleware(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Remove newer fields from a response to a client of 0.1. This middleware goes inside `auth_middleware`."""
    response = await handler(request)
    resource = request.match_info.route.resource
    record = None if resource is None else STRICT_RESPONSES.get((request.method, resource.canonical, response.status))
    if record is None or not isinstance(response, web.Response) or not _is_release_0_1_client(request):
        return response
    content = await asyncio.to_thread(
        lambda: json.dumps(keep_release_0_1_fields(json.loads(response.text or ""), record))
    )
    return raw_json_response(content, response.status)


def keep_release_0_1_fields(value: object, record: str) -> object:
    """Return a JSON value without the fields that release 0.1 does not know.

    `record` names the value's type in RELEASE_0_1_FIELDS. If it is empty, all fields are kept.
    """
    if isinstance(value, list):
        return [keep_release_0_1_fields(item, record) for item in value]
    if not record or not isinstance(value, dict):
        return value
    fields = dict.fromkeys(value, record[1:]) if record.startswith("*") else _parse_field_types(record)
    return {name: keep_release_0_1_fields(item, fields[name]) for name, item in value.items() if name in fields}


@cache
def _parse_field_types(record: str) -> dict[str, str]:
    fields = (field.partition(":") for field in RELEASE_0_1_FIELDS[record].split())
    return {name: field_type for name, _, field_type in fields}


def _is_release_0_1_client(request: web.Request) -> bool:
    """Recognize a client of release 0.1 by its HTTP library.

    0.1 uses aiohttp on the socket and urllib over TCP. Later releases use http.client for both.
    """
    agent = request.headers.get("User-Agent", "")
    if request[PEER].kind is ConnectionLocality.SOCKET:
        return "aiohttp/" in agent and request.headers.get("Host") == "node"
    # A proxy may add `Connection: close` to a later client's request, but only urllib sends `Accept-Encoding` first.
    is_urllib = request.headers.get("Connection") == "close" and next(iter(request.headers)) == "Accept-Encoding"
    return agent == "ringrift-client" and is_urllib
