"""Handlers for lessons, and for the reviews and puzzles of recorded games; a child process computes the answers."""

import asyncio
from functools import partial

import orjson
from aiohttp import web

from managers.serving.play_process import PlayProcessClient
from p2p.api.forms import EmptyBody
from p2p.api.games_api import GamesApi, unwrap_response
from p2p.api.play_forms import LessonRequest
from p2p.net.errors import RequestError, parse_request_body
from p2p.net.json_answer import Handlers, json_response, raw_json_response
from ringrift_core.play.lessons import FIRST_OPPONENT, GAME, LESSONS
from ringrift_core.play.records import LessonRow, LessonsResponse

COURSE = LessonsResponse(
    lessons=tuple(LessonRow(id=it.id, title=it.title, rule=it.rule, letters=it.letters) for it in LESSONS),
    game=GAME,
    opponent=FIRST_OPPONENT,
)


class LessonsApi:
    """The handlers of one node."""

    def __init__(self, play: PlayProcessClient, games: GamesApi) -> None:
        self._play = play
        self._games = games

    @property
    def handlers(self) -> Handlers:
        """The handlers, by route."""
        return {
            "GET /lessons": self._list_lessons,
            "POST /lessons/{id}": self._play_lesson,
            "POST /reviews/{id}": partial(self._get_review_or_puzzles, "review"),
            "POST /puzzles/{id}": partial(self._get_review_or_puzzles, "puzzles"),
        }

    async def _list_lessons(self, _request: web.Request) -> web.Response:
        return json_response(COURSE)

    async def _play_lesson(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, LessonRequest)
        response = await self._play.request("lesson", lesson=request.match_info["id"], plies=body.plies)
        return raw_json_response(unwrap_response(response))

    async def _get_review_or_puzzles(self, kind: str, request: web.Request) -> web.Response:
        """Only the first request for a game fetches it, perhaps from another node."""
        await parse_request_body(request, EmptyBody)
        game = request.match_info["id"]
        response = await self._play.request("study", kind=kind, game=game)
        if response.status == 404:
            recording = await asyncio.to_thread(orjson.loads, await self._games.fetch_recording(game))
            if recording["winner"] is None:
                raise RequestError("this game is still being played; try again when it is over", 409)
            plies = [ply["text"] for ply in recording["plies"]]
            response = await self._play.request("study", kind=kind, game=game, key=recording["game"], plies=plies)
        return raw_json_response(unwrap_response(response))
