"""`ringrift promote --daemon`: evaluates and promotes nets, or watches a running node do so."""

import asyncio
from functools import partial

from managers.events.transition_text import describe_transitions
from managers.local_node import LocalNode
from managers.pipeline import EVALUATION
from managers.state.cluster_state import ClusterState, CommandResult
from p2p.cli.promotion.operations import find_running_node, run_temporary_node
from p2p.cli.views.promotion import format_result_summary
from p2p.client.node_http import NodeHttp
from p2p.client.promotion_client import PromotionClient, ShowMessage
from p2p.transport.client.errors import NodeNotRunningError
from ringrift_core.config.schema import Settings


async def run_or_watch_promotions(
    settings: Settings, interval_s: float, show_message: ShowMessage, http: NodeHttp | None = None
) -> None:
    """Evaluate and promote nets until the task is cancelled.

    If a node is already running, it does this work itself. In that case, only print its results until it stops.
    """
    client = await find_running_node(settings, http)
    if client is None:
        await _run_promotion_node(settings, interval_s, show_message)
    else:
        await _watch_node_promotions(client, interval_s, show_message)


async def _watch_node_promotions(node: PromotionClient, interval_s: float, show_message: ShowMessage) -> None:
    previous_result = await node.last_evaluation()
    show_message("a loop is running here and promotes nets that pass (promotion.auto_promote); watching it")
    while True:
        await asyncio.sleep(interval_s)
        try:
            latest_result = await node.last_evaluation()
        except NodeNotRunningError:
            if not node.is_local:
                raise
            show_message("the loop has stopped")
            return
        if latest_result is not None and latest_result != previous_result:
            show_message(format_result_summary(latest_result))
        previous_result = latest_result


async def _run_promotion_node(settings: Settings, interval_s: float, show_message: ShowMessage) -> None:
    """Run a node that evaluates and promotes nets, but trains none."""
    async with run_temporary_node(settings, EVALUATION) as pipeline:
        pipeline.consensus.on_applied(partial(_show_champion_changes, show_message))
        games = ", ".join(pipeline.node.settings.active_games) or "no game (all are paused)"
        show_message(f"no loop is running here: testing and promoting nets of {games}; press Ctrl-C to stop")
        while True:
            await asyncio.sleep(interval_s)
            show_message(_format_status_line(pipeline.node))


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
