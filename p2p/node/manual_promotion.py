"""Promotes nets and rolls champions back for `ringrift promote`.

A node that is running in the data folder gets the request; otherwise this process starts a node for the one command.
The net may be any file: this process copies it into the registry, and only its digest is used from there on. With
`http` a remote node gets the request, and the path of the net is one on that node.
"""

import asyncio
import shutil
import signal
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager, suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from managers.events.transition_text import describe_transitions
from managers.jobs.outcome_parser import fit_to_schema, parse_outcome
from managers.jobs.spec_builder import build_job_spec
from managers.local_node import LocalNode
from managers.machine.node_folder import NodeFolder
from managers.pipeline import EVALUATION, REQUESTED_PROMOTIONS, Pipeline
from managers.promotion.net_importer import model_path_for_digest
from managers.promotion.records import DryRunGauntletPlan, PromotionRequest, PromotionResult, RollbackResult
from managers.promotion.results import build_dry_run_job, dry_run_result, plan_gauntlet
from managers.runtime.live_settings import resolve_settings
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.ports import JobMessage
from managers.state.records.tasks import GauntletOutcome, GauntletTask
from managers.state.schema import SCHEMA_NEWEST
from p2p.api.schemas.requests import RollbackRequest
from p2p.client.node_http import NodeHttp
from p2p.client.promotion_client import PromotionClient, ShowMessage, make_promotion_client
from p2p.node.data_folder import open_stopped_node_state
from p2p.node.http_server import log_outcome
from p2p.node.monitoring.coordination_log import log_to_folder
from p2p.node.orchestrator import run_node_without_http
from p2p.transport.client.errors import NodeNotRunningError, NodeRefusal, RequestError
from ringrift_core.config.schema import Settings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import EXPERTS, expert_net_path, normalize_player_name, require_net_file
from ringrift_core.registry.checkpoint_import import admit_net, register_verified_net
from ringrift_core.storage import make_folder

CONFLICT = "conflict"  # error code for a request to distribute a net that is not champion
T = TypeVar("T")


def resolve_model_argument(path: Path, key: ConfigKey, http: NodeHttp | None) -> Path:
    """The file that the argument of --model means; a node elsewhere, `http`, has its own file of the expert."""
    name = normalize_player_name(str(path))
    if name not in EXPERTS:
        return path
    return expert_net_path(key, name) if http is None else Path(name)


async def promote(
    settings: Settings, request: PromotionRequest, show_message: ShowMessage, http: NodeHttp | None = None
) -> PromotionResult:
    """Promote a net if it passes a gauntlet, or without one if that is forced."""
    if http is None:
        request = await asyncio.to_thread(_register_requested_net, settings, request)
    with suppress(NodeNotRunningError):
        return await make_promotion_client(http, settings.node.data_dir).promote(request, show_message)
    async with _temporary_node(settings, REQUESTED_PROMOTIONS) as pipeline:
        pipeline.node.report_listeners.append(lambda _job, report: _show_gauntlet_progress(show_message, report))
        return await pipeline.promotion.submit_and_wait(request)


def dry_run_promotion(settings: Settings, request: PromotionRequest, show_message: ShowMessage) -> PromotionResult:
    """Play the gauntlet that the net would have to pass, and keep its games; nothing else changes.

    An interrupted gauntlet continues where it stopped.
    """
    from ringrift_core.jobs.gauntlet import run_gauntlet  # noqa: PLC0415 - statistics take a second to import
    from ringrift_core.jobs.spec import GauntletSpec  # noqa: PLC0415
    from ringrift_core.nn.formats.checkpoint import load_checkpoint  # noqa: PLC0415 - torch takes seconds to import

    sha256 = load_checkpoint(Path(request.model_path), request.config_key).sha256
    plan = asyncio.run(_plan_gauntlet(settings, request))
    if sha256 == plan.champion:
        reason = f"{sha256[:16]} is already champion"
        return PromotionResult(game=str(request.config_key), promoted=False, dry_run=True, failure_reason=reason)
    job = build_dry_run_job(plan, sha256, settings.seed)
    folder = NodeFolder(settings.node.data_dir.absolute())
    spec = build_job_spec(job, folder, cores=1, seed=settings.seed)
    assert isinstance(spec, GauntletSpec), "a gauntlet is planned"
    work = folder.dry_run(job.id)
    make_folder(work)
    done: list[JobMessage] = []

    def emit(report: JobMessage) -> None:
        done.append(report) if report["event"] == "done" else _show_gauntlet_progress(show_message, report)

    candidate = Path(request.model_path).absolute()
    run_gauntlet(spec.model_copy(update={"candidate": candidate, "work": work}), emit, lambda: False)
    shutil.rmtree(work, ignore_errors=True)
    outcome = fit_to_schema(parse_outcome(job, done[-1]), SCHEMA_NEWEST)
    assert isinstance(outcome, GauntletOutcome), "a gauntlet was played"
    assert isinstance(job.task, GauntletTask), "a gauntlet is planned"
    return dry_run_result(job.task, outcome)


async def rollback(settings: Settings, request: RollbackRequest, http: NodeHttp | None = None) -> RollbackResult:
    """Make an earlier version champion again and block the present champion."""
    with suppress(NodeNotRunningError):
        return await make_promotion_client(http, settings.node.data_dir).roll_back(request)
    async with _temporary_node(settings, REQUESTED_PROMOTIONS) as node:
        return await node.rollback.rollback_model(request.game, request.to_version, request.reason, request.to_sha256)


async def games_with_champions(settings: Settings, http: NodeHttp | None = None) -> tuple[str, ...]:
    """The configurations that have a champion, which can be rolled back."""
    with suppress(NodeNotRunningError):
        return await make_promotion_client(http, settings.node.data_dir).games_with_champion()
    learners = (await _load_stored_state(settings)).learners.values()
    return tuple(sorted(it.game for it in learners if it.champion is not None))


async def wait_for_champion_install(
    settings: Settings, key: ConfigKey, sha256: str, http: NodeHttp | None = None
) -> str:
    """Wait until all online nodes have installed a champion, or time is up; returns a line that lists them."""
    timeout_s = settings.promotion.distribution_timeout_seconds
    try:
        return await make_promotion_client(http, settings.node.data_dir).wait_until_installed(key, sha256, timeout_s)
    except NodeNotRunningError:
        return "no node is running here, so the net is only in this folder"
    except (RequestError, NodeRefusal) as refusal:
        if refusal.code != CONFLICT:
            raise
        return f"nothing was distributed: {sha256[:16]} is not the champion of {key}"


async def run_or_watch_promotions(
    settings: Settings, interval_s: float, show_message: ShowMessage, http: NodeHttp | None = None
) -> None:
    """Evaluate and promote nets until the task is cancelled.

    If a node is already running, it does that itself: then only print what it promotes, until it stops.
    """
    try:
        await _watch_node_promotions(make_promotion_client(http, settings.node.data_dir), interval_s, show_message)
    except NodeNotRunningError:
        await _run_promotion_node(settings, interval_s, show_message)


def run_interruptible(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine to its end; SIGINT and SIGTERM cancel it, and KeyboardInterrupt is raised."""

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
async def _temporary_node(settings: Settings, duty: frozenset[str]) -> AsyncIterator[Pipeline]:
    """Run a node for this command alone; it writes to the coordination log of the folder, as every node does."""
    log_file = log_to_folder(NodeFolder(settings.node.data_dir.absolute()).logs, debug=settings.monitoring.debug)
    async with run_node_without_http(settings, duty=duty) as whole:
        node = whole.pipeline
        await asyncio.to_thread(log_file.__enter__)
        try:
            node.consensus.on_applied(_log_outcomes)
            yield node
        finally:
            await asyncio.to_thread(log_file.__exit__, None, None, None)


def _log_outcomes(_before: ClusterState, after: ClusterState, result: CommandResult) -> None:
    for outcome in describe_transitions(after, result):
        log_outcome(outcome)


def _register_requested_net(settings: Settings, request: PromotionRequest) -> PromotionRequest:
    """Register the net of a request, which may be any file, in the node's folder; the request then names its digest."""
    folder = NodeFolder(settings.node.data_dir.absolute())
    arguments = folder.models, require_net_file(Path(request.model_path)), request.config_key, datetime.now(UTC)
    net = register_verified_net(*arguments) or admit_net(*arguments)
    return request.model_copy(update={"model_path": model_path_for_digest(net.sha256)})


async def _plan_gauntlet(settings: Settings, request: PromotionRequest) -> DryRunGauntletPlan:
    node = make_promotion_client(None, settings.node.data_dir)
    with suppress(NodeNotRunningError):
        return await node.fetch_gauntlet_plan(request)
    state = await _load_stored_state(settings)
    effective = resolve_settings(settings, state, prefer_local=True)
    learner = state.learner(str(request.config_key))
    return plan_gauntlet(learner, effective, request.gauntlet_games, state.common_search_version)


async def _load_stored_state(settings: Settings) -> ClusterState:
    """The state in a folder in which no node is running; an empty one if none has ever run there."""
    if not NodeFolder(settings.node.data_dir.absolute()).log.exists():
        return ClusterState()
    async with open_stopped_node_state(settings) as consensus:
        return consensus.state


def _show_gauntlet_progress(show_message: ShowMessage, report: JobMessage) -> None:
    if "stage" in report:  # of the rating
        show_message(str(report["stage"]))
    elif report.get("event") == "progress":
        show_message(f"against {report.get('opponent')}: {report.get('wins')} of {report.get('games')} games won")


async def _watch_node_promotions(node: PromotionClient, interval_s: float, show_message: ShowMessage) -> None:
    previous = await node.last_evaluation()
    show_message("a loop is running here and promotes nets that pass (promotion.auto_promote); watching it")
    while True:
        await asyncio.sleep(interval_s)
        try:
            latest = await node.last_evaluation()
        except NodeNotRunningError:
            show_message("the loop has stopped")
            return
        if latest is not None and latest != previous:
            show_message(format_result_summary(latest))
        previous = latest


async def _run_promotion_node(settings: Settings, interval_s: float, show_message: ShowMessage) -> None:
    """Run a node that evaluates and promotes nets, but trains none."""
    async with _temporary_node(settings, EVALUATION) as node:
        node.consensus.on_applied(partial(_show_champion_changes, show_message))
        games = ", ".join(node.node.settings.active_games) or "no game (all are paused)"
        show_message(f"no loop is running here: testing and promoting nets of {games}; press Ctrl-C to stop")
        while True:
            await asyncio.sleep(interval_s)
            show_message(_format_status_line(node.node))


def _show_champion_changes(
    show_message: ShowMessage, _before: ClusterState, after: ClusterState, result: CommandResult
) -> None:
    for outcome in describe_transitions(after, result):
        if outcome.event in {"champion_promoted", "champion_rolled_back"}:
            show_message(f"{outcome.game}: {outcome.text}")


def _format_status_line(node: LocalNode) -> str:
    jobs = [job.id for job in node.consensus.state.jobs.active.values() if job.kind in {"gauntlet", "canary", "rating"}]
    waits = [f"{wait.game}: {wait.subject}: {wait.message}" for wait in node.wait_conditions]
    return "; ".join([f"jobs: {', '.join(jobs) or 'none'}", *waits])


def format_result_summary(result: PromotionResult) -> str:
    """Summarise the result of a promotion in one line."""
    rates = ", ".join(f"{rate:.1%} against {who}" for who, rate in result.win_rates.items())
    verdict = "promoted" if result.promoted else f"not promoted: {result.failure_reason}"
    if result.dry_run:
        failed = f"dry run: would not be promoted: {result.failure_reason}"
        verdict = "dry run: would be promoted" if result.passed else failed
    return f"{result.game} {(result.sha256 or '')[:16]}: {verdict}" + (f" ({rates})" if rates else "")
