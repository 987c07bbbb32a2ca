"""Handler of `POST /admin/distribute-model`, which asks for the net of a file under `models/` to be on every node.

Nodes install the champion automatically, so the result depends on the net:

- the champion: 200, and which nodes have it
- another net without `force`: 409
- a former champion with `force`: 200, after a rollback to it, which also blocks the net that it replaces
- any other net with `force`: 202, and the ticket of a manual promotion

A `strategy` is written to the state first, so every node knows it by the time it learns of the champion.
"""

from pathlib import Path

from aiohttp import web

from managers.promotion.tickets import PromotionRequest
from managers.report.status_sections import champion_distribution
from managers.state.commands import SetSyncStrategy
from managers.state.records.learners import Learner, SyncOverride
from managers.state.schema import require_schema
from p2p.api.answers import DistributionResponse
from p2p.api.forms import DistributeRequest
from p2p.api.forwarding import FORWARDED_BY
from p2p.api.node_facade import NodeFacade
from p2p.api.promotion_api import submit_promotion
from p2p.api.promotion_forms import DEFAULT_REASON
from p2p.net.errors import RequestError, parse_request_body
from p2p.net.json_answer import Handlers, json_response
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey

CHAMPION_PREFIXES = ("canonical_", "ringrift_best_")  # of the names of production files; the configuration follows


def distribution_handlers(node: NodeFacade) -> Handlers:
    """The handler that distributes a champion's file, by its route."""

    async def distribute(request: web.Request) -> web.Response:
        body = await parse_request_body(request, DistributeRequest)
        path, sha256 = await find_net_file(node, body.model_path)
        learner = find_learner_for_net(node, body, path, sha256)
        if sha256 != learner.champion and not body.force:
            raise RequestError(_not_champion_message(learner, path, sha256), 409)
        await _store_sync_strategy(node, body, learner, sha256)
        if sha256 == learner.champion:
            return _distribution_response(node, node.state.learner(learner.game))
        reason = body.reason.strip() or DEFAULT_REASON
        key = ConfigKey.parse(learner.game)
        if any(reign.sha256 == sha256 for reign in learner.reigns):
            node.intake.remember_holder(body.model_path, request.headers.get(FORWARDED_BY))
            await node.intake.register(body.model_path, key)  # its file may have been deleted here
            result = await node.rollback.rollback_model(learner.game, None, reason, sha256)
            if not result.success:
                raise RequestError(result.failure_reason or "it was refused", 409)
            return json_response(result)
        return await submit_promotion(
            node, PromotionRequest.from_key(key, body.model_path, force=True, reason=reason), request
        )

    return {"POST /admin/distribute-model": distribute}


def require_strategy_support(node: NodeFacade, body: DistributeRequest) -> None:
    """NotFinalizedError if the request names a strategy while older nodes may still be members."""
    if body.strategy is not None:
        require_schema(node.state.schema_version, SetSyncStrategy.SINCE, "selecting a sync strategy for one net")


async def _store_sync_strategy(node: NodeFacade, body: DistributeRequest, learner: Learner, sha256: str) -> None:
    """Store the requested strategy; a client that polls with the same request writes nothing."""
    require_strategy_support(node, body)
    if body.strategy is None or learner.sync_override == SyncOverride(sha256=sha256, strategy=body.strategy):
        return
    result = await node.local.write(SetSyncStrategy(game=learner.game, sha256=sha256, strategy=body.strategy))
    if not result.accepted:
        raise RequestError(f"the sync strategy was not stored: {result.reason}; try again", 409)


async def find_net_file(node: NodeFacade, model_path: str, key: ConfigKey | None = None) -> tuple[Path, str]:
    """The path of the file and its digest, as NetImporter finds it; RequestError if it is missing."""
    try:
        return await node.intake.locate_and_convert(model_path, key)
    except StorageError as error:
        raise RequestError(str(error), 404) from error


def find_learner_for_net(node: NodeFacade, body: DistributeRequest, path: Path, sha256: str) -> Learner:
    """The state of the configuration that a net is for; RequestError if that cannot be determined."""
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
    """The error message for a net that is not the champion."""
    champion = "none" if learner.champion is None else learner.champion[:16]
    file = "the file" if path.stem == sha256 else path.name
    if sha256 in learner.blocked:
        what = f"is blocked: {learner.blocked[sha256]}"
    elif sha256 in learner.nets:
        what = f"is known and {learner.nets[sha256].status.value}"
    else:
        what = "is unknown"
    return (
        f"{file} has the digest {sha256[:16]}, which {what}; the champion of {learner.game} is {champion}: "
        'promote the file (/admin/promote), or set "force": true to make it champion'
    )


def _distribution_response(node: NodeFacade, learner: Learner) -> web.Response:
    champion = learner.champion
    assert champion is not None, "it was compared with the file"
    found = champion_distribution(node.state, learner, champion, node.net_reports, node.settings)
    return json_response(DistributionResponse(game=learner.game, sha256=champion, **dict(found)))
