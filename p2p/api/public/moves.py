"""Handlers for moves and analyses, the same on nodes and in `ringrift serve` (docs/guide/serve.md).

POST /move, /analysis   {"game": "hex8_2p", "plies": ["P 0,0 2"], "level": "beginner"}
POST /position          {"game": "hex8_2p", "plies": ["P 0,0 2"]}
GET  /players
"""

import asyncio
import json
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import NamedTuple, Protocol

from aiohttp import web
from pydantic import BaseModel
from pydantic_core import PydanticSerializationError

from managers.serving.move_workers import ChampionCheckpoint, MoveWorkerPool
from managers.serving.play_process import WorkerHttpResponse
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response, raw_json_response
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.serving import schemas
from ringrift_core.serving.move_request import (
    WorkerTask,
    list_champion_and_levels,
    may_use_champion,
    resolve_move_spec,
)

DISCONNECT_POLL_S = 0.1
OPENING_PLIES = 8  # games are told apart by this many first plies


class LoadedChampion(NamedTuple):
    """A champion as responses describe it, and its net."""

    player: schemas.ServedPlayer
    file: ChampionCheckpoint


class ChampionProvider(Protocol):
    """Knows the champion of each game."""

    @property
    def cluster_id(self) -> str | None:
        """The cluster that the champions come from, if known."""

    @property
    def is_stale(self) -> bool:
        """Whether this is a node that is cut off from its cluster."""

    def get_champion_info(self, game: str) -> schemas.ServedPlayer | None:
        """Return the champion of a game, or None if it has none."""

    async def get_loaded_champion(self, game: str) -> LoadedChampion | None:
        """Return the champion of a game with its net, or None if the game has no champion.

        Raises StorageError if the net is not available.
        """


def ai_move_handlers(workers: MoveWorkerPool, champions: ChampionProvider) -> Handlers:
    """Return the handlers, by route."""

    async def move(task: WorkerTask, request: web.Request) -> web.Response:
        now = time.monotonic()
        body = await parse_request_body(request, schemas.MoveRequest)
        champion = await champions.get_loaded_champion(str(body.key)) if may_use_champion(body) else None
        try:
            move_spec = resolve_move_spec(body, task, champion and champion.player, now)
        except schemas.UnservableRequestError as error:
            raise RequestError(str(error), 409, code=error.code) from None
        async with cancel_on_disconnect(request):
            checkpoint = champion and champion.file
            response = await workers.request(
                task, encode_worker_request(move_spec), checkpoint, game_affinity_hash(body)
            )
        return raw_json_response(unwrap_worker_response(response))

    async def position(request: web.Request) -> web.Response:
        body = await parse_request_body(request, schemas.PositionRequest)
        async with cancel_on_disconnect(request):
            response = await workers.request("position", encode_worker_request(body), game=game_affinity_hash(body))
        return raw_json_response(unwrap_worker_response(response))

    async def players(_request: web.Request) -> web.Response:
        games = {str(key): list_champion_and_levels(key, champions.get_champion_info(str(key))) for key in CONFIG_KEYS}
        response = schemas.ServedPlayersResponse(
            rules=RULES_DIGEST, games=games, cluster_id=champions.cluster_id, stale=champions.is_stale
        )
        return json_response(response)

    return {
        "POST /move": partial(move, "move"),
        "POST /analysis": partial(move, "analysis"),
        "POST /position": position,
        "GET /players": players,
    }


@asynccontextmanager
async def cancel_on_disconnect(request: web.Request) -> AsyncIterator[None]:
    """Cancel the block when the client closes its connection, and raise ConnectionResetError.

    aiohttp can only cancel all handlers or none, and those that change something must run to their end.
    """
    loop = asyncio.get_running_loop()
    scope = asyncio.timeout(None)
    timer: asyncio.TimerHandle

    def poll() -> None:
        nonlocal timer
        if request.transport is None:
            scope.reschedule(loop.time())
        else:
            timer = loop.call_later(DISCONNECT_POLL_S, poll)

    timer = loop.call_later(DISCONNECT_POLL_S, poll)
    try:
        async with scope:
            yield
    except TimeoutError:
        if scope.expired():
            raise ConnectionResetError from None
        raise
    finally:
        timer.cancel()


def game_affinity_hash(body: schemas.PositionRequest) -> int:
    """Return a number that stays the same after the opening of a game, and differs between most games."""
    plies = body.plies if body.record is None else body.record.get("plies")
    return hash(str(plies[:OPENING_PLIES])) if isinstance(plies, list) else 0


def encode_worker_request(record: BaseModel) -> bytes:
    """Serialize a request for a move worker.

    Raises RequestError if it has characters that UTF-8 cannot encode, or is nested too deeply.
    """
    try:
        return record.model_dump_json().encode()
    except PydanticSerializationError:
        raise RequestError("the request body has invalid characters or is nested too deeply") from None


def unwrap_worker_response(response: WorkerHttpResponse) -> bytes:
    """Return the JSON of a worker's response.

    Raises RequestError if it is an error.
    """
    if response.status != 200:
        error = json.loads(response.content)
        raise RequestError(error["message"], response.status, code=error["code"])
    return response.content
