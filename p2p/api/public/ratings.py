"""Handlers of ratings and settings: `/elo`, `/config`; and what the handlers of jobs, nodes and nets share with them.

Lists are built in threads, from immutable states. Those of nets and ratings are cached for a second.
"""

import asyncio
from collections.abc import Callable
from typing import TypeVar

from aiohttp import web
from pydantic import BaseModel

from managers.report.learning.listings import list_elo_rows
from managers.runtime.live_settings import list_cluster_games
from p2p.api.node_facade import NodeFacade
from p2p.api.schemas.responses import ConfigResponse, EloResponse
from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.json_io import Handlers, get_query_param, raw_json_response
from ringrift_core.config.input_coercion import match_choice
from ringrift_core.game.config_key import ConfigKey

CACHE_TTL_S = 1.0  # how long a list of nets or ratings is cached
THREAD_S = 30.0  # for a thread to be free and the disk to respond

T = TypeVar("T")


def elo_and_config_handlers(source: NodeFacade, monotonic: Callable[[], float]) -> Handlers:
    """The handlers, by route."""
    cache = ResultCache(monotonic)

    async def elo(request: web.Request) -> web.Response:
        state = source.state
        wanted = parse_game_param(request)
        trained = list_cluster_games(state, source.settings)
        games = (wanted,) if wanted is not None else tuple(dict.fromkeys((*trained, *state.learners)))
        found = await cache.get_or_compute(f"elo {wanted}", lambda: {it: list_elo_rows(state, it) for it in games})
        return await build_response_in_thread(lambda: EloResponse(games=found))

    async def config(_request: web.Request) -> web.Response:
        settings = source.settings.model_dump(mode="json")
        provenance = dict(source.setting_sources)
        return await build_response_in_thread(lambda: ConfigResponse(settings=settings, provenance=provenance))

    return {"GET /elo": elo, "GET /config": config}


class ResultCache:
    """Caches results for CACHE_TTL_S seconds; concurrent requests for the same one wait for a single computation."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._entries: dict[str, tuple[float, object, object]] = {}
        self._locks: dict[str, asyncio.Lock] = {}

    async def get_or_compute(self, name: str, make: Callable[[], T], version: object = None) -> T:
        """The cached result of this `version`, or a new one made in a thread. No name is evicted, so use few."""
        async with self._locks.setdefault(name, asyncio.Lock()):
            at, cached_version, result = self._entries.get(name, (-CACHE_TTL_S, None, None))
            if self._monotonic() - at >= CACHE_TTL_S or cached_version != version:
                result = await run_in_thread(make)
                self._entries[name] = (self._monotonic(), version, result)
            return result  # type: ignore[return-value]


async def build_response_in_thread(make: Callable[[], BaseModel]) -> web.Response:
    """A response with a record that is built and serialized in a thread."""
    return raw_json_response(await run_in_thread(lambda: make().model_dump_json()))


async def run_in_thread(make: Callable[[], T]) -> T:
    """Call a function in a thread; TimeoutError if it takes more than THREAD_S seconds."""
    async with asyncio.timeout(THREAD_S):
        return await asyncio.to_thread(make)


def parse_game_param(request: web.Request) -> str | None:
    """The query parameter `game`, None if it is absent; RulesError if it is not a configuration."""
    text = get_query_param(request, "game")
    return None if text is None else str(ConfigKey.parse_typed(text))


def parse_choice_param(request: web.Request, name: str, choices: tuple[str, ...]) -> str | None:
    """A query parameter, None if it is absent; RequestError if it is not one of `choices`."""
    if (text := get_query_param(request, name)) is None:
        return None
    if (choice := match_choice(text, choices)) is None:
        raise RequestError(f"query parameter {name} is {text[:40]!r}; use one of {', '.join(choices)}")
    return choice
