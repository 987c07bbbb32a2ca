"""The routes for people, their scripts and the dashboard."""

from managers.experiments.schemas import ExperimentCurves, ExperimentList, ExperimentReport
from managers.rental.cost_report import CostReport
from managers.report.diagnostics.advice_records import Advice
from managers.report.learning.live_curves import LiveCurves
from managers.report.learning.records import ModelRow
from managers.report.learning.training_curves import LearningCurves
from managers.report.status_records import NodeStatus
from managers.report.summary.records import ClusterSummary
from p2p.api.probes import ProbeResponse
from p2p.api.route_spec import GAME, GAME_BYTES_MAX, QueryParam, Route, deny_guests, get, post
from p2p.api.schemas import nets, requests, responses
from p2p.api.schemas.cluster_settings import ClusterConfig, ConfigHistory, ConfigResponse
from p2p.api.schemas.requests import (
    EmptyBody,
    GameActionRequest,
    LessonPliesRequest,
    LoginRequest,
    NewGameRequest,
    PlyRequest,
)
from p2p.api.schemas.responses import EventsResponse, HealthResponse, LoginResponse
from p2p.auth.principals import EVERYBODY, READERS
from ringrift_core.play import schemas as play
from ringrift_core.serving import schemas as serving

PROBE_ROUTES = (
    get("/livez", "liveness probe: 200 while the process responds", ProbeResponse, EVERYBODY, aliased=True),
    get("/readyz", "readiness probe: 503 while requests cannot be served", ProbeResponse, EVERYBODY, aliased=True),
)
LIMIT = QueryParam("limit", "maximum results, 1 to 1000 (default 100)", number=True)
CURSOR = QueryParam("cursor", "cursor for the next page: `next` from an earlier response")
PERIOD = (QueryParam("period", "`budget` (default): since the latest `rent --budget`; `all`; or a time such as `12h`"),)
STATUS_PARAMS = (QueryParam("peers", "`full`: all other nodes; default: at most 50"),)
EVENT_PARAMS = (
    QueryParam(
        "since",
        "only events after this sequence number, or after `next` from an earlier response; "
        "default: from the earliest event kept",
    ),
    LIMIT,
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
        "rating, helper (of a training run), rival (training of a larger net) or trial (of an experiment)",
    ),
    QueryParam("node", "only jobs that are assigned to this node, or were last assigned to it"),
    QueryParam(
        "model",
        "only jobs that trained or tested this net, or started playing with it (its digest, name, version or role)",
    ),
    LIMIT,
)
MODEL_PARAMS = (
    *GAME,
    QueryParam("search", "only nets that match all of these words in their name, note, game, version, role or digest"),
    QueryParam(
        "limit",
        "how many of the latest nets, 1 to 5000 (the default); older champions and named nets are listed too",
        number=True,
    ),
)
ARM = QueryParam("arm", "for a trial of an experiment: 0 for the base (the default), or a variant", number=True)
NODE_PARAMS = (
    QueryParam("limit", "maximum results, 1 to 1000, ordered by name; default: all", number=True),
    CURSOR,
    QueryParam("cause", "only machines slowed down by this cause, such as `heat`; `any`: by any cause"),
    QueryParam("fields", "fields to return, separated by commas; `node_id` is always included"),
)
LOG_PARAMS = (
    QueryParam("from", "byte offset, or `next` from an earlier response; default: the earliest available", number=True),
)
GAMES = (
    QueryParam("game", "a configuration"),
    QueryParam("kind", "selfplay, gauntlet or person"),
    QueryParam("model", "a net's digest, name, version or role: only games in which it played"),
    QueryParam("result", "won or lost (by `model`), or what decided the game: ring, territory or other"),
    QueryParam("gate", "latest: only the games of the latest gauntlet that tested `model`"),
    QueryParam("plies_min", "only games with at least this many plies", number=True),
    QueryParam("plies_max", "only games with at most this many plies", number=True),
    QueryParam(
        "surprise_min", "0 to 100; with 90, only games whose winner was down to a 10% chance or less", number=True
    ),
    CURSOR,
    LIMIT,
)
PLIES = (QueryParam("from", "number of the first ply to return, counting from 0", number=True),)
MOVE_ROUTES = (  # `ringrift serve` has them too
    Route(
        "POST",
        "/move",
        READERS,
        "the move of a net or a difficulty level in a position",
        serving.MoveResponse,
        serving.MoveRequest,
        body_bytes_max=GAME_BYTES_MAX,
    ),
    Route(
        "POST",
        "/analysis",
        READERS,
        "like /move, but with a longer search and with all plies that were considered",
        serving.MoveResponse,
        serving.MoveRequest,
        body_bytes_max=GAME_BYTES_MAX,
    ),
    Route(
        "POST",
        "/position",
        READERS,
        "the board, the legal plies or the result after the given plies",
        serving.PositionResponse,
        serving.PositionRequest,
        body_bytes_max=GAME_BYTES_MAX,
    ),
    get("/players", "the champion and the levels of each game, with their Elo", serving.ServedPlayersResponse, READERS),
)

PUBLIC_ROUTES = (
    get("/health", "whether the node is healthy; 503 if not", HealthResponse, EVERYBODY, aliased=True),
    get("/health/", "same as /health, for monitors that add a trailing slash", HealthResponse, EVERYBODY, aliased=True),
    *PROBE_ROUTES,
    get("/status", "the status of the node, updated once a second", NodeStatus, queries=STATUS_PARAMS, aliased=True),
    get("/metrics", "for Prometheus, as text", None, aliased=True),
    get(
        "/events", "recent events; a live stream with `Accept: text/event-stream`", EventsResponse, queries=EVENT_PARAMS
    ),
    get(
        "/nodes",
        "cluster members, with their expected speed and the reasons for any slowdown",
        responses.NodesResponse,
        queries=NODE_PARAMS,
    ),
    get(
        "/usage",
        "each member's role, jobs and use of CPU, memory, disk and GPUs, and the mean use over time",
        responses.ClusterUsageResponse,
    ),
    get(
        "/nodes/{node}/usage",
        "one machine's use of CPU, memory, disk and GPUs over time",
        responses.NodeUsageResponse,
        queries=(QueryParam("hours", "how far back, 1 to 48 (default 24)", number=True),),
    ),
    deny_guests(
        get(
            "/nodes/{node}/log",
            "the end of any node's own log",
            responses.NodeLogResponse,
            READERS,
            (QueryParam("lines", "1 to 5000 (default 200), within the last MiB", number=True),),
        )
    ),
    get(
        "/jobs",
        "jobs: running ones first, then waiting ones, then the most recently finished",
        responses.JobsResponse,
        queries=JOB_PARAMS,
    ),
    get("/jobs/{id}", "one job in detail, with the reasons for its state", responses.JobResponse),
    get(
        "/jobs/{id}/log",
        "a job's output, from any node, 64 KiB at a time; a live stream for `Accept: text/event-stream`",
        responses.JobLogResponse,
        queries=LOG_PARAMS,
    ),
    get(
        "/jobs/{id}/log-tails",
        "the last lines of each attempt, saved on other nodes",
        responses.LogTailsResponse,
        queries=(QueryParam("previous", "1: only failed, lost and earlier attempts", number=True),),
    ),
    get(
        "/jobs/{id}/curve",
        "losses and speed of a training run, at most 500 points",
        responses.LossCurveResponse,
        queries=(ARM,),
    ),
    get("/models", "nets of all configurations", responses.ModelsResponse, queries=MODEL_PARAMS),
    get("/models/{sha256}", "one net, by its digest, name, version or role", ModelRow),
    get(
        "/models/{sha256}/gate",
        "the latest gauntlet of a net; 404 with the reason if it has no result",
        responses.GauntletReportResponse,
    ),
    get("/models/{sha256}/lineage", "a net and its ancestors, and what each was trained on", responses.LineageResponse),
    deny_guests(
        Route(
            "POST",
            "/models/{sha256}/fetch",
            READERS,
            "copy a net to this node, so that its download starts at once; repeat until `done`",
            nets.NetTransferStatus,
            EmptyBody,
        )
    ),
    deny_guests(
        get("/models/{sha256}/file", "download any net that an online node has; accepts a byte Range", None, READERS)
    ),
    get("/elo", "ratings", responses.EloResponse, queries=GAME),
    deny_guests(get("/config", "settings, and where each of them was set", ConfigResponse, READERS)),
    deny_guests(
        get("/config/cluster", "the cluster-wide settings, their revision, and this node's local values", ClusterConfig)
    ),
    deny_guests(get("/config/history", "the latest revisions of the cluster-wide settings", ConfigHistory)),
    get("/openapi.json", "all routes, as OpenAPI 3.1", responses.OpenApiResponse),
    get("/", "redirects browsers to the dashboard", None, EVERYBODY),
    get("/dashboard", "the dashboard, a page for browsers", None, EVERYBODY),
    get("/dashboard/{file}", "a dashboard script or stylesheet", None, EVERYBODY),
    get("/dashboard/vendor/{file}", "a library used by the dashboard", None, EVERYBODY),
    get("/dashboard/{version}/{file}", "a dashboard file that browsers can cache", None, EVERYBODY),
    get("/dashboard/{version}/vendor/{file}", "a dashboard file that browsers can cache", None, EVERYBODY),
    Route("POST", "/session", EVERYBODY, "exchange a token for a session cookie", LoginResponse, LoginRequest),
    Route("DELETE", "/session", EVERYBODY, "end the session", responses.LogoutResponse),
    get("/session", "the caller's identity and permissions", responses.WhoAmIResponse, EVERYBODY),
    get(
        "/curves",
        "games, loss and win rate against the heuristic over time",
        LiveCurves,
        queries=(QueryParam("game", "a configuration; default: the first one"),),
    ),
    deny_guests(get("/curves/{game}", "losses, Elo, cost and hyperparameters of all training runs", LearningCurves)),
    deny_guests(get("/curves/{game}/csv", "the learning curves as CSV", None)),
    deny_guests(get("/curves/{game}/tensorboard", "the learning curves as a TensorBoard event file", None)),
    get(
        "/advice",
        "a one-sentence cluster summary, and the current problems with their cost and remedy, most costly first",
        Advice,
    ),
    post(
        "/events",
        "publish an event on all nodes",
        requests.PublishEventRequest,
        responses.PublishEventResponse,
        status=202,
        forwarded=False,
    ),
    deny_guests(get("/experiments", "the experiments, newest first", ExperimentList)),
    deny_guests(get("/experiments/{id}", "an experiment's plan, progress, cost and verdict", ExperimentReport)),
    deny_guests(get("/experiments/{id}/curves", "training losses of the base and the variants", ExperimentCurves)),
    get("/package/{digest}", "the source archive that rented machines install, by its SHA-256", None, EVERYBODY),
    deny_guests(
        get("/summary", "what got stronger, what it cost, and what to do next", ClusterSummary, queries=PERIOD)
    ),
    deny_guests(get("/costs", "rented machines, their cost, and their output per dollar", CostReport)),
    get("/games", "recorded games of the cluster, newest first", play.GamesResponse, queries=GAMES),
    get("/games/live", "the live games: one from each running selfplay and gauntlet job", play.LiveGamesResponse),
    get("/games/live/{id}", "one live game; after it has ended, the recorded game", play.GameRecording, queries=PLIES),
    get(
        "/games/{id}",
        "a game with each ply's changes and search statistics, from any node that has it",
        play.GameRecording,
        queries=PLIES,
    ),
    get(
        "/models/{sha256}/against/{other}",
        "positions that decided a net's gauntlet against another net",
        play.DecisivePositionsResponse,
    ),
    get("/play", "the games that people are playing on this node", play.LiveGamesResponse, READERS),
    get("/play/players", "the players available for a configuration on this node", play.PlayersResponse, READERS, GAME),
    Route(
        "POST",
        "/play",
        READERS,
        "start a game on this node, optionally from a position of a recorded one; "
        "`who` is `person`, `champion`, `expert`, a digest, a built-in player or a level such as `level:beginner`",
        play.PlayState,
        NewGameRequest,
    ),
    get(
        "/play/{id}", "a game in progress; repeat the request while `thinking` is true", play.PlayState, READERS, PLIES
    ),
    Route(
        "POST",
        "/play/{id}/ply",
        READERS,
        "play one of the legal plies; 409 if `changes` is given and is not that of the game's present state",
        play.PlayState,
        PlyRequest,
    ),
    Route(
        "POST",
        "/play/{id}/undo",
        READERS,
        "undo the last choice in the current turn",
        play.PlayState,
        GameActionRequest,
    ),
    Route(
        "POST",
        "/play/{id}/takeback",
        READERS,
        "undo the human player's last turn and all later moves",
        play.PlayState,
        GameActionRequest,
    ),
    Route(
        "POST",
        "/play/{id}/resign",
        READERS,
        "resign the game for the person whose turn it is",
        play.PlayState,
        GameActionRequest,
    ),
    Route(
        "POST",
        "/play/{id}/hint",
        READERS,
        "search the current position for the best plies",
        play.HintResponse,
        GameActionRequest,
    ),
    Route("POST", "/play/{id}/save", READERS, "a finished game as /games lists it", play.GameRow, EmptyBody),
    Route("DELETE", "/play/{id}", READERS, "discard a game in progress", play.PlayEndResponse),
    get("/lessons", "the lessons, with the rules that they teach", play.LessonsResponse),
    Route(
        "POST",
        "/lessons/{id}",
        READERS,
        "a lesson's state after the given plies, and whether they solve it",
        play.LessonState,
        LessonPliesRequest,
    ),
    Route(
        "POST",
        "/reviews/{id}",
        READERS,
        "win chances and the worst mistakes in a finished game; repeat the request until `progress` is 1",
        play.ReviewResponse,
        EmptyBody,
    ),
    Route(
        "POST",
        "/puzzles/{id}",
        READERS,
        "the puzzles in a finished game; repeat the request until `progress` is 1",
        play.PuzzlesResponse,
        EmptyBody,
    ),
    *MOVE_ROUTES,
    get("/champions/{sha256}", "the file of a current champion, for `ringrift serve --follow`", None, READERS),
)
