"""`ringrift promote --dry-run` for a local folder: plays the gauntlet in this process, and promotes nothing."""

import asyncio
import shutil
from pathlib import Path

from managers.jobs.outcome_parser import parse_outcome
from managers.jobs.spec_builder import build_job_spec
from managers.machine.node_folder import NodeFolder
from managers.promotion.records import DryRunGauntletPlan, PromotionRequest, PromotionResult
from managers.promotion.results import build_dry_run_job, dry_run_result, plan_gauntlet
from managers.runtime.live_settings import resolve_settings
from managers.state.cluster_state import ClusterState
from managers.state.ports import JobMessage
from managers.state.records.tasks import GauntletOutcome, GauntletTask
from p2p.cli.promotion.operations import find_running_node, show_gauntlet_progress
from p2p.client.promotion_client import ShowMessage
from p2p.node.data_folder import open_stopped_node_state
from ringrift_core.config.schema import Settings
from ringrift_core.storage import make_folder


def dry_run_promotion(settings: Settings, request: PromotionRequest, show_message: ShowMessage) -> PromotionResult:
    """Play the gauntlet that the net would have to pass, and keep its games. Nothing else changes.

    An interrupted gauntlet continues where it stopped.
    """
    from ringrift_core.jobs.gauntlet import run_gauntlet  # statistics take a second to import
    from ringrift_core.jobs.spec import GauntletSpec
    from ringrift_core.nn.formats.checkpoint import load_checkpoint  # torch takes seconds to import

    sha256 = load_checkpoint(Path(request.model_path), request.config_key).sha256
    plan = asyncio.run(_plan_gauntlet(settings, request))
    if sha256 == plan.champion:
        reason = f"{sha256[:16]} is already champion"
        return PromotionResult(game=str(request.config_key), promoted=False, dry_run=True, failure_reason=reason)

    # Build the job spec as a node would, but run it in this process, in a scratch folder.
    job = build_dry_run_job(plan, sha256, settings.seed)
    folder = NodeFolder(settings.node.data_dir.absolute())
    spec = build_job_spec(job, folder, cores=1, seed=settings.seed)
    assert isinstance(spec, GauntletSpec), "a gauntlet is planned"
    work_folder = folder.dry_run(job.id)
    make_folder(work_folder)

    final_reports: list[JobMessage] = []

    def emit(report: JobMessage) -> None:
        if report["event"] == "done":
            final_reports.append(report)
        else:
            show_gauntlet_progress(show_message, report)

    candidate = Path(request.model_path).absolute()
    run_gauntlet(spec.model_copy(update={"candidate": candidate, "work": work_folder}), emit, lambda: False)
    shutil.rmtree(work_folder, ignore_errors=True)

    outcome = parse_outcome(job, final_reports[-1])
    assert isinstance(outcome, GauntletOutcome), "a gauntlet was played"
    assert isinstance(job.task, GauntletTask), "a gauntlet is planned"
    return dry_run_result(job.task, outcome)


async def _plan_gauntlet(settings: Settings, request: PromotionRequest) -> DryRunGauntletPlan:
    client = await find_running_node(settings, None)
    if client is not None:
        return await client.fetch_gauntlet_plan(request)
    state = await _load_stored_state(settings)
    effective_settings = resolve_settings(settings, state, prefer_local=True)
    learner = state.learner(str(request.config_key))
    return plan_gauntlet(learner, effective_settings, request.gauntlet_games, state.search_version)


async def _load_stored_state(settings: Settings) -> ClusterState:
    """Read the state of a stopped node. It is empty if no node has ever run in the folder."""
    if not NodeFolder(settings.node.data_dir.absolute()).log.exists():
        return ClusterState()
    async with open_stopped_node_state(settings) as consensus:
        return consensus.state
