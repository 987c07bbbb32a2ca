"""Defines every HTTP route once: who may use it, its request body and its responses.

The server mounts this table and the guard reads permissions from it. `/openapi.json` and docs/reference/http.md are
generated from it. A request that matches no row is refused.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cache, lru_cache

from pydantic import BaseModel

from managers.cluster.heartbeats import NodeReport
from managers.deciders.audit.schedule import AuditRequest, AuditResult
from managers.experiments.records import AdoptRequest, ExperimentList, ExperimentReport, ExperimentRequest
from managers.files.file_ref import FileRef
from managers.jobs.log_tail_store import UPLOAD_BYTES_MAX, LogTailUpload
from managers.promotion.manual_rollback import RollbackResult
from managers.promotion.tickets import PromotionTicket
from managers.rental.cost_report import BudgetRequest, CostReport
from managers.rental.ledger import Ledger
from managers.rental.spending_history import SpendingHistory
from managers.rental.traffic_costs import TrafficCounters
from managers.report.diagnostics.advice_records import Advice
from managers.report.learning.learning_curves import LearningCurves
from managers.report.learning.live_curves import LiveCurves
from managers.report.learning.model_rows import ModelRow
from managers.report.status_records import NodeStatus
from managers.state.commands import Command
from p2p.api.liveness_and_readiness import ProbeResponse
from p2p.api.schemas import manual_steps, requests, responses, settings
from p2p.api.schemas import net_transfer as nets
from p2p.api.schemas.requests import LessonRequest, NewGameRequest, PlyRequest, PromoteRequest, RollbackRequest
from p2p.auth.principals import ADMINS, EVERYBODY, FETCHERS, NODES, READERS, VIEWERS, WATCHERS, Principal
from p2p.consensus.nonvoter.replica import ProposeResponse
from p2p.exchange.audits.guest_shards import ShardListing
from p2p.exchange.audits.policy import AuditPolicy
from p2p.exchange.messages import ChunkList, ManifestPage, RunCopyRef
from p2p.exchange.transfer.chain_planner import ChainParentRequest, ChainParentResponse
from p2p.membership.addresses.reachability import DialBackRequest, DialBackResponse, KeyProof, KeyProofRequest
from p2p.membership.join.admission import JoinRequest, JoinResponse
from p2p.membership.join.bootstrap import AdoptedClusterId, NodeInfo
from p2p.membership.join.guest_tokens import CreateTokensRequest, TokensResponse
from p2p.membership.liveness.event_signing import BroadcastEvent
from p2p.membership.liveness.heartbeat import HeartbeatResponse
from p2p.membership.member_admin import MemberResponse, PauseRequest, SetPausedRequest
from p2p.membership.upgrade_status import FinalizeRequest, FinalizeResponse, SupportedSchema, UpgradeStatus
from p2p.membership.voters.divergence_check import StateDigests
from p2p.membership.voters.reports import VoterReport, VotersResponse
from p2p.notify.schemas import LOGS_BYTES_MAX, DeliveryReport, NotificationLogs
from p2p.training.ddp_invitation import GroupInvitation
from p2p.training.weight_transfer import HelpRequest, RunPace, TeamPlan, WeightsRef
from ringrift_core.config.sections import RollbackSettings
from ringrift_core.play import api_records as play
from ringrift_core.serving import schemas as serving

SEGMENT = "[A-Za-z0-9._~-]{1,128}"  # what a {name} in a path matches; no characters that need escaping
PATH_CHARS_MAX = 1024
ROUTE_CACHE_SIZE = 1024  # latest paths whose route is known
BODY_BYTES_MAX = 64 << 10
EVENT_BYTES_MAX = 16 << 10
GAME_BYTES_MAX = 256 << 10  # of a request with a whole game; long ones on the largest board have a tenth of this
COMMAND_BYTES_MAX = 1 << 20  # as much as a record of the log may have (managers/log/log_format.py)


@dataclass(frozen=True, slots=True)
class QueryParam:
    """A query parameter."""

    name: str
    meaning: str
    number: bool = False


@dataclass(frozen=True, slots=True)
class Route:
    """A method and a path pattern, who may use it, and its bodies; each `{name}` matches one path segment."""

    method: str
    pattern: str
    principals: frozenset[Principal]
    summary: str
    response: type[BaseModel] | None  # None: the response is not JSON
    body: type[BaseModel] | None = None
    status: int = 200
    queries: tuple[QueryParam, ...] = ()
    others: tuple[tuple[int, type[BaseModel]], ...] = ()  # other responses by status; the summary says when
    aliased: bool = False  # also served on node.metrics_port and node.health_port
    forwarded: bool = False  # handled by the leader; other nodes forward the request to it
    body_bytes_max: int = BODY_BYTES_MAX
    guests: bool = True  # False: refused if a guest has signed the request
    binary: bool = False  # the request body is raw bytes instead of JSON


def get(
    pattern: str,
    summary: str,
    answer: type[BaseModel] | None,
    principals: frozenset[Principal] = VIEWERS,
    queries: tuple[QueryParam, ...] = (),
    *,
    aliased: bool = False,
    forwarded: bool = False,
) -> Route:
    """A GET route."""
    return Route("GET", pattern, principals, summary, answer, queries=queries, aliased=aliased, forwarded=forwarded)


def without_guests(route: Route) -> Route:
    """The route, closed to guests: their owners are strangers, and may be the ones who are paid."""
    return replace(route, guests=False, summary=f"{route.summary}; not for guests")


def post(
    pattern: str,
    summary: str,
    body: type[BaseModel],
    response: type[BaseModel],
    *,
    status: int = 200,
    others: tuple[tuple[int, type[BaseModel]], ...] = (),
    forwarded: bool = True,
) -> Route:
    """A POST route for admins, forwarded to the leader unless it concerns only the node that receives it."""
    return Route("POST", pattern, ADMINS, summary, response, body, status, others=others, forwarded=forwarded)


PROBE_ROUTES = (
    get("/livez", "liveness probe: 200 while the process responds", ProbeResponse, EVERYBODY, aliased=True),
    get("/readyz", "readiness probe: 503 while requests cannot be served", ProbeResponse, EVERYBODY, aliased=True),
)
STATUS_PARAMS = (QueryParam("peers", "`full`: all other nodes; default: at most 50"),)
EVENT_PARAMS = (
    QueryParam(
        "since",
        "only events after this sequence number, or after `next` from an earlier response; default: from the "
        "earliest event kept",
    ),
    QueryParam("limit", "maximum results, 1 to 1000 (default 100)", number=True),
    QueryParam("newest", "1: the last `limit` matching events instead of the first", number=True),
    QueryParam("types", "only these event types, separated by commas"),
    QueryParam(
        "weight", "only events in these categories: one or more of `outcome`, `trouble` and `step`, separated by commas"
    ),
    QueryParam("game", "only events of this configuration"),
    QueryParam("node", "only events about this node, or from it"),
)
JOB_PARAMS = (
    QueryParam("status", "`active`, `ended`, or a status such as `queued`"),
    QueryParam("game", "a configuration"),
    QueryParam(
        "kind",
        "only jobs of this kind: selfplay, training, gauntlet, part (of a gauntlet), canary (shadow tournament), "
        "helper (of a training run), rival (training of a larger net) or trial (of an experiment)",
    ),
    QueryParam("node", "only jobs that are assigned to this node, or were last assigned to it"),
    QueryParam(
        "model",
        "only jobs that trained or tested this net, or started playing with it (8 or more digits of its digest)",
    ),
    QueryParam("limit", "maximum results, 1 to 1000 (default 100)", number=True),
)
NODE_PARAMS = (
    QueryParam("limit", "maximum results, 1 to 1000, ordered by name; default: all", number=True),
    QueryParam("cursor", "cursor for the next page: `next` from an earlier response"),
    QueryParam("cause", "only machines slowed down by this cause, such as `heat`; `any`: by any cause"),
    QueryParam("fields", "fields to return, separated by commas; `node_id` is always included"),
)
LOG_PARAMS = (
    QueryParam("from", "byte offset, or `next` from an earlier response; default: the earliest available", number=True),
)
GAME = (QueryParam("game", "a configuration"),)
THRESHOLDS = tuple(
    QueryParam(name, f"default: the setting `rollback.{name}`")
    for name in RollbackSettings.model_fields
    if name != "enabled"
)
MANIFEST_PARAMS = (
    QueryParam("kind", "only files of this kind: net, shard, match or gauntlet"),
    QueryParam("game", "a configuration"),
    QueryParam("cursor", "cursor for the next page: `next` from an earlier response"),
    QueryParam("receipts", "1: also report how this node has downloaded its champions"),
    QueryParam("unless", "`root` from an earlier response; if nothing has changed since then, no files are listed"),
    QueryParam(
        "since",
        "`root` from an earlier response; if possible, only the changes since then are returned, with the fields "
        "`since` and `gone` (removed files)",
    ),
)
CHUNKS = (QueryParam("bytes", "chunk size: a power of two from 65536 to 1048576 (the default)", number=True),)
WATCH = (
    QueryParam("since", "the latest state version that the caller has; 0: none", number=True),
    QueryParam("wait", "seconds to wait for a change, at most 30", number=True),
    QueryParam("dump", "version of a snapshot that the caller has partly downloaded", number=True),
    QueryParam("offset", "number of bytes of that snapshot that the caller already has", number=True),
    QueryParam("copied", "version of the copy of the state on the caller's disk; 0: none", number=True),
    QueryParam("zlib", "1: the caller can read compressed responses", number=True),
)
FROM = (QueryParam("from", "the calling node's address as it appears in the peer lists"),)
LANE = (QueryParam("lane", "`control` or `file` (default): whose limits apply"),)
GOSSIP = (QueryParam("key", "the caller's new X25519 key, in base64url"),)
GAMES = (
    QueryParam("game", "a configuration"),
    QueryParam("kind", "selfplay, gauntlet or person"),
    QueryParam("model", "8 or more digits of a net's digest: only games in which it played"),
    QueryParam("result", "won or lost (by `model`), or what decided the game: ring, territory or other"),
    QueryParam("plies_min", "only games with at least this many plies", number=True),
    QueryParam("plies_max", "only games with at most this many plies", number=True),
    QueryParam(
        "surprise_min", "0 to 100; with 90, only games whose winner was down to a 10% chance or less", number=True
    ),
    QueryParam("cursor", "cursor for the next page: `next` from an earlier response"),
    QueryParam("limit", "maximum results, 1 to 1000 (default 100)", number=True),
)
PLIES = (QueryParam("from", "number of the first ply to return, counting from 0", number=True),)
PROPOSE_PARAMS = (
    QueryParam(
        "version",
        "state version that the command is based on; the voter waits until it has reached that version",
        number=True,
    ),
)

GAME_ROUTES = (
    get("/games", "recorded games of the cluster, newest first", play.GamesResponse, queries=GAMES),
    get("/games/live", "the live games: one from each running selfplay and gauntlet job", play.LiveGamesResponse),
    get("/games/live/{id}", "one live game; after it has ended, the recorded game", play.GameRecording, queries=PLIES),
    get("/games/{id}", "a game with each ply's changes and search statistics, from any node that has it",
        play.GameRecording, queries=PLIES),
    get("/models/{sha256}/against/{other}", "positions that decided a net's gauntlet against another net",
        play.DecisivePositionsResponse),
    get("/play/players", "the players available for a configuration on this node", play.PlayersResponse, READERS, GAME),
    Route("POST", "/play", READERS, "start a game on this node, optionally from a position of a recorded one; `who` is "
          "`person`, `champion`, "
    "`expert`, a digest, a built-in player or a level such as `level:beginner`",
          play.PlayState, NewGameRequest),
    get("/play/{id}", "a game in progress; repeat the request while `thinking` is true", play.PlayState, READERS,
        PLIES),
    Route("POST", "/play/{id}/ply", READERS, "play one of the legal plies", play.PlayState, PlyRequest),
    Route("POST", "/play/{id}/undo", READERS, "undo the last choice in the current turn", play.PlayState,
          requests.EmptyBody),
    Route("POST", "/play/{id}/takeback", READERS, "undo the human player's last turn and "
    "all later moves", play.PlayState,
          requests.EmptyBody),
    Route("POST", "/play/{id}/resign", READERS, "resign the game for the person whose turn it is", play.PlayState,
          requests.EmptyBody),
    Route("POST", "/play/{id}/hint", READERS, "search the current position for the best plies", play.HintResponse,
          requests.EmptyBody),
    Route("POST", "/play/{id}/save", READERS, "save a finished game, so that /games lists it", play.GameRow,
          requests.EmptyBody),
    Route("DELETE", "/play/{id}", READERS, "end a game", play.PlayEndResponse),
    get("/lessons", "the lessons, with the rules that they teach", play.LessonsResponse),
    Route("POST", "/lessons/{id}", READERS, "a lesson's state after the given plies, and whether they solve it",
        play.LessonState,
          LessonRequest),
    Route("POST", "/reviews/{id}", READERS, "win chances and the worst mistakes in a finished game; repeat the "
        "request until `progress` is 1", play.ReviewResponse, requests.EmptyBody),
    Route("POST", "/puzzles/{id}", READERS, "the puzzles in a finished game; repeat the request until `progress` is 1",
          play.PuzzlesResponse, requests.EmptyBody),
)  # fmt: skip

NET_ROUTES = (
    post("/admin/uploads", "start to upload a net of at most 1 GiB to this node", nets.UploadRequest, nets.UploadStatus,
         status=201, forwarded=False),
    Route("POST", "/admin/uploads/{id}", ADMINS, "send the next chunk: raw bytes, at most 1 MiB", nets.UploadStatus,
          queries=(QueryParam("offset", "position of these bytes in the file", number=True),),
          body_bytes_max=nets.CHUNK_BYTES_MAX, binary=True),
    post("/admin/uploads/{id}/complete", "validate the file, which is deleted if it is invalid; repeat until `done`",
         requests.EmptyBody, nets.UploadStatus, forwarded=False),
    Route("DELETE", "/admin/uploads/{id}", ADMINS, "cancel an upload", nets.UploadStatus),
    post("/admin/models", "add a net on this node to the cluster, without testing it; repeat until `done`",
         nets.AddNetRequest, nets.NetTransferStatus),
    post("/admin/models/{sha256}/label", "set the name or the note of a net", nets.LabelRequest, ModelRow),
    post("/admin/models/{sha256}/dry-run", "queue a gauntlet that promotes nothing", nets.DryRunRequest,
         responses.QueuedJobResponse, status=202),
    without_guests(Route("POST", "/models/{sha256}/fetch", READERS, "copy a net to this node, so that its download "
                         "starts at once; repeat until `done`", nets.NetTransferStatus, requests.EmptyBody)),
    without_guests(get("/models/{sha256}/file", "download any net that an online node has; accepts a byte Range", None,
                       READERS)),
)  # fmt: skip

MOVE_ROUTES = (  # `ringrift serve` has them too
    Route("POST", "/move", READERS, "the move of a net or a difficulty level in a position", serving.MoveResponse,
          serving.MoveRequest, body_bytes_max=GAME_BYTES_MAX),
    Route("POST", "/analysis", READERS, "like /move, but with a longer search and with all plies that were considered",
          serving.MoveResponse, serving.MoveRequest, body_bytes_max=GAME_BYTES_MAX),
    Route("POST", "/position", READERS, "the board, the legal plies or the result after the given plies",
          serving.PositionResponse, serving.PositionRequest, body_bytes_max=GAME_BYTES_MAX),
    get("/players", "the champion and the levels of each game, with their Elo", serving.ServedPlayersResponse, READERS),
)  # fmt: skip

ROUTES = (
    get("/health", "whether the node is healthy; 503 if not", responses.HealthResponse, EVERYBODY, aliased=True),
    get("/health/", "same as /health, for monitors that add a "
    "trailing slash", responses.HealthResponse, EVERYBODY, aliased=True),
    *PROBE_ROUTES,
    get("/status", "the status of the node, updated once a second", NodeStatus, queries=STATUS_PARAMS, aliased=True),
    get("/metrics", "for Prometheus, as text", None, aliased=True),
    get("/events", "recent events; a live stream with `Accept: "
    "text/event-stream`", responses.EventsResponse, queries=EVENT_PARAMS),
    # machines, jobs and models
    get("/nodes", "cluster members, with their expected speed and the reasons for any slowdown", responses.NodesResponse,
        queries=NODE_PARAMS),
    get("/usage", "each member's role, jobs and use of CPU, memory, disk and GPUs, and the mean use over time",
        responses.ClusterUsageResponse),
    get("/nodes/{node}/usage", "one machine's use of CPU, memory, disk and GPUs over time", responses.NodeUsageResponse,
        queries=(QueryParam("hours", "how far back, 1 to 48 (default 24)", number=True),)),
    without_guests(get("/nodes/{node}/log", "the end of any node's own log", responses.NodeLogResponse, READERS,
                       (QueryParam("lines", "1 to 5000 (default 200), within the last MiB", number=True),))),
    get("/jobs", "jobs: running ones first, then waiting ones, then the most recently finished", responses.JobsResponse,
        queries=JOB_PARAMS),
    get("/jobs/{id}", "one job in detail, with the reasons for its state", responses.JobResponse),
    get("/jobs/{id}/log", "a job's output, from any node, 64 KiB at a time; a live stream for `Accept: "
        "text/event-stream`", responses.JobLogResponse, queries=LOG_PARAMS),
    get("/jobs/{id}/log-tails", "the last lines of each attempt, saved on other nodes", responses.LogTailsResponse,
        queries=(QueryParam("previous", "1: only failed, lost and earlier attempts", number=True),)),
    get("/jobs/{id}/curve", "losses and speed of a training run, at most 500 points", responses.LossCurveResponse),
    post("/admin/jobs/{id}/cancel", "cancel a job; `why` says what is kept and what the cluster does next",
         requests.CancelJobRequest, responses.JobResponse),
    get("/models", "nets of all configurations", responses.ModelsResponse, queries=GAME),
    get("/models/{sha256}", "one net, by 8 or more digits of its digest", ModelRow),
    get("/models/{sha256}/gate", "the latest gauntlet of a net; 404 with the reason if it has no result",
        responses.GateResponse),
    get("/models/{sha256}/lineage", "a net and its ancestors, and what each was trained on", responses.LineageResponse),
    *NET_ROUTES,
    # ratings and the node itself
    get("/elo", "ratings", responses.EloResponse, queries=GAME),
    without_guests(get("/config", "settings, and where each of them was set", responses.ConfigResponse, READERS)),
    without_guests(get("/config/cluster", "the cluster-wide settings, their revision, and this node's local values",
                       settings.ClusterConfig)),
    without_guests(get("/config/history", "the latest revisions of the cluster-wide settings",
                       settings.ConfigHistory)),
    get("/openapi.json", "all routes, as OpenAPI 3.1", responses.OpenApiResponse),
    get("/", "redirects browsers to the dashboard", None, EVERYBODY),
    get("/dashboard", "the dashboard, a page for browsers", None, EVERYBODY),
    get("/dashboard/{file}", "a dashboard script or stylesheet", None, EVERYBODY),
    get("/dashboard/vendor/{file}", "a library used by the dashboard", None, EVERYBODY),
    get("/dashboard/{version}/{file}", "a dashboard file that browsers can cache", None, EVERYBODY),
    get("/dashboard/{version}/vendor/{file}", "a dashboard file that browsers can cache", None, EVERYBODY),
    get("/manifest", "the files that this node shares, newest first, 500 per page, and the champions installed on it",
        ManifestPage, FETCHERS, MANIFEST_PARAMS),
    get("/blobs/{sha256}", "a file that this node holds; accepts a byte Range (206, 416). With `Prefer: wait=5`, also "
        "one that is still being fetched: each chunk is sent as soon as it arrives, if that takes at most 5 s", None,
        FETCHERS),
    get("/blobs/{sha256}/chunks", "the digests of a file's chunks", ChunkList, FETCHERS, CHUNKS),
    Route("POST", "/blobs/{sha256}/parent", NODES,
          "which node the caller should fetch a file from when many nodes are fetching it", ChainParentResponse, ChainParentRequest),
    Route("POST", "/session", EVERYBODY, "exchange a token for a session cookie", responses.LoginResponse,
          requests.LoginRequest),
    Route("DELETE", "/session", EVERYBODY, "end the session", responses.LogoutResponse),
    get("/session", "the caller's identity and permissions", responses.WhoAmIResponse, EVERYBODY),
    get("/curves", "games, loss and win rate against the heuristic over time", LiveCurves,
        queries=(QueryParam("game", "a configuration; default: the first one"),)),
    without_guests(get("/curves/{game}", "losses, Elo, cost and hyperparameters of all training runs", LearningCurves)),
    without_guests(get("/curves/{game}/csv", "the learning curves as CSV", None)),
    without_guests(get("/curves/{game}/tensorboard", "the learning curves as a TensorBoard event file", None)),
    get("/advice", "a one-sentence cluster summary, and the current problems with their cost and remedy, most costly "
        "first", Advice),
    post("/events", "publish an event on all nodes", requests.PublishEventRequest, responses.PublishEventResponse, status=202,
         forwarded=False),
    get("/admin/promote", "promotion requests, and the latest evaluation", responses.PromotionsResponse, WATCHERS,
        forwarded=True),
    get("/admin/promote/{number}", "one promotion request and its result", PromotionTicket, WATCHERS, forwarded=True),
    post("/admin/promote", "test a net and promote it if it passes; with `dry_run`, only report which "
    "games would be played",
         PromoteRequest, PromotionTicket, status=202, others=((200, responses.GatePlanResponse),)),
    post("/admin/distribute-model", "which nodes have the champion's net; with `force`, make another net the champion "
        "(a rollback for a former champion, otherwise a promotion)", requests.DistributeRequest, responses.DistributionResponse,
         others=((200, RollbackResult), (202, PromotionTicket))),
    get("/admin/rollback", "rollbacks, newest first", responses.RollbacksResponse, WATCHERS),
    get("/admin/rollback/{game}", "whether the champion should be rolled back", responses.ShouldRollbackResponse, WATCHERS,
        THRESHOLDS),
    post("/admin/rollback", "restore a former champion", RollbackRequest, RollbackResult),
    post("/admin/rollback/{game}/baseline", "record the production net's metrics as its baseline", requests.BaselineRequest,
         responses.BaselineResponse, forwarded=False),
    post("/admin/train", "train a configuration's net now, or grow it to a larger `size`; with `node`, only there",
         requests.TrainRequest, responses.QueuedJobResponse, status=202),
    post("/admin/selfplay", "play a number of selfplay games on a node; default: on the best one",
         manual_steps.SelfplayRequest, responses.QueuedJobResponse, status=202),
    get("/admin/scheduling", "the nodes ranked for a job, with their selfplay targets and next configuration",
        manual_steps.SchedulingResponse, WATCHERS, (*GAME, QueryParam("kind", "selfplay (default) or training")),
        forwarded=True),
    post("/admin/jobs/cleanup", "delete this node's folders of finished jobs, except the latest 50", requests.EmptyBody,
         manual_steps.CleanupResponse, forwarded=False),
    post("/admin/export", "collect the replay window from all nodes as NPZ shards in this node's `exports/GAME`",
         manual_steps.ExportRequest, manual_steps.ExportResponse, forwarded=False),
    get("/admin/sync", "the files that this node plans to fetch from other nodes", responses.SyncPlanResponse, WATCHERS),
    post("/admin/sync", "fetch this node's missing files from other nodes now: `games`, `models` or `all`",
         requests.SyncRequest, responses.SyncResponse, forwarded=False),
    get("/admin/state", "the replicated state as it is stored, for backups; not for other programs", None, WATCHERS),
    post("/admin/config", "set and unset cluster-wide settings in one step; an invalid value changes nothing",
         settings.ConfigChangeRequest, settings.ConfigChangeResult),
    post("/admin/config/undo", "revert one revision of the cluster-wide settings",
         settings.UndoRequest, settings.ConfigChangeResult),
    post("/admin/config/games", "add, pause, resume or remove a game",
         settings.GameActionRequest, settings.ConfigChangeResult),
    without_guests(get("/experiments", "the experiments, newest first", ExperimentList)),
    without_guests(get("/experiments/{id}", "an experiment's plan, progress, cost and verdict", ExperimentReport)),
    post("/admin/experiments", "start an experiment, or only plan it", ExperimentRequest, ExperimentReport),
    post("/admin/experiments/{id}/cancel", "end an experiment without a verdict", requests.EmptyBody, ExperimentReport),
    post("/admin/experiments/{id}/adopt", "apply a variant's settings", AdoptRequest, settings.ConfigChangeResult),
    post("/admin/experiments/{id}/undo", "revert an adoption", requests.EmptyBody, settings.ConfigChangeResult),
    post("/admin/halt", "stop all jobs and start no new ones", requests.HaltRequest, responses.CommandResponse),
    post("/admin/resume", "allow jobs again after a halt", requests.EmptyBody, responses.CommandResponse),
    post("/admin/notify/test", "post a test message to this node's notification URLs", requests.EmptyBody, DeliveryReport,
         forwarded=False),
    get("/upgrade", "the cluster's state schema, and which members support the newest one", UpgradeStatus),
    post("/admin/upgrade/finalize", "switch to the newest state schema, which cannot be undone; 409 names the members "
         "that are too old or offline", FinalizeRequest, FinalizeResponse),
    post("/admin/nodes/{node}/drain", "drain a node: assign it no new jobs, let its jobs finish, and copy the files "
         "that exist nowhere else to other nodes; repeat until `done`, then the machine can be switched off",
         requests.EmptyBody, MemberResponse),
    post("/admin/nodes/{node}/pause", "pause a node so that its owner can use its GPUs and cores; a node "
    "can pause itself without a leader", PauseRequest, MemberResponse),
    post("/admin/nodes/{node}/resume", "resume a drained or paused node", requests.EmptyBody, MemberResponse),
    post("/admin/nodes/{node}/remove", "remove a node and its key; a voter first hands its vote to another node; "
        "repeat until `done`", requests.EmptyBody, MemberResponse),
    get("/admin/tokens", "tokens of nodes that have not joined yet, and view-only tokens", TokensResponse, WATCHERS,
        forwarded=True),
    post("/admin/tokens", "create tokens that each let one guest machine join, or, with `look`, view-only dashboard "
        "tokens; to revoke one, remove its node", CreateTokensRequest, TokensResponse),
    get("/package/{digest}", "the source archive that rented machines install, by its SHA-256", None, EVERYBODY),
    without_guests(get("/costs", "rented machines, their cost, and their output per dollar", CostReport)),
    post("/admin/budget", "set the budget for rented machines, and which ones to rent; `end_all` destroys them all",
         BudgetRequest, CostReport, forwarded=False),
    get("/admin/daemons", "the services running on this node", responses.DaemonsResponse, WATCHERS),
    post("/admin/daemons/{name}/{action}", "start, stop or restart a service", requests.EmptyBody, responses.DaemonResponse,
         forwarded=False),
    get("/cluster/who", "the node's identity, and the cluster it belongs to or is waiting to join", NodeInfo, READERS),
    Route("POST", "/cluster/adopt", WATCHERS, "accept the id of a new cluster, if this node has accepted none yet",
          NodeInfo, AdoptedClusterId, queries=FROM),
    Route("POST", "/cluster/join", WATCHERS, "join the cluster, using a member record signed with the new node's key",
          JoinResponse, JoinRequest),
    Route("POST", "/cluster/reach", READERS, "test which addresses this node can reach the caller at",
          DialBackResponse, DialBackRequest),
    Route("POST", "/cluster/proof", EVERYBODY, "prove this node's identity by signing the caller's nonce "
    "with its key", KeyProof, KeyProofRequest),
    Route("POST", "/cluster/heartbeat", NODES, "send a node's status to the leader; the response summarizes the "
          "cluster",
          HeartbeatResponse, NodeReport),
    get("/cluster/gossip", "a WebSocket for gossip with a member (docs/design/gossip.md)", None, NODES, GOSSIP),
    Route("POST", "/cluster/event", NODES, "forward an event that a program published on any node", None,
          BroadcastEvent, body_bytes_max=EVENT_BYTES_MAX),
    without_guests(Route("POST", "/cluster/notifications", NODES, "exchange the logs of sent notifications",
                         NotificationLogs, NotificationLogs, body_bytes_max=LOGS_BYTES_MAX)),
    Route("POST", "/cluster/games/{sha256}", NODES, "fetch and continue the unfinished selfplay games of "
    "a calling node that is about to lose its machine", None),
    Route("POST", "/cluster/shards", NODES, "copy a shard that the calling spot machine has just written", None,
          FileRef),
    get("/cluster/shards", "the recent shards of an audited guest, for trainers and auditors", ShardListing, NODES,
        (QueryParam("game", "only of this game"), QueryParam("after", "only those made since this unix time", number=True))),
    without_guests(Route("POST", "/cluster/handover", NODES, "have an audited guest's shards copied and counted before "
                         "it leaves; lists those that still wait", ShardListing)),
    Route("POST", "/cluster/log-tails/{id}", NODES, "save the last lines of the log of the caller's job", None,
          LogTailUpload, status=204, body_bytes_max=UPLOAD_BYTES_MAX),
    get("/cluster/audit-policy", "which guests are audited, and whose games are withdrawn", AuditPolicy, NODES),
    without_guests(Route("POST", "/cluster/audits", NODES, "check a sample of a guest's games", AuditResult,
                         AuditRequest)),
    Route("POST", "/cluster/runs/{job}", NODES, "copy the saved state of the caller's current or latest training run",
          None, RunCopyRef),
    get("/cluster/runs/{job}", "this node's newest copy of a training run, for another node to resume from",
        RunCopyRef, NODES),
    get("/cluster/runs/{job}/group", "the torch.distributed endpoint and the window of a training run, for its helpers",
        GroupInvitation, NODES),
    Route("POST", "/cluster/runs/{job}/helpers", NODES, "sent by nodes of 0.3.0 to recruit a helper; always "
          "declined with 409", None, HelpRequest, status=204),
    Route("POST", "/cluster/runs/{job}/rounds", NODES, "train from the caller's weights for one round; responds with "
          "the change", WeightsRef, WeightsRef),
    Route("POST", "/cluster/runs/{job}/team", NODES, "sent by nodes of 0.3.0 to plan a shared run; the plan is "
          "always one machine", TeamPlan, RunPace),
    Route("POST", "/cluster/pause", frozenset({Principal.VOTER}), "pause or resume this node, on the leader's order",
          MemberResponse, SetPausedRequest),
    get("/cluster/voters", "the voters, their leader, any missing voters, and what a pending voter change is "
        "waiting for; queries the other voters", VotersResponse, READERS),
    get("/cluster/standing", "whether this node is a voter, and its view of the other voters", VoterReport, NODES),
    get("/cluster/schema", "the newest state schema that this node supports", SupportedSchema, NODES),
    get("/cluster/digests", "digests of this node's replicated state at selected versions, which nodes compare to "
        "detect differences", StateDigests, NODES),
    without_guests(get("/cluster/rental", "the ledger of rented machines, for other nodes that have provider API keys",
                       Ledger, NODES)),
    without_guests(get("/cluster/spending", "the total cost of rented machines over time", SpendingHistory, NODES)),
    without_guests(get("/cluster/traffic", "this machine's network counters, for the renter", TrafficCounters, NODES)),
    get("/cluster/watch", "changes to the replicated state, for non-voting nodes; msgpack", None, NODES, WATCH),
    Route("GET", "/cluster/relay", NODES, "keep this connection open (`Upgrade: tcp`) so that calls can "
    "be relayed to the node that opened it", None, status=101),
    Route("GET", "/cluster/relay/{node}", NODES, "relay this connection to a node that cannot be reached directly "
        "(`Upgrade: tcp`)", None, status=101, queries=LANE),
    Route("POST", "/cluster/propose", NODES, "append a command from a non-voting node to the log", ProposeResponse,
          Command, queries=PROPOSE_PARAMS, body_bytes_max=COMMAND_BYTES_MAX),
    *GAME_ROUTES,
    *MOVE_ROUTES,
    get("/champions/{sha256}", "the file of a current champion, for `ringrift serve --follow`", None, READERS),
)  # fmt: skip


def is_allowed(method: str, path: str, principal: Principal) -> bool:
    """Whether a principal may use a route."""
    route = find_route(method, path)
    return route is not None and principal in route.principals


@lru_cache(ROUTE_CACHE_SIZE)
def find_route(method: str, path: str) -> Route | None:
    """The route for a method and a raw path without its query; None if the table has none.

    HEAD counts as GET. A path with a percent-escape, an empty segment, `.` or `..` matches no route.
    """
    wanted = "GET" if method == "HEAD" else method
    return next((route for route in _routes_matching_path(path) if route.method == wanted), None)


def allowed_methods(path: str) -> list[str]:
    """The methods that are allowed at a path, sorted."""
    methods = {route.method for route in _routes_matching_path(path)}
    return sorted(methods | ({"HEAD"} if "GET" in methods else set()))


@lru_cache(ROUTE_CACHE_SIZE)
def strip_param_names(pattern: str) -> str:
    """A pattern without its parameter names; patterns of the same shape match the same paths."""
    return re.sub(r"\{[^{}]*\}", "{}", pattern)


def _routes_matching_path(path: str) -> Iterator[Route]:
    if len(path) > PATH_CHARS_MAX:
        return
    for pattern, matcher in _compile_path_patterns():
        if matcher.fullmatch(path):
            yield from (route for route in ROUTES if route.pattern == pattern)


@cache
def _compile_path_patterns() -> tuple[tuple[str, re.Pattern[str]], ...]:
    patterns = dict.fromkeys(route.pattern for route in ROUTES)
    segment = f"(?!\\.\\.?(?:/|\\Z)){SEGMENT}"
    return tuple((it, re.compile(re.escape(strip_param_names(it)).replace(r"\{\}", segment))) for it in patterns)
