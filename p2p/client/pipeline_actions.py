"""Functions that start a pipeline step on request. The loop also runs these steps automatically.

Each call waits until its step is done. An exception means that the step could not start; a result without `success`
means that it failed. `iteration` is accepted and ignored, because the loop does not run in iterations.
"""

import asyncio
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass

from pydantic import ValidationError

from managers.promotion.records import PromotionResult
from managers.state.records.jobs import JobStatus
from p2p.api.schemas.pipeline_triggers import EXPORT_S, ExportResponse
from p2p.api.schemas.responses import JobResponse, QueuedJobResponse, SyncResponse
from p2p.client.attached import get_in_process_node
from p2p.client.node_http import node_http
from p2p.client.orchestrator import fetch_job
from p2p.client.promotion import PromotionController
from p2p.client.sync_facade import SyncFacade
from ringrift_core.errors import RingriftError
from ringrift_core.game.config_key import ConfigKey

RINGRIFT = (sys.executable, "-P", "-c", "from p2p.cli.main import main; main()")
PROMOTE = (*RINGRIFT, "promote", "--dry-run", "--json")
POLL_S = 2.0  # pause between two polls of a job


@dataclass(frozen=True, slots=True)
class ActionResult[ResultT: (PromotionResult, SyncResponse, JobResponse, ExportResponse)]:
    """The result of a step."""

    success: bool
    duration_seconds: float
    error: str | None
    result: ResultT


async def trigger_data_sync(
    board_type: str, num_players: int, iteration: int = 0, *, monotonic: Callable[[], float] = time.monotonic
) -> ActionResult[SyncResponse]:
    """Fetch the games that this node lacks from other nodes."""
    del iteration
    started = monotonic()
    response = await SyncFacade().sync_games(str(ConfigKey(board_type, num_players)))
    error = None if response.success else "; ".join(response.problems) or "the node is still fetching files"
    return ActionResult(response.success, monotonic() - started, error, response)


async def trigger_npz_export(
    board_type: str, num_players: int, iteration: int = 0, *, monotonic: Callable[[], float] = time.monotonic
) -> ActionResult[ExportResponse]:
    """Collect the replay window from all nodes as NPZ shards in `result.output_path`, a folder on the node.

    It replaces the previous export. `ringrift train` reads such a folder; the cluster's own training needs none.
    Games of the last few seconds, which the cluster has not counted yet, may be missing.
    """
    del iteration
    started = monotonic()
    http = node_http().with_timeout(EXPORT_S)
    body = {"board_type": board_type, "num_players": num_players}
    export = await asyncio.to_thread(http.post, "/admin/export", ExportResponse, body)
    return ActionResult(not export.problems, monotonic() - started, "; ".join(export.problems) or None, export)


async def trigger_training(
    board_type: str, num_players: int, iteration: int = 0, *, monotonic: Callable[[], float] = time.monotonic
) -> ActionResult[JobResponse]:
    """Train a net now, whether or not enough new games have arrived.

    Raises NodeRefusal if a training run is under way.
    """
    del iteration
    started = monotonic()
    body = {"board_type": board_type, "num_players": num_players}
    queued = await asyncio.to_thread(node_http().post, "/admin/train", QueuedJobResponse, body)
    while True:
        job = await asyncio.to_thread(fetch_job, queued.job)
        if job.ended_at is not None:
            break
        await asyncio.sleep(POLL_S)
    success = job.status == JobStatus.SUCCEEDED
    error = None if success else f"{job.id} {job.status}: {job.reason}"
    return ActionResult(success, monotonic() - started, error, job)


async def trigger_evaluation(
    model_path: str,
    board_type: str,
    num_players: int,
    gauntlet_games: int | None = None,
    *,
    iteration: int = 0,
    monotonic: Callable[[], float] = time.monotonic,
) -> ActionResult[PromotionResult]:
    """Play the gauntlet that a net would have to pass now, in a separate process, and promote nothing.

    Runs `ringrift promote --dry-run` for the node in this folder, or in this process. Raises RingriftError if it cannot
    play.
    """
    del iteration
    started = monotonic()
    node = get_in_process_node()
    args = ["--model", model_path, "--board-type", board_type, "--num-players", str(num_players)]
    if gauntlet_games is not None:
        args += ["--games", str(gauntlet_games)]
    if node is not None:
        args += ["--data-dir", str(node.folder)]

    process = await asyncio.create_subprocess_exec(  # noqa: TID251 - the command needs the admin token
        *PROMOTE, *args, stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )  # fmt: skip
    try:
        stdout, stderr = await process.communicate()
    finally:
        if process.returncode is None:
            process.terminate()

    try:
        result = PromotionResult.model_validate_json(stdout)
    except ValidationError:
        lines = stderr.decode(errors="replace").strip().splitlines() or [f"exit code {process.returncode}"]
        raise RingriftError(lines[-1]) from None
    return ActionResult(result.passed, monotonic() - started, result.failure_reason, result)


async def trigger_promotion(
    model_path: str,
    board_type: str,
    num_players: int,
    gauntlet_games: int | None = None,
    *,
    iteration: int = 0,
    monotonic: Callable[[], float] = time.monotonic,
) -> ActionResult[PromotionResult]:
    """Evaluate a net and promote it if it passes. Raises the errors of `PromotionController.evaluate_and_promote`."""
    del iteration
    started = monotonic()
    result = await PromotionController().evaluate_and_promote(model_path, board_type, num_players, gauntlet_games)
    return ActionResult(result.promoted, monotonic() - started, result.failure_reason, result)
