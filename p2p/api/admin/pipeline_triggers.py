"""Handlers that run a step of the loop on request (selfplay, training, sync, export) and show node rankings.

The node also runs these steps automatically. The requests are for users who do not want to wait (training starts even
without enough new games), or who want to know what prevents a step. Exported shards are never merged or deleted by
the node, except by the next export.
"""

import asyncio
from collections import Counter
from collections.abc import Sequence

from aiohttp import web

from managers.audit.trust import TrustPolicy
from managers.deciders.scheduling.free_capacity import usable_gpus
from managers.deciders.scheduling.node_selector import NodeSelector, RankedNode
from managers.deciders.scheduling.queue_populator import SELFPLAY_PRIORITY
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.files.file_ref import FileRef
from managers.files.shard_table import remove_shard, shard_path
from managers.machine.node_folder import NodeFolder
from managers.state.commands import Enqueue
from managers.state.records.jobs import Job
from p2p.api.node_facade import NodeFacade
from p2p.api.query_params import parse_choice_param, parse_game_param
from p2p.api.schemas import pipeline_triggers
from p2p.api.schemas.requests import EmptyBody, SyncRequest, TrainRequest
from p2p.api.schemas.responses import QueuedJobResponse, SyncPlanResponse, SyncResponse
from p2p.file_services.file_exchange import PeerFileExchange
from p2p.file_services.job_inputs import READY_S, JobInputFetcher
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, MANIFEST_SUFFIX, STEM_DIGITS
from ringrift_core.storage import copy_atomic, exists, fsync_folder, make_folder

PROBLEMS_MAX = 10  # most problems that an export's response lists
SHARD_PATTERN = "[0-9a-f]" * STEM_DIGITS + ARRAYS_SUFFIX
REQUESTED_PRIORITY = SELFPLAY_PRIORITY + 1  # before the loop's selfplay, after all other jobs
SYNC_WAIT_S = 10.0
PLANNED_MAX = 1000  # most files that the response with a sync plan lists


def shard_export_handlers(node: NodeFacade, inputs: JobInputFetcher) -> Handlers:
    """Return the handler, by route."""
    lock = asyncio.Lock()

    async def export(request: web.Request) -> web.Response:
        body = await parse_request_body(request, pipeline_triggers.ExportRequest)
        game = str(ConfigKey(body.board_type, body.num_players))
        async with asyncio.timeout(READY_S), lock:
            window, problems = await inputs.fetch_replay_window(game)
            shards = await asyncio.to_thread(_replace_exported_shards, node.folder, game, window)

        if not window:
            problems.append(f"the cluster has counted no games of {game} yet")
        elif len(shards) < len(window):
            problems.insert(0, f"{len(window) - len(shards)} of {len(window)} shards are missing; try again")

        response = pipeline_triggers.ExportResponse(
            output_path=str(node.folder.exports(game)),
            shards=len(shards),
            games=sum(shard.games for shard in shards),
            samples=sum(shard.rows for shard in shards),
            problems=tuple(problems[:PROBLEMS_MAX]),
        )
        return json_response(response)

    return {"POST /admin/export": export}


def _replace_exported_shards(folder: NodeFolder, game: str, window: Sequence[FileRef]) -> list[FileRef]:
    """Copy the window's shards that are on this node to the export folder, and return them.

    The other shards of the previous export are removed, unless nothing could be exported.
    """
    target = folder.exports(game)
    exported = dict[str, FileRef]()
    make_folder(target)
    for shard in window:
        arrays_path = shard_path(folder, game, shard.stem)
        # The manifest is copied last, because it marks a shard as complete.
        shard_files = (arrays_path, arrays_path.with_suffix(MANIFEST_SUFFIX))
        # A shard is exported if both files are left from the previous export or can be copied now.
        if all(exists(target / path.name) or copy_atomic(path, target / path.name) for path in shard_files):
            exported[shard.stem] = shard

    for path in target.glob(SHARD_PATTERN):
        if exported and path.stem not in exported:
            remove_shard(path)
    fsync_folder(target)
    return list(exported.values())


def manual_job_handlers(node: NodeFacade) -> Handlers:
    """Return the handlers, by route."""

    async def selfplay(request: web.Request) -> web.Response:
        body = await parse_request_body(request, pipeline_triggers.SelfplayRequest)
        game = str(ConfigKey(body.board_type, body.num_players))
        if game not in node.settings.games:
            raise RequestError(f"this cluster does not train {game}; add it to the setting `games` first", 409)
        command = _build_selfplay_job(node, game, body.num_games)
        return await enqueue_job(node, pin_job_to_node(node, command, body.node))

    async def scheduling(request: web.Request) -> web.Response:
        game = parse_game_param(request) or node.settings.games[0]
        is_training = parse_choice_param(request, "kind", ("selfplay", "training")) == "training"
        command = node.build_training_job(game) if is_training else _build_selfplay_job(node, game, games=0)
        return json_response(_preview_node_schedules(node, command))

    async def cleanup(request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        member = node.state.members.get(node.local.name)
        # This node's copy of the state may still lack active jobs.
        if member is None or member.session != node.local.session:
            raise RequestError("this node is still joining the cluster; try again", 503)
        removed = await asyncio.to_thread(node.local.jobs.cleanup_completed_jobs, node.state)
        return json_response(pipeline_triggers.CleanupResponse(removed=removed))

    return {"POST /admin/selfplay": selfplay, "GET /admin/scheduling": scheduling, "POST /admin/jobs/cleanup": cleanup}


def pin_job_to_node(node: NodeFacade, command: Enqueue, target: str | None) -> Enqueue:
    """Return the command with its job pinned to `target`, or to the best node if `target` is None.

    Raises RequestError if that node is unknown or cannot run the job.
    """
    chosen = next((ranked for ranked in _rank_nodes_for_job(node, command) if target in {None, ranked.node}), None)
    if chosen is None:
        raise RequestError(f"unknown node {target}; `ringrift nodes` lists them", 404)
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


def _rank_nodes_for_job(node: NodeFacade, command: Enqueue) -> tuple[RankedNode, ...]:
    job = Job(id="requested", task=command.task, priority=0, cores=command.cores, attempts_max=1, queued_at=0)
    trust = TrustPolicy.from_settings(node.settings, node.local.membership.reliability.quarantined)
    jobs = node.state.jobs.active.values()
    pinned_counts = Counter(other.pinned_node for other in jobs if other.pinned_node and other.kind == "selfplay")
    return NodeSelector(node.state, node.local.unfit_nodes, trust).rank_nodes(job, pinned_counts)


def _preview_node_schedules(node: NodeFacade, command: Enqueue) -> pipeline_triggers.NodeRankingResponse:
    """Rank the nodes for a job, and add each node's selfplay targets and the game that it would play next."""
    scheduler = SelfplayScheduler(node.settings)
    machines = node.local.machines
    rows = []
    unfit = node.local.unfit_nodes
    next_game_by_node = (
        scheduler.pick_config_per_node(node.state, node.clock(), unfit) if node.settings.active_games else {}
    )

    for ranked in _rank_nodes_for_job(node, command):
        member = node.state.members[ranked.node]
        usable_resources = {
            "gpus": usable_gpus(member, machines.get(member.node)),
            "cores": member.cores if ranked.parts else 0,
        }
        targets = scheduler.get_hybrid_job_targets(member.model_copy(update=usable_resources))
        row = pipeline_triggers.NodeScoreAndPlan(
            node_id=ranked.node,
            score=ranked.score,
            parts=dict(ranked.parts),
            unfit=ranked.unfit,
            next_config=next_game_by_node.get(ranked.node),
            gpu_jobs=targets.gpu,
            cpu_jobs=targets.cpu,
        )
        rows.append(row)
    return pipeline_triggers.NodeRankingResponse(nodes=tuple(rows))


def file_sync_handlers(exchange: PeerFileExchange) -> Handlers:
    """Return the handlers, by route."""

    async def plan(_request: web.Request) -> web.Response:
        planned_files = (file for replicator in exchange.replicators for file in replicator.planned_fetches())
        files = await asyncio.to_thread(lambda: tuple(planned_files))
        return json_response(SyncPlanResponse(files=files[:PLANNED_MAX], total=len(files)))

    async def sync(request: web.Request) -> web.Response:
        body = await parse_request_body(request, SyncRequest)
        triggers = [replicator.passes for replicator in exchange.replicators if body.what in {"all", replicator.what}]
        fetched_before = sum(trigger.fetched for trigger in triggers)

        done = True
        for trigger in triggers:
            done &= await trigger.trigger_and_await_pass(SYNC_WAIT_S / len(triggers))

        response = SyncResponse(
            done=done,
            files=sum(trigger.fetched for trigger in triggers) - fetched_before,
            nodes=tuple(sorted(exchange.live_peers())),
            problems=tuple(problem for trigger in triggers for problem in trigger.problems),
        )
        return json_response(response)

    return {"GET /admin/sync": plan, "POST /admin/sync": sync}


def start_training_handlers(node: NodeFacade) -> Handlers:
    """Return the handler, by route."""

    async def train(request: web.Request) -> web.Response:
        body = await parse_request_body(request, TrainRequest)
        game = str(ConfigKey(body.board_type, body.num_players))
        for job in node.state.jobs.active.values():
            if job.kind == "training" and job.game == game:
                raise RequestError(f"training job {job.id} is in progress; try again when it has finished", 409)

        command = node.build_training_job(game, body.size, body.node)
        if body.node is not None:
            command = pin_job_to_node(node, command, body.node)
        return await enqueue_job(node, command)

    return {"POST /admin/train": train}
