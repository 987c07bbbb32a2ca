"""Handlers that queue selfplay on a chosen node, show how the leader ranks nodes, and clean up job folders."""

import asyncio
from collections import Counter

from aiohttp import web

from managers.deciders.audit.trust import TrustPolicy
from managers.deciders.scheduling.capacity import usable_gpus
from managers.deciders.scheduling.node_selector import NodeSelector, RankedNode
from managers.deciders.scheduling.queue_populator import SELFPLAY_PRIORITY
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.state.commands import Enqueue
from managers.state.records.jobs import Job
from managers.state.schema import require_schema
from p2p.api.answers import QueuedJobResponse
from p2p.api.cluster_api import parse_choice, parse_game_param
from p2p.api.forms import EmptyBody
from p2p.api.node_facade import NodeFacade
from p2p.api.scheduling_records import CleanupResponse, NodeSchedule, SchedulingResponse, SelfplayRequest
from p2p.net.errors import RequestError, parse_request_body
from p2p.net.json_answer import Handlers, json_response
from ringrift_core.game.config_key import ConfigKey

REQUESTED_PRIORITY = SELFPLAY_PRIORITY + 1  # before the loop's selfplay, after all other jobs


def scheduling_handlers(node: NodeFacade) -> Handlers:
    """The handlers, by route."""

    async def selfplay(request: web.Request) -> web.Response:
        body = await parse_request_body(request, SelfplayRequest)
        game = str(ConfigKey(body.board_type, body.num_players))
        if game not in node.settings.games:
            raise RequestError(f"this cluster does not train {game}; add it to the setting `games` first", 409)
        return await enqueue_job(
            node, pin_job_to_node(node, _build_selfplay_job(node, game, body.num_games), body.node)
        )

    async def scheduling(request: web.Request) -> web.Response:
        game = parse_game_param(request) or node.settings.games[0]
        is_training = parse_choice(request, "kind", ("selfplay", "training")) == "training"
        command = node.build_training_job(game) if is_training else _build_selfplay_job(node, game, 0)
        return json_response(_describe_schedule(node, command))

    async def cleanup(request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        member = node.state.members.get(node.local.name)
        if member is None or member.session != node.local.session:  # its state may still lack active jobs
            raise RequestError("this node is still joining the cluster; try again", 503)
        removed = await asyncio.to_thread(node.local.jobs.cleanup_completed_jobs, node.state)
        return json_response(CleanupResponse(removed=removed))

    return {"POST /admin/selfplay": selfplay, "GET /admin/scheduling": scheduling, "POST /admin/jobs/cleanup": cleanup}


def pin_job_to_node(node: NodeFacade, command: Enqueue, target: str | None) -> Enqueue:
    """Pin a job to a node, by default the best one; RequestError if that is unknown or cannot run it."""
    require_schema(node.state.schema_version, 2, "running a job on a chosen node")
    chosen = next((ranked for ranked in _rank_nodes(node, command) if target in {None, ranked.node}), None)
    if chosen is None:
        raise RequestError(f"unknown node {target}; `ringrift-p2p nodes` lists them", 404)
    if chosen.unfit:
        raise RequestError(f"{chosen.node} cannot run a {command.task.kind} job: {chosen.unfit}", 409)
    return command.model_copy(update={"pinned_node": chosen.node})


async def enqueue_job(node: NodeFacade, command: Enqueue) -> web.Response:
    """Queue a job and respond with its id."""
    result = await node.local.write(command)
    if result.job is None:
        raise RequestError(result.reason or "it was refused", 409)
    return json_response(QueuedJobResponse(job=result.job), 202)


def _build_selfplay_job(node: NodeFacade, game: str, games: int) -> Enqueue:
    task = SelfplayScheduler(node.settings).build_task(node.state, game).model_copy(update={"games": games})
    return Enqueue(task=task, priority=REQUESTED_PRIORITY, attempts_max=node.settings.jobs.attempts_max)


def _rank_nodes(node: NodeFacade, command: Enqueue) -> tuple[RankedNode, ...]:
    job = Job(id="requested", task=command.task, priority=0, cores=command.cores, attempts_max=1, queued_at=0)
    trust = TrustPolicy.from_settings(node.settings, node.local.membership.reliability.quarantined)
    pinned = Counter(
        other.pinned_node for other in node.state.jobs.active.values() if other.pinned_node and other.kind == "selfplay"
    )
    return NodeSelector(node.state, node.local.unfit_nodes, trust).rank_nodes(job, pinned)


def _describe_schedule(node: NodeFacade, command: Enqueue) -> SchedulingResponse:
    scheduler, machines, rows = SelfplayScheduler(node.settings), node.local.machines, []
    configs = (
        scheduler.pick_configs(node.state, node.clock(), node.local.unfit_nodes) if node.settings.active_games else {}
    )
    for ranked in _rank_nodes(node, command):
        member = node.state.members[ranked.node]
        usable = {"gpus": usable_gpus(member, machines.get(member.node)), "cores": member.cores if ranked.parts else 0}
        targets = scheduler.get_hybrid_job_targets(member.model_copy(update=usable))
        rows.append(
            NodeSchedule(
                node_id=ranked.node,
                score=ranked.score,
                parts=dict(ranked.parts),
                unfit=ranked.unfit,
                next_config=configs.get(ranked.node),
                gpu_jobs=targets.gpu,
                cpu_jobs=targets.cpu,
            )
        )
    return SchedulingResponse(nodes=tuple(rows))
