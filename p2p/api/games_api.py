"""Handlers for recorded and live games, wherever in the cluster they are.

GET /games, /games/live             lists: this node asks some others and joins their answers
GET /games/ID, /games/live/ID       one game: from this node, else from one that has it
GET /models/NEW/against/OLD         positions that decided their gauntlet

A node that is queried by another node reports only its own games.
"""

import asyncio
import json
from collections.abc import Iterable, Iterator
from functools import partial
from typing import TypeVar, cast, get_args
from urllib.parse import urlencode

from aiohttp import web
from pydantic import ValidationError

from managers.jobs.play_process import PlayProcessClient, PlayResponse
from managers.state.tasks import GauntletTask
from p2p.api.cluster_api import digits_of, game_of, one_of
from p2p.api.guard import SENDER
from p2p.api.node_facade import NodeFacade
from p2p.api.shared_answers import SingleFlightCache
from p2p.exchange.exchange import Exchange
from p2p.net.errors import RequestError
from p2p.net.json_answer import Handlers, get_query, json_response, limit_of, number_of, raw_json_response
from p2p.net.node_calls import CallError
from ringrift_core.play.games_query import GamesQuery, matches_query
from ringrift_core.play.records import (
    GameRow,
    GamesResponse,
    Kind,
    LiveGamesResponse,
    Result,
    after_cursor,
    newest_first_key,
    page_of,
)

KINDS = ("selfplay", "gauntlet", "person")
QUERIED_NODES_MAX = 16  # other nodes that are asked for a list
QUERY_S = 5.0
LIST_BYTES_MAX = 4 << 20
GAME_BYTES_MAX = 64 << 20
PLIES_MAX = 1 << 20
LIVE_FRESH_S = 1.0  # pages poll a live game this often

Listed = TypeVar("Listed", GamesResponse, LiveGamesResponse)


class Games:
    """Finds games in the cluster."""

    def __init__(self, play: PlayProcessClient, exchange: Exchange, node: NodeFacade) -> None:
        self._play = play
        self._exchange = exchange
        self._node = node
        self._watched = SingleFlightCache[bytes](LIVE_FRESH_S)

    @property
    def handlers(self) -> Handlers:
        """The handlers, by route."""
        return {
            "GET /games": self._list,
            "GET /games/live": self._live,
            "GET /games/{id}": self._game,
            "GET /games/live/{id}": self._live_game,
            "GET /models/{sha256}/against/{other}": self._against,
        }

    async def _list(self, request: web.Request) -> web.Response:
        query = query_of(request)
        own = found_in(await self._play.request("games", **query._asdict()))
        if SENDER in request:
            return raw_json_response(own)
        others = self._holders_of_games()
        pages = [GamesResponse.model_validate_json(own), *await self._query_nodes(others, request, GamesResponse)]
        ends = (response.next for response in pages if response.next is not None)
        end = max(ends, key=lambda it: after_cursor(it)[0], default="")  # older games of that node are still missing
        rows = (
            row for response in pages for row in response.games if matches_query(row, query)
        )  # older nodes filter less
        return json_response(page_of(unique(rows), end, query.limit))

    async def _live(self, request: web.Request) -> web.Response:
        make = self._live_here if SENDER in request else partial(self._live_everywhere, request)
        return raw_json_response(await self._watched.get(("list", SENDER in request), make))

    async def _live_here(self) -> bytes:
        return found_in(await self._play.request("live"))

    async def _live_everywhere(self, request: web.Request) -> bytes:
        own = await self._live_here()
        busy = (job.node for job in self._node.state.jobs.active.values() if job.kind in KINDS)
        nodes = [node for node in dict.fromkeys(busy) if node in self._exchange.others()]
        pages = [
            LiveGamesResponse.model_validate_json(own),
            *await self._query_nodes(nodes, request, LiveGamesResponse),
        ]
        rows = sorted(unique(row for response in pages for row in response.games), key=newest_first_key)
        return LiveGamesResponse(games=tuple(rows)).model_dump_json().encode()

    async def _live_game(self, request: web.Request) -> web.Response:
        key = request.match_info["id"], first_of(request), SENDER in request
        make = partial(self.recording, key[0], key[1], own_only=key[2])
        return raw_json_response(await self._watched.get(key, make))

    async def _game(self, request: web.Request) -> web.Response:
        own_only, first = SENDER in request, first_of(request)
        return raw_json_response(await self.recording(request.match_info["id"], first, own_only=own_only))

    async def recording(self, game_id: str, first: int = 0, *, own_only: bool = False) -> bytes:
        """A game as JSON (`Recording`), with its plies from `first` on; RequestError if no node has it."""
        response = await self._play.request("game", game=game_id, first=first)
        return await self._here_or_elsewhere(response, f"/games/{game_id}?from={first}", (), own_only=own_only)

    async def _against(self, request: web.Request) -> web.Response:
        new, old = (digits_of(request.match_info[name]) for name in ("sha256", "other"))
        response = await self._play.request("against", new=new, old=old)
        gauntlet_nodes = self._find_gauntlet_nodes(new)
        path = f"/models/{new}/against/{old}"
        return raw_json_response(
            await self._here_or_elsewhere(response, path, gauntlet_nodes, own_only=SENDER in request)
        )

    async def _here_or_elsewhere(
        self, response: PlayResponse, path: str, holders: Iterable[str], *, own_only: bool
    ) -> bytes:
        """The answer of this node or, if the game is not here, of one that has it."""
        if response.status != 404 or own_only:
            return found_in(response)
        missing = json.loads(response.content)
        named = (missing["node"], *self._exchange.peers.holders_by_stem(missing["stem"])) if missing["stem"] else ()
        others = self._exchange.others()
        for node in dict.fromkeys((missing["node"], *named, *holders)):
            if node in others:
                try:
                    return await self._exchange.calls.request(
                        node, "GET", path, timeout_s=4 * QUERY_S, bytes_max=GAME_BYTES_MAX
                    )
                except CallError:
                    continue
        return found_in(response)

    async def _query_nodes(self, nodes: Iterable[str], request: web.Request, kind: type[Listed]) -> list[Listed]:
        """The answers of other nodes to the same question; those that do not answer are left out."""
        path = request.path + (f"?{urlencode(request.query)}" if request.query else "")

        async def query_node(node: str) -> Listed | None:
            try:
                content = await self._exchange.calls.request(
                    node, "GET", path, timeout_s=QUERY_S, bytes_max=LIST_BYTES_MAX
                )
                return await asyncio.to_thread(kind.model_validate_json, content)
            except (CallError, ValidationError):
                return None

        found = await asyncio.gather(*(query_node(node) for node in list(nodes)[:QUERIED_NODES_MAX]))
        return [response for response in found if response is not None]

    def _holders_of_games(self) -> list[str]:
        """The other nodes, those with the latest matches first."""
        latest = dict.fromkeys(sorted(self._exchange.others()), 0)
        for holders in self._exchange.peers.holders_by_digest("match").values():
            for node, ref in holders:
                if node in latest:
                    latest[node] = max(latest[node], ref.at)
        return sorted(latest, key=lambda node: -latest[node])

    def _find_gauntlet_nodes(self, candidate: str) -> Iterator[str]:
        """The nodes that have played a gauntlet of a net, the latest first."""
        for job in reversed(self._node.state.jobs.finished.values()):
            if isinstance(job.task, GauntletTask) and job.task.candidate.startswith(candidate) and job.node:
                yield job.node


def query_of(request: web.Request) -> GamesQuery:
    """The games that a request asks for; RequestError if a parameter is not valid."""
    cursor, model = get_query(request, "cursor"), get_query(request, "model")
    try:
        after = None if cursor is None else after_cursor(cursor)
    except ValueError:
        raise RequestError(f"invalid cursor {str(cursor)[:20]!r}; use `next` from an earlier response") from None
    result = one_of(request, "result", get_args(Result))
    if result in {"won", "lost"} and model is None:
        raise RequestError(f"the filter result={result} needs a net; add model=DIGEST")
    return GamesQuery(
        game=game_of(request),
        kind=cast("Kind | None", one_of(request, "kind", KINDS)),
        model=None if model is None else digits_of(model),
        after=after,
        limit=limit_of(request),
        result=cast("Result | None", result),
        plies_min=number_of(request, "plies_min", 0, PLIES_MAX),
        plies_max=number_of(request, "plies_max", 0, PLIES_MAX, PLIES_MAX),
        surprise_min=number_of(request, "surprise_min", 0, 100),
    )


def found_in(response: PlayResponse) -> bytes:
    """The JSON of an answer; RequestError if it is an error."""
    if response.status != 200:
        raise RequestError(json.loads(response.content)["message"], response.status)
    return response.content


def first_of(request: web.Request) -> int:
    """The query parameter `from`: the number of the first ply that is asked for."""
    return number_of(request, "from", 0, 999_999)


def unique(rows: Iterable[GameRow]) -> Iterable[GameRow]:
    """The rows without those whose game is already listed."""
    return {row.id: row for row in rows}.values()
