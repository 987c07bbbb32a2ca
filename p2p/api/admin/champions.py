"""Handlers that change or show the champion on request: promotions, rollbacks and `/admin/distribute-model`.

POST /admin/promote            {"model_path", "board_type", "num_players", "gauntlet_games", "force", "reason"}
                               202 and a ticket; with "dry_run": 200 and the gauntlet that would be played
GET  /admin/promote            the requests, the latest evaluation
GET  /admin/promote/{number}   one request and its result
POST /admin/rollback           {"model_id" or "board_type" and "num_players", "to_version" or "to_sha256", "reason"}
GET  /admin/rollback           rollbacks, newest first
GET  /admin/rollback/{game}    whether the champion should be rolled back
POST /admin/rollback/{game}/baseline   {"metrics"}: stored as the baseline of the current champion

`model_path` names a file under `models/` of the node that receives the request; a child process reads it. The numbers
of tickets are described in docs/formats/versions.md.

`POST /admin/distribute-model` requests a net on all nodes. They install the champion automatically, so the result
depends on the net:

- the champion: 200, and which nodes have it
- another net without `force`: 409
- a former champion with `force`: 200, after a rollback to it, which also blocks the net that it replaces
- any other net with `force`: 202, and the ticket of a manual promotion

A `strategy` is written to the state first, so every node knows it by the time it learns of the champion.
"""

import asyncio
from dataclasses import asdict
from pathlib import Path

from aiohttp import web
from pydantic import TypeAdapter, ValidationError

from managers.promotion.records import PromotionRequest
from managers.promotion.request_tickets import list_tickets
from managers.promotion.results import last_evaluation, plan_gauntlet
from managers.report.cluster_status import champion_install_status
from managers.state.commands import SetSyncStrategy
from managers.state.ports import BusyError
from managers.state.records.learners import Learner, NetSyncStrategyOverride
from p2p.api.leader_forwarder import FORWARDED_BY
from p2p.api.node_facade import NodeFacade
from p2p.api.schemas import responses
from p2p.api.schemas.requests import (
    DEFAULT_REASON,
    DistributeRequest,
    PromoteRequest,
    RollbackBaselineRequest,
    RollbackRequest,
)
from p2p.api.schemas.rollbacks import RollbacksResponse
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, get_query_param, json_response
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import RollbackThresholds

DIGITS_MAX = 18  # most digits in the number of a promotion request
REQUESTS_MAX = 100  # most promotion requests in a response
HISTORY_MAX = 100  # most rollbacks in a response
CHAMPION_PREFIXES = ("canonical_", "ringrift_best_")  # a champion's file name is one of these, followed by its game


def promote_rollback_handlers(node: NodeFacade) -> Handlers:
    """Return the handlers, by route."""
    return {**_promote_handlers(node), **_rollback_handlers(node)}


def _promote_handlers(node: NodeFacade) -> Handlers:
    async def promote(request: web.Request) -> web.Response:
        body = await parse_request_body(request, PromoteRequest)
        if body.dry_run:
            if FORWARDED_BY not in request.headers:  # only the node that the user has called can check the file
                await require_net_exists(node, body)
            learner = node.state.learner(str(body.config_key))
            plan = plan_gauntlet(learner, node.settings, body.gauntlet_games, node.state.search_version)
            return json_response(responses.GauntletPlanResponse(dry_run=True, plan=plan))

        promotion = PromotionRequest.model_validate(body.model_dump(exclude={"dry_run"}))
        return await submit_promotion(node, promotion, request)

    async def requests(_request: web.Request) -> web.Response:
        state = node.state
        accepted_tickets = node.promotion.accepted_tickets(REQUESTS_MAX)
        tickets = await asyncio.to_thread(list_tickets, state, REQUESTS_MAX, accepted_tickets)
        return json_response(responses.PromotionsResponse(requests=tickets, last_evaluation=last_evaluation(state)))

    async def get_ticket(request: web.Request) -> web.Response:
        text = request.match_info["number"]
        ticket = node.promotion.find_ticket(int(text)) if text.isdecimal() and len(text) <= DIGITS_MAX else None
        if ticket is None:
            raise RequestError(f"promotion request {text[:DIGITS_MAX]} not found; submit it again", 404)
        return json_response(ticket)

    return {"POST /admin/promote": promote, "GET /admin/promote": requests, "GET /admin/promote/{number}": get_ticket}


async def require_net_exists(node: NodeFacade, body: PromoteRequest) -> None:
    """Raise RequestError if a dry run names a net that is neither on this node nor known to the cluster."""
    if not body.model_path:
        return
    try:
        path, sha256 = await node.intake.locate(body.model_path, body.config_key)
    except StorageError as error:
        raise RequestError(str(error), 404) from error
    if sha256 not in node.state.learner(str(body.config_key)).nets and not await asyncio.to_thread(path.exists):
        raise RequestError(f"{path}: this file does not exist", 404)


async def submit_promotion(node: NodeFacade, promotion: PromotionRequest, sender: web.Request) -> web.Response:
    """Submit a request to promote a net, and respond with its ticket."""
    if promotion.force and not promotion.reason.strip():
        promotion = promotion.model_copy(update={"reason": DEFAULT_REASON})
    node.intake.remember_source_node(promotion.model_path, sender.headers.get(FORWARDED_BY))
    try:
        return json_response(await node.promotion.submit(promotion), 202)
    except StorageError as error:
        raise RequestError(str(error), 404) from error
    except BusyError as error:
        raise RequestError(str(error), 409) from error


def _parse_rollback_thresholds(request: web.Request, defaults: RollbackThresholds) -> RollbackThresholds:
    values = {name: get_query_param(request, name) or default for name, default in asdict(defaults).items()}
    try:
        return TypeAdapter(RollbackThresholds).validate_python(values)
    except ValidationError as error:
        problem = error.errors()[0]
        raise RequestError(": ".join((*map(str, problem["loc"]), problem["msg"]))) from None


def _rollback_handlers(node: NodeFacade) -> Handlers:
    async def rollback(request: web.Request) -> web.Response:
        body = await parse_request_body(request, RollbackRequest)
        game = str(ConfigKey.parse(body.game))
        result = await node.rollback.rollback_model(game, body.to_version, body.reason, body.to_sha256)
        if not result.success:
            raise RequestError(result.failure_reason or "it was refused", 409)
        return json_response(result)

    async def history(_request: web.Request) -> web.Response:
        events = await node.rollback.get_rollback_history(limit=HISTORY_MAX)
        return json_response(RollbacksResponse(rollbacks=events))

    async def should_rollback(request: web.Request) -> web.Response:
        game = str(ConfigKey.parse_typed(request.match_info["game"]))
        thresholds = _parse_rollback_thresholds(request, node.rollback.thresholds)
        is_due, reason = await asyncio.to_thread(node.rollback.should_rollback, game, thresholds)
        applied_thresholds = asdict(thresholds) if request.query else None
        response = responses.ShouldRollbackResponse(
            should_rollback=is_due, reason=reason, thresholds=applied_thresholds
        )
        return json_response(response)

    async def baseline(request: web.Request) -> web.Response:
        game = str(ConfigKey.parse_typed(request.match_info["game"]))
        body = await parse_request_body(request, RollbackBaselineRequest)
        await node.rollback.set_baseline(game, body.metrics)
        return json_response(responses.RollbackBaselineResponse(model_id=game, metrics=body.metrics))

    return {
        "POST /admin/rollback": rollback,
        "GET /admin/rollback": history,
        "GET /admin/rollback/{game}": should_rollback,
        "POST /admin/rollback/{game}/baseline": baseline,
    }


def distribute_champion_handlers(node: NodeFacade) -> Handlers:
    """Return the handler that distributes a champion's file, by its route."""

    async def distribute(request: web.Request) -> web.Response:
        body = await parse_request_body(request, DistributeRequest)
        path, sha256 = await find_net_file(node, body.model_path)
        learner = find_game_learner_for_net(node, body, path, sha256)
        if sha256 != learner.champion and not body.force:
            raise RequestError(_not_champion_message(learner, path, sha256), 409)

        await _store_sync_strategy(node, body, learner, sha256)
        if sha256 == learner.champion:
            return _distribution_response(node, node.state.learner(learner.game))

        # The request forces another net: roll back to a former champion, or promote a new one.
        reason = body.reason.strip() or DEFAULT_REASON
        key = ConfigKey.parse(learner.game)
        if any(reign.sha256 == sha256 for reign in learner.reigns):
            node.intake.remember_source_node(body.model_path, request.headers.get(FORWARDED_BY))
            await node.intake.register(body.model_path, key)  # this node may have deleted the net's file
            result = await node.rollback.rollback_model(learner.game, None, reason, sha256)
            if not result.success:
                raise RequestError(result.failure_reason or "it was refused", 409)
            return json_response(result)
        promotion = PromotionRequest.from_key(key, body.model_path, force=True, reason=reason)
        return await submit_promotion(node, promotion, request)

    return {"POST /admin/distribute-model": distribute}


async def _store_sync_strategy(node: NodeFacade, body: DistributeRequest, learner: Learner, sha256: str) -> None:
    """Store the requested strategy. A client that polls with the same request writes nothing."""
    if body.strategy is None or learner.sync_override == NetSyncStrategyOverride(sha256=sha256, strategy=body.strategy):
        return
    result = await node.local.write(SetSyncStrategy(game=learner.game, sha256=sha256, strategy=body.strategy))
    if not result.accepted:
        raise RequestError(f"the sync strategy was not stored: {result.reason}; try again", 409)


async def find_net_file(node: NodeFacade, model_path: str, key: ConfigKey | None = None) -> tuple[Path, str]:
    """Return the path and the digest of a net's file. Raises RequestError if the file is missing."""
    try:
        return await node.intake.locate_and_convert(model_path, key)
    except StorageError as error:
        raise RequestError(str(error), 404) from error


def find_game_learner_for_net(node: NodeFacade, body: DistributeRequest, path: Path, sha256: str) -> Learner:
    """Find the game of a net from the request, the state or the file name, and return its learner.

    Raises RequestError if none of these names the game.
    """
    state = node.state
    if body.board_type is not None and body.num_players is not None:
        return state.learner(str(ConfigKey(body.board_type, body.num_players)))
    for learner in state.learners.values():
        if sha256 in learner.nets:
            return learner

    name = Path(body.model_path).name if path.stem == sha256 else path.name  # a converted net is named by its digest
    stem = name.partition(".")[0]
    for prefix in CHAMPION_PREFIXES:
        if stem.startswith(prefix):
            try:
                return state.learner(str(ConfigKey.parse(stem.removeprefix(prefix))))
            except RulesError:
                break
    raise RequestError(f"{name} does not show which game it is for; set board_type and num_players")


def _not_champion_message(learner: Learner, path: Path, sha256: str) -> str:
    champion = "none" if learner.champion is None else learner.champion[:16]
    file = "the file" if path.stem == sha256 else path.name
    if sha256 in learner.blocked:
        net_state = f"is blocked: {learner.blocked[sha256]}"
    elif sha256 in learner.nets:
        net_state = f"is known and {learner.nets[sha256].status.value}"
    else:
        net_state = "is unknown"
    return (
        f"{file} has the digest {sha256[:16]}, which {net_state}; the champion of {learner.game} is {champion}: "
        'promote the file (/admin/promote), or set "force": true to make it champion'
    )


def _distribution_response(node: NodeFacade, learner: Learner) -> web.Response:
    champion = learner.champion
    assert champion is not None, "it was compared with the file"
    installs = champion_install_status(node.state, learner, champion, node.champion_install_reports, node.settings)
    return json_response(responses.ChampionInstallsResponse(game=learner.game, sha256=champion, **dict(installs)))
