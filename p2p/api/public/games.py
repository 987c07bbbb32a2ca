"""Handlers for recorded and live games, wherever in the cluster they are.

GET /games, /games/live             lists: this node queries some others and merges their responses
GET /games/ID, /games/live/ID       one game: from this node, else from one that has it
GET /models/NEW/against/OLD         positions that decided their gauntlet

A node that is queried by another node reports only its own games.
"""

import asyncio
import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import cast, get_args
from urllib.parse import urlencode

from aiohttp import web
from pydantic import ValidationError

from managers.serving.play_process import PlayProcessClient, WorkerHttpResponse
from managers.state.records.tasks import GauntletTask
from p2p.api.auth_middleware import SENDER
from p2p.api.node_facade import NodeFacade
from p2p.api.public.nets import find_digest_prefix, parse_model_param
from p2p.api.query_params import parse_choice_param, parse_game_param
from p2p.api.single_flight import SingleFlightCache
from p2p.file_services.file_exchange import PeerFileExchange
from p2p.transport.client.signed_calls import CallError
from p2p.transport.server import json_io
from p2p.transport.server.error_responses import RequestError
from ringrift_core.play.game_filter import GamesQuery
from ringrift_core.play.schemas import (
    GameRow,
    GamesResponse,
    LiveGamesResponse,
    ResultFilter,
    newest_first_key,
    paginate_games,
    parse_cursor,
)
from ringrift_core.records.seat_info import GameKind

KINDS = ("selfplay", "gauntlet", "person")
QUERIED_NODES_MAX = 16  # most other nodes that are queried for a list
QUERY_S = 5.0
LIST_BYTES_MAX = 4 << 20
GAME_BYTES_MAX = 64 << 20
PLIES_MAX = 1 << 20
LIVE_FRESH_S = 1.0  # pages poll a live game this often


class GameLookupApi:
    """Finds games in the cluster."""

    def __init__(self, play: PlayProcessClient, exchange: PeerFileExchange, node: NodeFacade) -> None:
        self._play = play
        self._exchange = exchange
        self._node = node
        self._live_cache = SingleFlightCache[bytes](LIVE_FRESH_S)

    @property
    def handlers(self) -> json_io.Handlers:
        """The handlers, by route."""
        return {
            "GET /games": self._list_recorded_games,
            "GET /games/live": self._list_live_games,
            "GET /games/{id}": self._get_game,
            "GET /games/live/{id}": self._get_live_game,
            "GET /models/{sha256}/against/{other}": self._get_decisive_positions,
        }

    async def _list_recorded_games(self, request: web.Request) -> web.Response:
        query = parse_games_query(request, await parse_model_param(self._node, request))
        if query.model is not None:  # send the digest, so that all nodes look for the same net
            request = request.clone(rel_url=request.rel_url.update_query(model=query.model))
        own_page = json_or_raise(await self._play.request("games", **query._asdict()))
        if SENDER in request:
            return json_io.raw_json_response(own_page)

        peers = self._peers_by_latest_match()
        pages = [GamesResponse.model_validate_json(own_page), *await self._query_nodes(peers, request, GamesResponse)]

        # The merged page stops at the newest cursor of any node, because that node's older games are still missing.
        cursors = (response.next for response in pages if response.next is not None)
        end_cursor = max(cursors, key=lambda cursor: parse_cursor(cursor)[0], default="")
        rows = (row for response in pages for row in response.games)
        configs = (config for response in pages for config in response.configs)
        return json_io.json_response(paginate_games(deduplicate_games(rows), end_cursor, query.limit, configs))

    async def _list_live_games(self, request: web.Request) -> web.Response:
        list_games = (
            self._list_local_live_games if SENDER in request else partial(self._list_cluster_live_games, request)
        )
        return json_io.raw_json_response(await self._live_cache.get_or_compute(("list", SENDER in request), list_games))

    async def _list_local_live_games(self) -> bytes:
        return json_or_raise(await self._play.request("live"))

    async def _list_cluster_live_games(self, request: web.Request) -> bytes:
        own_page = await self._list_local_live_games()
        playing_nodes = (job.node for job in self._node.state.jobs.active.values() if job.kind in KINDS)
        nodes = [node for node in dict.fromkeys(playing_nodes) if node in self._exchange.live_peers()]
        pages = [LiveGamesResponse.model_validate_json(own_page)]
        pages += await self._query_nodes(nodes, request, LiveGamesResponse)
        rows = sorted(deduplicate_games(row for response in pages for row in response.games), key=newest_first_key)
        return LiveGamesResponse(games=tuple(rows)).model_dump_json().encode()

    async def _get_live_game(self, request: web.Request) -> web.Response:
        game_id = request.match_info["id"]
        first_ply = parse_from_ply_param(request)
        own_only = SENDER in request
        fetch = partial(self.fetch_recording, game_id, first_ply, own_only=own_only)
        recording = await self._live_cache.get_or_compute((game_id, first_ply, own_only), fetch)
        return json_io.compressed_json_response(recording)

    async def _get_game(self, request: web.Request) -> web.Response:
        own_only = SENDER in request
        first_ply = parse_from_ply_param(request)
        recording = await self.fetch_recording(request.match_info["id"], first_ply, own_only=own_only)
        return json_io.compressed_json_response(recording)

    async def fetch_recording(self, game_id: str, first: int = 0, *, own_only: bool = False) -> bytes:
        """Return a game as JSON (`GameRecording`), with its plies from `first` on.

        Raises RequestError if no node has it.
        """
        response = await self._play.request("game", game=game_id, first=first)
        return await self._unwrap_or_query_holders(response, f"/games/{game_id}?from={first}", (), own_only=own_only)

    async def _get_decisive_positions(self, request: web.Request) -> web.Response:
        new_digest = await find_digest_prefix(self._node, request.match_info["sha256"])
        old_digest = await find_digest_prefix(self._node, request.match_info["other"])
        response = await self._play.request("against", new=new_digest, old=old_digest)
        gauntlet_nodes = self._find_gauntlet_nodes(new_digest)
        path = f"/models/{new_digest}/against/{old_digest}"
        content = await self._unwrap_or_query_holders(response, path, gauntlet_nodes, own_only=SENDER in request)
        return json_io.raw_json_response(content)

    async def _unwrap_or_query_holders(
        self, response: WorkerHttpResponse, path: str, holders: Iterable[str], *, own_only: bool
    ) -> bytes:
        """Return the body of the local response. After a 404, request `path` from the nodes that may have the game."""
        if response.status != 404 or own_only:
            return json_or_raise(response)

        # The error may name a node to ask, and the digest prefix of the file that has the game.
        error_body = json.loads(response.content)
        digest_prefix = error_body["stem"]
        file_holders = (
            (error_body["node"], *self._exchange.peers.holders_of_digest_prefix(digest_prefix)) if digest_prefix else ()
        )
        live_peers = self._exchange.live_peers()
        calls = self._exchange.calls
        for node in dict.fromkeys((error_body["node"], *file_holders, *holders)):
            if node in live_peers:
                with suppress(CallError):
                    return await calls.request(node, "GET", path, timeout_s=4 * QUERY_S, bytes_max=GAME_BYTES_MAX)
        return json_or_raise(response)

    async def _query_nodes[GameListT: (GamesResponse, LiveGamesResponse)](
        self, nodes: Iterable[str], request: web.Request, schema: type[GameListT]
    ) -> list[GameListT]:
        """Return the responses of other nodes to the same query. Nodes that do not respond are left out."""
        path = request.path + (f"?{urlencode(request.query)}" if request.query else "")
        calls = self._exchange.calls

        async def query_node(node: str) -> GameListT | None:
            try:
                content = await calls.request(node, "GET", path, timeout_s=QUERY_S, bytes_max=LIST_BYTES_MAX)
                return await asyncio.to_thread(schema.model_validate_json, content)
            except CallError, ValidationError:
                return None

        responses = await asyncio.gather(*(query_node(node) for node in list(nodes)[:QUERIED_NODES_MAX]))
        return [response for response in responses if response is not None]

    def _peers_by_latest_match(self) -> list[str]:
        """Return the other nodes, those with the latest matches first."""
        latest_match_at = dict.fromkeys(sorted(self._exchange.live_peers()), 0)
        for holders in self._exchange.peers.holders_by_digest("match").values():
            for node, ref in holders:
                if node in latest_match_at:
                    latest_match_at[node] = max(latest_match_at[node], ref.at)
        return sorted(latest_match_at, key=lambda node: -latest_match_at[node])

    def _find_gauntlet_nodes(self, candidate: str) -> Iterator[str]:
        """Yield the nodes that have played a gauntlet of a net, the latest first."""
        for job in reversed(self._node.state.jobs.finished.values()):
            if isinstance(job.task, GauntletTask) and job.task.candidate.startswith(candidate) and job.node:
                yield job.node


def parse_games_query(request: web.Request, model: str | None) -> GamesQuery:
    """Return the filters and page of a request.

    Raises RequestError if a parameter is not valid.
    """
    cursor = json_io.get_query_param(request, "cursor")
    try:
        after = None if cursor is None else parse_cursor(cursor)
    except ValueError:
        raise RequestError(f"invalid cursor {str(cursor)[:20]!r}; use `next` from an earlier response") from None
    result = parse_choice_param(request, "result", get_args(ResultFilter))
    if result in {"won", "lost"} and model is None:
        raise RequestError(f"the filter result={result} needs a net; add model=DIGEST")
    gate = parse_choice_param(request, "gate", ("latest",)) is not None
    if gate and model is None:
        raise RequestError("the filter gate=latest needs a net; add model=DIGEST")
    return GamesQuery(
        game=parse_game_param(request),
        kind=cast("GameKind | None", parse_choice_param(request, "kind", KINDS)),
        model=model,
        after=after,
        limit=json_io.parse_limit_param(request),
        result=cast("ResultFilter | None", result),
        plies_min=json_io.parse_int_param(request, "plies_min", 0, PLIES_MAX),
        plies_max=json_io.parse_int_param(request, "plies_max", 0, PLIES_MAX, PLIES_MAX),
        surprise_min=json_io.parse_int_param(request, "surprise_min", 0, 100),
        gate=gate,
    )


def json_or_raise(response: WorkerHttpResponse) -> bytes:
    """Return the JSON of a response.

    Raises RequestError if it is an error.
    """
    if response.status != 200:
        raise RequestError(json.loads(response.content)["message"], response.status)
    return response.content


def parse_from_ply_param(request: web.Request) -> int:
    """Return the query parameter `from`: the number of the first ply to return."""
    return json_io.parse_int_param(request, "from", 0, 999_999)


def deduplicate_games(rows: Iterable[GameRow]) -> Iterable[GameRow]:
    """Return one row for each game id."""
    return {row.id: row for row in rows}.values()
