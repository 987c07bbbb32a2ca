"""Promotes nets and rolls champions back for `ringrift promote`.

A promotion has two steps: add the net, then promote it by its digest. The request goes to the node at `http`, or else
to the node in the data folder. If none is running there, this process runs one for the command.
"""

import asyncio
import signal
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from managers.events.transition_text import describe_transitions
from managers.machine.node_folder import NodeFolder
from managers.pipeline import REQUESTED_PROMOTIONS, Pipeline
from managers.promotion.net_importer import VERSION, model_path_for_digest
from managers.promotion.records import PromotionRequest, PromotionResult, RollbackResult
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.ports import JobMessage
from p2p.api.schemas.requests import RollbackRequest
from p2p.client.nets import NetClient
from p2p.client.node_http import NodeHttp
from p2p.client.promotion_client import PromotionClient, ShowMessage, make_promotion_client
from p2p.node.http_server import log_outcome
from p2p.node.monitoring.coordination_log import log_to_folder
from p2p.node.orchestrator import run_node_without_http
from p2p.transport.client.errors import RequestError
from p2p.transport.client.unix_socket import is_node_running
from ringrift_core.config.schema import Settings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import require_net_file
from ringrift_core.registry.checkpoint_import import admit_net, register_verified_net

CONFLICT = "conflict"  # error code for a request to distribute a net that is not champion


async def promote(
    settings: Settings, request: PromotionRequest, show_message: ShowMessage, http: NodeHttp | None = None
) -> PromotionResult:
    """Promote a net if it passes a gauntlet, or without a gauntlet if the request forces that."""
    sha256 = await _add_net(settings, request, http)
    request = request.model_copy(update={"model_path": model_path_for_digest(sha256)})

    client = await find_running_node(settings, http)
    if client is not None:
        return await client.promote(request, show_message)
    async with run_temporary_node(settings, REQUESTED_PROMOTIONS) as pipeline:
        pipeline.node.report_listeners.append(lambda _job, report: show_gauntlet_progress(show_message, report))
        return await pipeline.promotion.submit_and_wait(request)


async def rollback(settings: Settings, request: RollbackRequest, http: NodeHttp | None = None) -> RollbackResult:
    """Make an earlier version champion again and block the present champion."""
    client = await find_running_node(settings, http)
    if client is not None:
        return await client.roll_back(request)
    async with run_temporary_node(settings, REQUESTED_PROMOTIONS) as pipeline:
        return await pipeline.rollback.rollback_model(
            request.game, request.to_version, request.reason, request.to_sha256
        )


async def wait_for_champion_install(
    settings: Settings, key: ConfigKey, sha256: str, http: NodeHttp | None = None
) -> str:
    """Wait until all online nodes have installed a champion, or time is up. Returns a line that lists them."""
    client = await find_running_node(settings, http)
    if client is None:
        return "no node is running here, so the net is only in this folder"
    try:
        return await client.wait_until_installed(key, sha256, settings.promotion.distribution_timeout_seconds)
    except RequestError as refusal:
        if refusal.code != CONFLICT:
            raise
        return f"nothing was distributed: {sha256[:16]} is not the champion of {key}"


async def find_running_node(settings: Settings, http: NodeHttp | None) -> PromotionClient | None:
    """Return a client for the node at `http`, or else in the data folder. Returns None if that folder has none."""
    data_dir = settings.node.data_dir
    if http is None and not await asyncio.to_thread(is_node_running, data_dir):
        return None
    return make_promotion_client(http, data_dir)


def run_interruptible[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine to its end. SIGINT and SIGTERM cancel it, and KeyboardInterrupt is raised."""

    async def main() -> T:
        task = asyncio.current_task()
        assert task is not None, "it runs in a task"
        with suppress(NotImplementedError):  # some systems have no signal handlers in asyncio
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
        return await work

    try:
        return asyncio.run(main())
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None


@asynccontextmanager
async def run_temporary_node(settings: Settings, duty: frozenset[str]) -> AsyncIterator[Pipeline]:
    """Run a node for this command alone. Like every node, it writes to the coordination log of its folder.

    It has no HTTP server, because the services that come with one would prune files and make backups by this
    command's settings.
    """
    log_file = log_to_folder(NodeFolder(settings.node.data_dir.absolute()).logs, debug=settings.monitoring.debug)
    async with run_node_without_http(settings, duty=duty) as node:
        pipeline = node.pipeline
        await asyncio.to_thread(log_file.__enter__)
        try:
            pipeline.consensus.on_applied(_log_outcomes)
            yield pipeline
        finally:
            await asyncio.to_thread(log_file.__exit__, None, None, None)


def _log_outcomes(_before: ClusterState, after: ClusterState, result: CommandResult) -> None:
    for outcome in describe_transitions(after, result):
        log_outcome(outcome)


async def _add_net(settings: Settings, request: PromotionRequest, http: NodeHttp | None) -> str:
    """Add the net of a request and return its digest. With `http`, the request names a file on that node."""
    if http is None:
        return await asyncio.to_thread(_register_local_file, settings, Path(request.model_path), request.config_key)
    digest_path = VERSION.fullmatch(request.model_path)
    if digest_path is not None:  # it was uploaded, or the cluster already has it
        return digest_path[1]
    net = await asyncio.to_thread(NetClient(http).add_node_file, request.model_path, str(request.config_key))
    return net.sha256


def _register_local_file(settings: Settings, path: Path, key: ConfigKey) -> str:
    """Validate a net, copy it into the registry of the data folder, and return its digest."""
    models = NodeFolder(settings.node.data_dir.absolute()).models
    file = require_net_file(path)
    now = datetime.now(UTC)
    net = register_verified_net(models, file, key, now) or admit_net(models, file, key, now)
    return net.sha256


def show_gauntlet_progress(show_message: ShowMessage, report: JobMessage) -> None:
    """Show the progress that a gauntlet or a rating job has reported."""
    if "stage" in report:  # a rating job
        show_message(str(report["stage"]))
    elif report.get("event") == "progress":
        show_message(f"against {report.get('opponent')}: {report.get('wins')} of {report.get('games')} games won")
