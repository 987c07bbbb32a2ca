"""The HTTP routes of the web game; ringrift_core/serving/web_game has its protocol (docs/guide/web-game.md)."""

import logging
import time
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from math import inf

import msgspec
from aiohttp import web

from managers.runtime.token_bucket import TokenBucket
from managers.serving.move_workers import MoveWorkerPool
from managers.state.ports import BusyError
from p2p.api.public.moves import (
    ChampionProvider,
    LoadedChampion,
    cancel_on_disconnect,
    unwrap_worker_response,
)
from p2p.api.route_spec import GAME_BYTES_MAX
from p2p.serve.metrics import ServeMetrics
from p2p.serve.overload import OverloadMonitor
from p2p.transport.server.connection_acceptor import enlarge_read_buffer
from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.json_io import Handlers, raw_json_response, read_body
from ringrift_core.errors import InvalidArgumentError, RulesError
from ringrift_core.serving.web_game import request_schemas, responses
from ringrift_core.serving.web_game.difficulty_ladder import EVALUATION_TIER, LADDER, DifficultyTier, TierNet
from ringrift_core.serving.web_game.request_decoding import decode_request
from ringrift_core.serving.web_game.request_schemas import BODY_BYTES_MAX, GameState
from ringrift_core.serving.web_game.worker_protocol import (
    ChooseMove,
    EvaluatePosition,
    ValidateMove,
    WebTask,
    WebTaskResult,
)

UPLOAD_S = 30.0  # the web game's own timeout for a whole request
# limit on the bytes being received at once; a game server sends up to 16 requests
UPLOADS_BYTES_MAX = 16 * BODY_BYTES_MAX
WARNINGS_BURST = 5
WARNINGS_PER_S = 1 / 60
UNSUPPORTED = {  # by the start of the path
    "/api/replay": "this server does not store or replay games",
    "/api/online-learning": "this server does not learn from games; nets are trained by a cluster",
    "/ai/models": "this route is not implemented; GET /players lists the nets",
    "/ai/cache": "this server has no per-game cache to clear",
}


logger = logging.getLogger(__name__)


class WebGameApi:
    """The handlers of the web game. They read their own bodies, which are much larger than on other routes."""

    def __init__(
        self,
        workers: MoveWorkerPool,
        champions: ChampionProvider,
        metrics: ServeMetrics,
        clock: Callable[[], float],
        search_s_max: float | None = None,
    ) -> None:
        """Build the table of handlers. `clock` returns unix seconds, and `search_s_max` shortens searches for moves."""
        self._workers = workers
        self._champions = champions
        self._metrics = metrics
        self._clock = clock
        self._search_s_max = inf if search_s_max is None else search_s_max
        self.overload = OverloadMonitor(clock, is_time_limited=search_s_max is not None)
        self._uploads_bytes = 0
        self._warnings = TokenBucket(WARNINGS_PER_S, WARNINGS_BURST)
        self.handlers: Handlers = {
            "POST /ai/move": self._handle_move,
            "POST /ai/evaluate_position": self._evaluate_position,
            "POST /ai/evaluate": self._evaluate_seat,
            "POST /rules/evaluate_move": self._validate_move,
            "GET /internal/ladder/health": self._handle_ai_tier_health,
            **{
                f"POST /ai/choice/{name}": partial(self._handle_player_choice, name) for name in responses.CHOICE_SCORES
            },
        }

    async def _handle_move(self, request: web.Request) -> web.Response:
        """Choose a move for the web game.

        An unplayable position gets a null move instead of an error. After five errors in a row, the web game would stop
        sending requests for all of its games.
        """
        started_at = time.monotonic()
        body = await self._parse_body(request, request_schemas.WebMoveRequest)
        tier = LADDER[body.difficulty]
        net = None
        detail = None
        try:
            net, champion = await self._choose_net(tier, body.game_state)
            task = ChooseMove(net, started_at + min(tier.search_s, self._search_s_max), body)
            result = await self._run_on_worker(request, task, body.game_state, champion)
        except RulesError as error:
            result = WebTaskResult()
            detail = str(error)
            self._metrics.count_unplayable_position()
            if self._warnings.try_acquire(time.monotonic()):
                logger.warning("no move for game %r, so the game plays a random one: %r", body.game_state.id, detail)

        if result.has_searched:
            self._metrics.count_search(result)
            self.overload.record(result)
        response = responses.build_move_response(body, result, net, time.monotonic() - started_at)
        return _json_response(response | {"detail": detail})

    async def _evaluate_position(self, request: web.Request) -> web.Response:
        state = (await self._parse_body(request, request_schemas.WebPositionRequest)).game_state
        result, net = await self._evaluate(request, state)
        return _json_response(responses.build_evaluation_response(state, result, net, self._now_iso()))

    async def _evaluate_seat(self, request: web.Request) -> web.Response:
        body = await self._parse_body(request, request_schemas.SeatScoreRequest)
        result, net = await self._evaluate(request, body.game_state)
        return _json_response(responses.build_score_response(body, result, net))

    async def _validate_move(self, request: web.Request) -> web.Response:
        body = await self._parse_body(request, request_schemas.MoveValidationRequest)
        result = await self._run_on_worker(request, ValidateMove(body), body.game_state, None)
        return _json_response(responses.build_validation_response(result))

    async def _handle_player_choice(self, name: str, request: web.Request) -> web.Response:
        body = await self._parse_body(request, request_schemas.ChoiceRequest, GAME_BYTES_MAX)
        return _json_response(responses.build_choice_response(name, body))

    async def _handle_ai_tier_health(self, request: web.Request) -> web.Response:
        filters = {name: value for name, value in request.query.items() if value}
        try:
            query = msgspec.convert(filters, request_schemas.LadderHealthQuery, strict=False)
        except msgspec.ValidationError as error:
            raise RequestError("the query is invalid", details=(str(error),)) from None
        response = responses.build_ladder_health(query, self._champions.get_champion_info, self._now_iso())
        return _json_response(response)

    async def _evaluate(self, request: web.Request, state: GameState) -> tuple[WebTaskResult, TierNet]:
        net, champion = await self._choose_net(EVALUATION_TIER, state)
        deadline = time.monotonic() + EVALUATION_TIER.search_s
        task = EvaluatePosition(net, deadline, state)
        return await self._run_on_worker(request, task, state, champion), net

    async def _choose_net(self, tier: DifficultyTier, state: GameState) -> tuple[TierNet, LoadedChampion | None]:
        """Choose the net for a difficulty tier. Also return the champion if that is the chosen net."""
        champion = await self._champions.get_loaded_champion(str(state.key)) if tier.is_top else None
        net = tier.choose_net(champion and champion.player)
        if net.champion_sha256 is None:
            return net, None
        return net, champion

    async def _run_on_worker(
        self, request: web.Request, task: WebTask, state: GameState, champion: LoadedChampion | None
    ) -> WebTaskResult:
        """Run a task on a worker and return its result. Raises InvalidArgumentError if it refuses the position."""
        content = msgspec.json.encode(task)
        async with cancel_on_disconnect(request):
            response = await self._workers.request("web_game", content, champion and champion.file, hash(state.id))
        if response.status == 400:
            raise InvalidArgumentError(msgspec.json.decode(response.content)["message"])
        return msgspec.json.decode(unwrap_worker_response(response), type=WebTaskResult)

    async def _parse_body[Body: msgspec.Struct](
        self, request: web.Request, schema: type[Body], bytes_max: int = BODY_BYTES_MAX
    ) -> Body:
        size = bytes_max if request.content_length is None else request.content_length
        if size > bytes_max:
            raise RequestError(f"the request body exceeds the limit of {bytes_max / (1 << 20):g} MiB", 413)

        # Only large bodies count towards the shared limit.
        reserved_bytes = size if size > GAME_BYTES_MAX else 0
        if self._uploads_bytes + reserved_bytes > UPLOADS_BYTES_MAX:
            raise BusyError("the server is receiving too many large requests; try again")
        if reserved_bytes and request.content_length:
            enlarge_read_buffer(request.transport)

        self._uploads_bytes += reserved_bytes
        try:
            # Read through a clone, so that the request does not keep the body in memory during the search.
            content = await read_body(request.clone(client_max_size=bytes_max + 1), UPLOAD_S, bytes_max)
            return decode_request(content, schema)
        except msgspec.ValidationError as error:
            raise RequestError("the request body has invalid fields", details=(str(error),)) from None
        except msgspec.DecodeError, UnicodeError, RecursionError:
            raise RequestError("the request body is not valid JSON") from None
        finally:
            self._uploads_bytes -= reserved_bytes

    def _now_iso(self) -> str:
        return datetime.fromtimestamp(self._clock(), UTC).isoformat(timespec="milliseconds")


def reject_unsupported_route(path: str) -> None:
    """Raise RequestError with status 501 for a route of the original service that this server does not offer."""
    for prefix, message in UNSUPPORTED.items():
        if f"{path}/".startswith(f"{prefix}/"):
            raise RequestError(message, 501, code="not_implemented")


def _json_response(response: responses.Response) -> web.Response:
    return raw_json_response(msgspec.json.encode(response))
