"""Handlers for people who play: games, lessons, reviews and puzzles. A child process does the work.

POST /play              {"game": "hex8_2p", "seats": [{"who": "person"}, {"who": "champion", "sims": 64}]}
GET  /play/ID?from=PLY  the game now; poll while `thinking` is true
POST /play/ID/ply       {"text": "P 0,0 2", "changes": 1}
"""

import asyncio
from functools import partial

import msgspec
from aiohttp import web

from managers.audit.valid_ratings import with_valid_ratings
from managers.promotion.net_resolver import bundled_net_name, list_known_nets
from managers.report.learning.listings import list_model_rows
from managers.report.learning.records import ModelRow
from managers.serving.champion_ratings import build_player_rating
from managers.serving.play_process import PlayProcessClient
from p2p.api.node_facade import NodeFacade
from p2p.api.public.games import GameLookupApi, json_or_raise, parse_from_ply_param
from p2p.api.public.nets import resolve_model
from p2p.api.query_params import parse_game_param
from p2p.api.schemas.requests import (
    EmptyBody,
    GameActionRequest,
    LessonPliesRequest,
    NewGameRequest,
    PlyRequest,
    RecordedPositionRef,
    SeatPlayerSpec,
)
from p2p.api.threads import run_in_thread
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response, raw_json_response
from ringrift_core.errors import RingriftError
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.play.lessons import FIRST_OPPONENT, GAME, LESSONS
from ringrift_core.play.schemas import LessonRow, LessonsResponse, OpponentRow, PlayersResponse
from ringrift_core.players.difficulty_levels import CHAMPION, LEVELS, DifficultyLevel, find_level
from ringrift_core.players.ladder import EXPERT_ELOS, RATED_PLAYERS
from ringrift_core.players.names import BUILT_IN_PLAYERS, EXPERT, LEVEL_PREFIX, NET_SIMS
from ringrift_core.records.seat_info import SeatInfo
from ringrift_core.search.settings import NEWEST_SEARCH

COURSE = LessonsResponse(
    lessons=tuple(
        LessonRow(id=lesson.id, title=lesson.title, rule=lesson.rule, letters=lesson.letters) for lesson in LESSONS
    ),
    game=GAME,
    opponent=FIRST_OPPONENT,
)
PERSON = "person"
PLAYERS_MAX = 50  # most nets in the list of players
SEARCHING = "heuristic"  # the built-in player that can search; for the others `sims` has no meaning


class LessonsReviewsApi:
    """The handlers of lessons, reviews and puzzles."""

    def __init__(self, play: PlayProcessClient, games: GameLookupApi) -> None:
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
        body = await parse_request_body(request, LessonPliesRequest)
        response = await self._play.request("lesson", lesson=request.match_info["id"], plies=body.plies)
        return raw_json_response(json_or_raise(response))

    async def _get_review_or_puzzles(self, kind: str, request: web.Request) -> web.Response:
        """Respond with the review or the puzzles of a finished game.

        Only the first request for a game fetches its recording, which may be on another node.
        """
        await parse_request_body(request, EmptyBody)
        game_id = request.match_info["id"]
        response = await self._play.request("study", kind=kind, game=game_id)
        if response.status == 404:
            recording = await asyncio.to_thread(msgspec.json.decode, await self._games.fetch_recording(game_id))
            if recording["winner"] is None:
                raise RequestError("this game is still being played; try again when it is over", 409)
            plies = [ply["text"] for ply in recording["plies"]]
            response = await self._play.request("study", kind=kind, game=game_id, key=recording["game"], plies=plies)
        return raw_json_response(json_or_raise(response))


class HumanPlayApi:
    """The handlers of games between people and computer players."""

    def __init__(self, node: NodeFacade, play: PlayProcessClient, games: GameLookupApi) -> None:
        self._node = node
        self._play = play
        self._games = games

    @property
    def handlers(self) -> Handlers:
        """The handlers, by route."""
        actions = ("undo", "takeback", "resign", "hint")
        return {
            "POST /play": self._start_game,
            "GET /play": self._list_games_in_progress,
            "GET /play/players": self._list_opponents,
            "GET /play/{id}": self._get_game_state,
            "POST /play/{id}/ply": self._play_ply,
            **{f"POST /play/{{id}}/{action}": self._run_game_action for action in actions},
            "POST /play/{id}/save": self._get_record,
            "DELETE /play/{id}": self._close_play_session,
        }

    async def _start_game(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, NewGameRequest)
        key = ConfigKey.parse(body.game)
        if len(body.seats) != key.players:
            raise RequestError(f"{key} has {key.players} seats, not {len(body.seats)}")
        agents = [await self._resolve_seat_player(seat, key) for seat in body.seats]
        response = await self._play.request(
            "begin",
            game=str(key),
            agents=agents,
            plies=[] if body.from_ is None else await self._fetch_recorded_prefix(body.from_, key),
            hints_by=await self._choose_hint_player(key),
        )
        return raw_json_response(json_or_raise(response))

    async def _choose_hint_player(self, key: ConfigKey) -> str:
        """Choose who gives hints: the champion's file, or the expert if the champion is missing or weaker."""
        learner = with_valid_ratings(self._node.state).learner(str(key))
        if learner.champion is None or build_player_rating(learner, learner.champion).weaker_than_bundled:
            return EXPERT
        path = self._node.folder.net(learner.champion)
        return str(path) if await asyncio.to_thread(path.exists) else EXPERT

    async def _fetch_recorded_prefix(self, start: RecordedPositionRef, key: ConfigKey) -> list[str]:
        """Return the plies of a recorded game before the position from which to play."""
        recording = await asyncio.to_thread(msgspec.json.decode, await self._games.fetch_recording(start.id))
        if recording["game"] != str(key):
            raise RequestError(f"{start.id} is a game of {recording['game']}, not of {key}")
        if start.ply > len(recording["plies"]):
            raise RequestError(f"{start.id} has {len(recording['plies'])} plies, not {start.ply}")
        return [ply["text"] for ply in recording["plies"][: start.ply]]

    async def _resolve_seat_player(self, seat: SeatPlayerSpec, key: ConfigKey) -> dict[str, object]:
        """Resolve the player of a seat to the description that the child process takes."""
        if seat.who == PERSON:
            return {"who": PERSON, "row": SeatInfo(name=PERSON).model_dump()}
        if seat.who in BUILT_IN_PLAYERS:
            player = BUILT_IN_PLAYERS[seat.who]
            info = SeatInfo(name=player.label, sha256=player.sha256)
            if seat.who == SEARCHING and (seat.sims or seat.seconds):
                search = {"sims": seat.sims or None, "seconds": seat.seconds, "search": NEWEST_SEARCH}
                info = info.model_copy(update=search)
            return {"who": seat.who, "row": info.model_dump()}
        if seat.who.startswith(LEVEL_PREFIX):
            name = _level_display_name(find_level(key, seat.who.removeprefix(LEVEL_PREFIX)))
            return {"who": seat.who, "row": SeatInfo(name=name).model_dump()}

        # All other players are nets: either bundled ones, or the cluster's own.
        sims = NET_SIMS if seat.sims is None and seat.seconds is None else seat.sims
        learner = self._node.state.learner(str(key))
        if bundled := bundled_net_name(list_known_nets(learner), seat.who):
            info = SeatInfo(name=bundled, sims=sims, seconds=seat.seconds, search=NEWEST_SEARCH)
            return {"who": bundled, "row": info.model_dump()}

        if seat.who == CHAMPION and learner.champion is None:
            raise RequestError(f"{key} has no champion yet; play against {EXPERT} for now", 409)
        net = resolve_model(await self._list_nets(key), seat.who)
        path = self._node.folder.net(net.sha256)
        if not await asyncio.to_thread(path.exists):
            try:
                await self._node.intake.inputs.fetch_net(str(key), net.sha256)
            except RingriftError as error:
                raise RequestError(f"the file of this net cannot be fetched: {error}", 503) from error
        info = SeatInfo(
            name=_net_display_name(net),
            sha256=net.sha256,
            version=net.generation,
            sims=sims,
            seconds=seat.seconds,
            search=NEWEST_SEARCH,
        )
        return {"who": str(path), "row": info.model_dump()}

    async def _list_nets(self, key: ConfigKey) -> tuple[ModelRow, ...]:
        state = self._node.state
        registry = self._node.registry
        return await run_in_thread(lambda: list_model_rows(state, registry, (str(key),)))

    async def _list_opponents(self, request: web.Request) -> web.Response:
        game = parse_game_param(request)
        if game is None:
            raise RequestError("choose a game, for example ?game=hex8_2p")

        nets = sorted(await self._list_nets(ConfigKey.parse(game)), key=lambda net: net.role != CHAMPION)
        learner = with_valid_ratings(self._node.state).learner(game)
        rows = [
            OpponentRow(
                who=CHAMPION if net.role == CHAMPION else net.sha256,
                name=_net_display_name(net),
                version=net.generation,
                sha256=net.sha256,
                **dict(build_player_rating(learner, net.sha256)),
            )
            for net in nets[:PLAYERS_MAX]
        ]

        rows.append(OpponentRow(who=EXPERT, name=EXPERT, version=None, elo=EXPERT_ELOS[game]))
        rows += [
            OpponentRow(
                who=who, name=player.label, version=None, elo=RATED_PLAYERS[game][who].elo, searches=who == SEARCHING
            )
            for who, player in reversed(BUILT_IN_PLAYERS.items())
        ]
        rows += [
            OpponentRow(
                who=f"{LEVEL_PREFIX}{level.name}",
                name=_level_display_name(level),
                version=None,
                elo=level.elo,
                searches=False,
            )
            for level in reversed(LEVELS[game])
        ]
        return json_response(PlayersResponse(players=tuple(rows), games=tuple(map(str, CONFIG_KEYS))))

    async def _list_games_in_progress(self, _request: web.Request) -> web.Response:
        return raw_json_response(json_or_raise(await self._play.request("sessions")))

    async def _get_game_state(self, request: web.Request) -> web.Response:
        session_id = request.match_info["id"]
        first_ply = parse_from_ply_param(request)
        response = await self._play.request("state", table=session_id, first=first_ply)
        return raw_json_response(json_or_raise(response))

    async def _play_ply(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, PlyRequest)
        response = await self._play.request("ply", table=request.match_info["id"], text=body.text, changes=body.changes)
        return raw_json_response(json_or_raise(response))

    async def _run_game_action(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, GameActionRequest)
        action = request.path.rpartition("/")[2]
        response = await self._play.request(action, table=request.match_info["id"], changes=body.changes)
        return raw_json_response(json_or_raise(response))

    async def _get_record(self, request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        response = await self._play.request("save", table=request.match_info["id"])
        return raw_json_response(json_or_raise(response))

    async def _close_play_session(self, request: web.Request) -> web.Response:
        response = await self._play.request("end", table=request.match_info["id"])
        return raw_json_response(json_or_raise(response))


def _level_display_name(level: DifficultyLevel) -> str:
    return f"{level.name} level"


def _net_display_name(net: ModelRow) -> str:
    return net.bundled_name or (net.sha256[:8] if net.generation is None else f"v{net.generation}")
