"""The routes below /admin."""

from managers.experiments.schemas import AdoptRequest, ExperimentReport, ExperimentRequest
from managers.promotion.records import PromotionTicket, RollbackResult
from managers.rental.cost_report import BudgetChangeRequest, CostReport
from managers.report.learning.records import ModelRow
from p2p.api.route_spec import GAME, QueryParam, Route, get, post
from p2p.api.schemas import cluster_settings, nets, pipeline_triggers, requests, responses
from p2p.api.schemas.cluster_settings import ConfigChangeResult, GameListChangeRequest, UndoRevisionRequest
from p2p.api.schemas.requests import EmptyBody, PromoteRequest, RollbackRequest
from p2p.api.schemas.responses import DaemonResponse, PromotionsResponse, SyncPlanResponse
from p2p.api.schemas.rollbacks import RollbacksResponse
from p2p.auth.principals import ADMINS, WATCHERS
from p2p.membership.join.guest_tokens import CreateTokensRequest, TokensResponse
from p2p.membership.member_admin import MemberActionProgress, PauseDurationRequest
from p2p.notify.schemas import NotificationTestReport
from ringrift_core.config.settings_sections import RollbackSettings

THRESHOLDS = tuple(
    QueryParam(name, f"default: the setting `rollback.{name}`")
    for name in RollbackSettings.model_fields
    if name != "enabled"
)

ADMIN_ROUTES = (
    post(
        "/admin/jobs/{id}/cancel",
        "cancel a job; `why` says what is kept and what the cluster does next",
        requests.CancelJobRequest,
        responses.JobResponse,
    ),
    post(
        "/admin/uploads",
        "start to upload a net of at most 1 GiB to this node",
        nets.StartUploadRequest,
        nets.UploadStatus,
        status=201,
        forwarded=False,
    ),
    Route(
        "POST",
        "/admin/uploads/{id}",
        ADMINS,
        "send the next chunk: raw bytes, at most 1 MiB",
        nets.UploadStatus,
        queries=(QueryParam("offset", "position of these bytes in the file", number=True),),
        body_bytes_max=nets.CHUNK_BYTES_MAX,
        binary=True,
    ),
    post(
        "/admin/uploads/{id}/complete",
        "validate the file, which is deleted if it is invalid; repeat until `done`",
        EmptyBody,
        nets.UploadStatus,
        forwarded=False,
    ),
    Route("DELETE", "/admin/uploads/{id}", ADMINS, "cancel an upload", nets.UploadStatus),
    post(
        "/admin/models",
        "add a net on this node to the cluster, without testing it; repeat until `done`",
        nets.AddNetRequest,
        nets.NetTransferStatus,
    ),
    post("/admin/models/{sha256}/label", "set the name or the note of a net", nets.LabelRequest, ModelRow),
    post(
        "/admin/models/{sha256}/dry-run",
        "queue a gauntlet that promotes nothing",
        nets.DryRunGauntletRequest,
        responses.QueuedJobResponse,
        status=202,
    ),
    get(
        "/admin/promote", "promotion requests, and the latest evaluation", PromotionsResponse, WATCHERS, forwarded=True
    ),
    get("/admin/promote/{number}", "one promotion request and its result", PromotionTicket, WATCHERS, forwarded=True),
    post(
        "/admin/promote",
        "test a net and promote it if it passes; with `dry_run`, only report which games would be played",
        PromoteRequest,
        PromotionTicket,
        status=202,
        others=((200, responses.GauntletPlanResponse),),
    ),
    post(
        "/admin/distribute-model",
        "which nodes have the champion's net; with `force`, make another net the champion "
        "(a rollback for a former champion, otherwise a promotion)",
        requests.DistributeRequest,
        responses.ChampionInstallsResponse,
        others=((200, RollbackResult), (202, PromotionTicket)),
    ),
    get("/admin/rollback", "rollbacks, newest first", RollbacksResponse, WATCHERS),
    get(
        "/admin/rollback/{game}",
        "whether the champion should be rolled back",
        responses.ShouldRollbackResponse,
        WATCHERS,
        THRESHOLDS,
    ),
    post("/admin/rollback", "restore a former champion", RollbackRequest, RollbackResult),
    post(
        "/admin/rollback/{game}/baseline",
        "record the production net's metrics as its baseline",
        requests.RollbackBaselineRequest,
        responses.RollbackBaselineResponse,
        forwarded=False,
    ),
    post(
        "/admin/train",
        "train a configuration's net now, or grow it to a larger `size`; with `node`, only there",
        requests.TrainRequest,
        responses.QueuedJobResponse,
        status=202,
    ),
    post(
        "/admin/selfplay",
        "play a number of selfplay games on a node; default: on the best one",
        pipeline_triggers.SelfplayRequest,
        responses.QueuedJobResponse,
        status=202,
    ),
    get(
        "/admin/scheduling",
        "the nodes ranked for a job, with their selfplay targets and next configuration",
        pipeline_triggers.NodeRankingResponse,
        WATCHERS,
        (*GAME, QueryParam("kind", "selfplay (default) or training")),
        forwarded=True,
    ),
    post(
        "/admin/jobs/cleanup",
        "delete this node's folders of finished jobs, except the latest 50",
        EmptyBody,
        pipeline_triggers.CleanupResponse,
        forwarded=False,
    ),
    post(
        "/admin/export",
        "collect the replay window from all nodes as NPZ shards in this node's `exports/GAME`",
        pipeline_triggers.ExportRequest,
        pipeline_triggers.ExportResponse,
        forwarded=False,
    ),
    get("/admin/sync", "the files that this node plans to fetch from other nodes", SyncPlanResponse, WATCHERS),
    post(
        "/admin/sync",
        "fetch this node's missing files from other nodes now: `games`, `models` or `all`",
        requests.SyncRequest,
        responses.SyncResponse,
        forwarded=False,
    ),
    get("/admin/state", "the replicated state as it is stored, for backups; not for other programs", None, WATCHERS),
    post(
        "/admin/config",
        "set and unset cluster-wide settings in one step; an invalid value changes nothing",
        cluster_settings.ConfigChangeRequest,
        ConfigChangeResult,
    ),
    post(
        "/admin/config/undo",
        "revert one revision of the cluster-wide settings",
        UndoRevisionRequest,
        ConfigChangeResult,
    ),
    post("/admin/config/games", "add, pause, resume or remove a game", GameListChangeRequest, ConfigChangeResult),
    post("/admin/experiments", "start an experiment, or only plan it", ExperimentRequest, ExperimentReport),
    post("/admin/experiments/{id}/cancel", "end an experiment without a verdict", EmptyBody, ExperimentReport),
    post("/admin/experiments/{id}/adopt", "apply a variant's settings", AdoptRequest, ConfigChangeResult),
    post("/admin/experiments/{id}/undo", "revert an adoption", EmptyBody, ConfigChangeResult),
    post("/admin/halt", "stop all jobs and start no new ones", requests.HaltRequest, responses.CommandResponse),
    post("/admin/resume", "allow jobs again after a halt", EmptyBody, responses.CommandResponse),
    post(
        "/admin/notify/test",
        "post a test message to this node's notification URLs",
        EmptyBody,
        NotificationTestReport,
        forwarded=False,
    ),
    post(
        "/admin/nodes/{node}/drain",
        "drain a node: assign it no new jobs, let its jobs finish, and copy the files that exist nowhere else to other "
        "nodes; repeat until `done`, then the machine can be switched off",
        EmptyBody,
        MemberActionProgress,
    ),
    post(
        "/admin/nodes/{node}/pause",
        "pause a node so that its owner can use its GPUs and cores; a node can pause itself without a leader",
        PauseDurationRequest,
        MemberActionProgress,
    ),
    post("/admin/nodes/{node}/resume", "resume a drained or paused node", EmptyBody, MemberActionProgress),
    post(
        "/admin/nodes/{node}/remove",
        "remove a node and its key; a voter first hands its vote to another node; repeat until `done`",
        EmptyBody,
        MemberActionProgress,
    ),
    get(
        "/admin/tokens",
        "tokens of nodes that have not joined yet, and view-only tokens",
        TokensResponse,
        WATCHERS,
        forwarded=True,
    ),
    post(
        "/admin/tokens",
        "create tokens that each let one guest machine join, or, with `look`, view-only dashboard tokens; "
        "to revoke one, remove its node",
        CreateTokensRequest,
        TokensResponse,
    ),
    post(
        "/admin/budget",
        "set the budget for rented machines, and which ones to rent; `end_all` destroys them all, and a later "
        "request without it resumes renting",
        BudgetChangeRequest,
        CostReport,
        forwarded=False,
    ),
    get("/admin/daemons", "the services running on this node", responses.DaemonsResponse, WATCHERS),
    post(
        "/admin/daemons/{name}/{action}", "start, stop or restart a service", EmptyBody, DaemonResponse, forwarded=False
    ),
)
