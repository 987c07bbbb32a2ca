"""P2POrchestrator and its managers: clients that start and inspect the jobs of a cluster.

    orchestrator = P2POrchestrator()
    config = orchestrator.selfplay_scheduler.pick_weighted_config("gpu-1")
    job = orchestrator.job_manager.run_gpu_selfplay_job("gpu-1", config)

A `node` is a node id, or an object or mapping with `node_id`; with None the leader chooses. A `config` is a key such as
"hex8_2p", or a mapping with `config_key` (or `board_type` and `num_players`) and options. All methods block.
"""

import asyncio
import json
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from managers.deciders.scheduling.selfplay_scheduler import SelfplayJobTargets
from managers.events.catalog import TrainingCompleted
from managers.promotion.net_importer import model_path_for_digest
from managers.promotion.records import PromotionResult, PromotionTicket
from managers.promotion.request_tickets import ticket_number
from managers.report.status_records import NodeStatus
from p2p.api.schemas.pipeline_triggers import CleanupResponse, NodeRankingResponse, NodeScoreAndPlan
from p2p.api.schemas.responses import JobResponse, QueuedJobResponse
from p2p.client.node_http import node_http, quote_path_segment
from p2p.client.promotion import PromotionController
from p2p.client.promotion_client import PROMOTE_PATH
from p2p.client.sync_facade import SyncPlanner
from p2p.membership.member_admin import MemberActionProgress
from p2p.transport.client.errors import NodeRefusal
from ringrift_core.errors import InvalidArgumentError, PreconditionError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.storage import write_atomic

POLL_S = 0.5
REPLICATION_S = 10.0  # time that other nodes get to learn of a job that the leader has queued

Config = str | ConfigKey | Mapping[str, object]


class JobManager:
    """Starts jobs. NodeRefusal says why a node cannot run one."""

    def run_gpu_selfplay_job(self, node: object, config: Config) -> str:
        """Queue `num_games` games (default 100) on a node, on its GPU if it has one. Returns the job id."""
        return _enqueue_job("/admin/selfplay", node, config)

    def run_training(self, node: object, config: Config) -> str:
        """Queue a training run on a node. Returns the job id. Raises InvalidArgumentError if there are too few games.

        With the option `size` the net grows to that size.
        """
        return _enqueue_job("/admin/train", node, config)

    def wait_for_job(self, job: str, timeout: float | None = None) -> JobResponse:
        """Wait until a job has ended, and return it. Raises TimeoutError after `timeout` seconds."""
        started_at = time.monotonic()
        while True:
            details = fetch_job(job)
            if details.ended_at is not None:
                return details
            if timeout is not None and time.monotonic() - started_at >= timeout:
                raise TimeoutError(f"{job} has not ended after {timeout:g} s: {details.why}")
            time.sleep(POLL_S)

    def cleanup_completed_jobs(self) -> tuple[str, ...]:
        """Delete the node's folders of finished jobs, except the latest ones. Returns their names."""
        return node_http().post("/admin/jobs/cleanup", CleanupResponse, {}).removed


class SelfplayScheduler:
    """Shows the selfplay that the leader plans for a node."""

    def pick_weighted_config(self, node: object = None) -> str | None:
        """Return the configuration that a node should play next. Returns None if all games are paused."""
        return _fetch_node_schedule(node).next_config

    def get_hybrid_job_targets(self, node: object = None) -> SelfplayJobTargets:
        """Return how many selfplay jobs a node should run on its GPUs and on its other cores."""
        schedule = _fetch_node_schedule(node)
        return SelfplayJobTargets(gpu=schedule.gpu_jobs, cpu=schedule.cpu_jobs)


class TrainingCoordinator:
    """Starts training runs and promotes their nets."""

    def dispatch_training_job(self, config_key: Config, node: object = None) -> str:
        """Queue a training run, as `JobManager.run_training` does."""
        return JobManager().run_training(node, config_key)

    def handle_training_completion(self, job: str | JobResponse | TrainingCompleted) -> PromotionResult:
        """Wait for a training run, have its net play the gauntlet, and promote it if it passes.

        A net that already has a verdict is not tested again. Raises PreconditionError if the job ends without a net.
        """
        job_id: str | None
        if isinstance(job, str):
            job_id = job
        elif isinstance(job, JobResponse):
            job_id = job.id
        else:
            job_id = job.job_id
        if job_id is None:
            raise InvalidArgumentError(
                "the event has no job_id; for a net that was trained elsewhere, use trigger_promotion"
            )
        if fetch_job(job_id).kind != "training":
            raise InvalidArgumentError(f"{job_id} is not a training job")

        run = JobManager().wait_for_job(job_id)
        if run.outcome is None:
            raise PreconditionError(f"{job_id} ended without a net: {run.why}")
        candidate = str(run.outcome["candidate"])
        return _fetch_gauntlet_verdict(candidate) or _gate_and_promote_blocking(candidate, ConfigKey.parse(run.game))


class RemoteNodeSelector:
    """Shows how the leader ranks the nodes for a `selfplay` or `training` job, by default one of the first game."""

    def rank_nodes(self, kind: str = "selfplay", config_key: str | None = None) -> tuple[NodeScoreAndPlan, ...]:
        """Return all nodes, the best first."""
        query = {"kind": kind}
        if config_key is not None:
            query["game"] = config_key
        return node_http().get("/admin/scheduling", NodeRankingResponse, query).nodes

    def select_best_node(self, kind: str = "selfplay", config_key: str | None = None) -> str | None:
        """Return the id of the best node. Returns None if no node can take the job."""
        return next((node.node_id for node in self.rank_nodes(kind, config_key) if not node.unfit), None)


class StateManager:
    """Reads the replicated state. The cluster itself stores every change before it takes effect."""

    def get_cluster_epoch(self) -> int:
        """Return a number that grows with every new leader."""
        return node_http().get("/status", NodeStatus).epoch

    def load_state(self) -> dict[str, object]:
        """Return the current state, for inspection: its fields may change between releases."""
        state: dict[str, object] = json.loads(node_http().request("GET", "/admin/state"))
        return state

    def save_state(self, path: str | Path = "cluster_state.json") -> Path:
        """Write a copy of the current state to a file, and return its path."""
        write_atomic(Path(path), node_http().request("GET", "/admin/state"))
        return Path(path)


class P2POrchestrator:
    """The six managers of the node in this process, or of the one at RINGRIFT_P2P_URL."""

    def __init__(self) -> None:
        self.job_manager = JobManager()
        self.selfplay_scheduler = SelfplayScheduler()
        self.training_coordinator = TrainingCoordinator()
        self.sync_planner = SyncPlanner()
        self.node_selector = RemoteNodeSelector()
        self.state_manager = StateManager()


def unretire(node: object) -> MemberActionProgress:
    """Let a drained or paused node accept jobs again. One that was only offline does so by itself."""
    return node_http().post(f"/admin/nodes/{quote_path_segment(_parse_node_id(node))}/resume", MemberActionProgress, {})


def fetch_job(job: str) -> JobResponse:
    """Fetch the details of a job. If the node does not know the job yet, wait up to REPLICATION_S for it."""
    deadline = time.monotonic() + REPLICATION_S
    while True:
        try:
            return node_http().get(f"/jobs/{quote_path_segment(job)}", JobResponse)
        except NodeRefusal as refusal:
            if refusal.status != 404 or time.monotonic() >= deadline:
                raise
        time.sleep(POLL_S)


def _parse_node_id(node: object) -> str:
    node_id = node.get("node_id") if isinstance(node, Mapping) else getattr(node, "node_id", node)
    if not isinstance(node_id, str) or not node_id:
        raise InvalidArgumentError(f"{node!r:.100} is not a node; pass a node id, or an object with `node_id`")
    return node_id


def _enqueue_job(path: str, node: object, config: Config) -> str:
    body: dict[str, object] = dict(config) if isinstance(config, Mapping) else {"config_key": config}
    if "config_key" in body:
        key = ConfigKey.parse_typed(str(body.pop("config_key")))
        body |= {"board_type": key.board_type, "num_players": key.players}
    if node is not None:
        body["node"] = _parse_node_id(node)
    return node_http().post(path, QueuedJobResponse, body).job


def _fetch_node_schedule(node: object) -> NodeScoreAndPlan:
    node_id = None if node is None else _parse_node_id(node)
    for schedule in RemoteNodeSelector().rank_nodes():
        if node_id in {None, schedule.node_id}:
            return schedule
    raise InvalidArgumentError(f"unknown node {node_id}; `ringrift nodes` lists them")


def _fetch_gauntlet_verdict(candidate: str) -> PromotionResult | None:
    try:
        result = node_http().get(f"{PROMOTE_PATH}/{ticket_number(candidate)}", PromotionTicket).result
    except NodeRefusal as refusal:
        if refusal.status != 404:
            raise
        return None
    return result if result is not None and (result.promoted or result.win_rates) else None


def _gate_and_promote_blocking(candidate: str, key: ConfigKey) -> PromotionResult:
    model_path = model_path_for_digest(candidate)
    promotion = PromotionController().evaluate_and_promote(model_path, key.board_type, key.players)
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        pass
    else:
        with ThreadPoolExecutor(1) as executor:  # event loops cannot be nested
            return executor.submit(asyncio.run, promotion).result()
    return asyncio.run(promotion)
