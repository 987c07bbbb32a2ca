"""Handler of `POST /cluster/games/{sha256}`: takes the unfinished selfplay games of a node that is leaving."""

from aiohttp import web

from p2p.api.guard import SENDER
from p2p.exchange.blob_api import parse_path_digest
from p2p.exchange.unfinished_games import UnfinishedGameTransfer
from p2p.net.errors import RequestError
from p2p.net.json_answer import Handlers
from p2p.net.node_calls import CallError
from ringrift_core.errors import StorageError


def unfinished_games_handlers(games: UnfinishedGameTransfer) -> Handlers:
    """The handler, by route."""

    async def adopt_games(request: web.Request) -> web.Response:
        try:
            await games.receive_from_peer(request[SENDER], parse_path_digest(request))
        except (CallError, StorageError) as error:
            raise RequestError(
                f"the unfinished selfplay games could not be fetched from the calling node: {error}",
                409,
                code="not_taken",
            ) from error
        return web.Response(status=204)

    return {"POST /cluster/games/{sha256}": adopt_games}
