"""Handlers that list nets, and show a net, its latest gauntlet and its lineage.

Facts that the replicated state has dropped are looked up in this node's files, and then on the nodes that hold them.
"""

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import Protocol

from aiohttp import web

from managers.files.file_ref import FileKind, FileRef
from managers.promotion.net_resolver import DIGEST_PREFIX, AmbiguousNetError, ListedNet, UnknownNetError, resolve_net
from managers.report.learning.gate_reports import gate_report_from_file, gate_report_from_state
from managers.report.learning.lineage import trace_lineage
from managers.report.learning.listings import MODELS_MAX, NetIndex
from managers.report.learning.records import GateReport, ModelRow, NetAncestor
from managers.state.records.learners import NetStatus
from p2p.api.auth_middleware import SENDER
from p2p.api.node_facade import NodeFacade
from p2p.api.query_forwarder import PeerQueryForwarder
from p2p.api.query_params import parse_game_param
from p2p.api.schemas.responses import GauntletReportResponse, LineageResponse, ModelsResponse
from p2p.api.threads import ResultCache, build_response_in_thread, run_in_thread
from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.json_io import Handlers, get_query_param, json_response, parse_int_param
from ringrift_core.errors import StorageError

HOLDERS_MAX = 3  # most nodes that are queried for one result
GAPS_MAX = 5  # most ancestors with missing details that other nodes are queried about


class FileHolders(Protocol):
    """Which other nodes say that they hold a file (p2p/exchange/peer_manifests.py)."""

    def holders(self, sha256: str) -> tuple[str, ...]:
        """Return the nodes that hold a file."""

    def find_by_digest_prefix(self, kind: FileKind, game: str, stem: str) -> tuple[FileRef, tuple[str, ...]] | None:
        """Return a file by the first digits of its digest, and the nodes that hold it."""


def model_handlers(
    source: NodeFacade, peers: PeerQueryForwarder, files: FileHolders, monotonic: Callable[[], float]
) -> Handlers:
    """Return the handlers, by route."""
    cache = ResultCache(monotonic)
    provenance = NetProvenanceLookup(source, peers, files)

    async def models(request: web.Request) -> web.Response:
        game = parse_game_param(request)
        search_text = get_query_param(request, "search")
        limit = parse_int_param(request, "limit", 1, MODELS_MAX, MODELS_MAX)
        index = await cached_index()

        def build_response() -> ModelsResponse:
            nets = index.search(game, search_text)
            return ModelsResponse(models=index.build_listing(nets, limit), total=len(nets))

        return await build_response_in_thread(build_response)

    async def model(request: web.Request) -> web.Response:
        return json_response(await requested_model(request))

    async def gate(request: web.Request) -> web.Response:
        report = await provenance.fetch_gate_report(await requested_model(request), may_query=SENDER not in request)
        return json_response(GauntletReportResponse(**dict(report)))

    async def parents(request: web.Request) -> web.Response:
        lineage = await provenance.fetch_lineage(await requested_model(request), may_query=SENDER not in request)
        return json_response(LineageResponse(nets=lineage))

    async def requested_model(request: web.Request) -> ModelRow:
        net_reference = request.match_info["sha256"]
        if DIGEST_PREFIX.fullmatch(net_reference):
            index = await cached_index()
            return await run_in_thread(lambda: index.build_row(resolve_model(index.nets, net_reference)))
        return await find_model(source, net_reference)

    async def cached_index() -> NetIndex:
        # Clients resolve names in this list, so a new name or champion must be in it at once.
        learners = source.state.learners.values()
        names = tuple((learner.champion, *(net.name for net in learner.nets.values())) for learner in learners)
        return await cache.get_or_compute("models", partial(_build_index, source), version=names)

    return {
        "GET /models": models,
        "GET /models/{sha256}": model,
        "GET /models/{sha256}/gate": gate,
        "GET /models/{sha256}/lineage": parents,
    }


def _build_index(node: NodeFacade, game: str | None = None) -> NetIndex:
    return NetIndex(node.state, node.registry, _list_games(node) if game is None else (game,))


def _list_games(node: NodeFacade) -> tuple[str, ...]:
    state = node.state
    return tuple(dict.fromkeys((*node.settings.games, *state.learners)))


class NetProvenanceLookup:
    """Looks up the gauntlet results and the ancestors of nets. Other nodes are queried only if `may_query` is set."""

    def __init__(self, source: NodeFacade, peers: PeerQueryForwarder, files: FileHolders) -> None:
        self._source = source
        self._peers = peers
        self._files = files

    async def fetch_gate_report(self, row: ModelRow, *, may_query: bool) -> GateReport:
        """Return the report of a net's latest gauntlet.

        Raises RequestError, with the reason, if there was no gauntlet or its result cannot be fetched.
        """
        state = self._source.state
        game = row.game
        report = await run_in_thread(lambda: gate_report_from_state(state, game, row.sha256))
        if report is not None:
            return report

        # The state no longer has the result, so read its file, here or on a node that holds it.
        net = state.learner(game).nets.get(row.sha256)
        stem = None if net is None else net.gauntlet
        if stem is None:
            raise RequestError(explain_missing_gauntlet(row), 404)
        with suppress(StorageError):
            return await run_in_thread(lambda: gate_report_from_file(self._source.folder, game, stem))
        location = self._files.find_by_digest_prefix("gauntlet", game, stem) if may_query else None
        if location is not None:
            _, holders = location
            for node in holders[:HOLDERS_MAX]:
                with suppress(RequestError):
                    return await self._peers.fetch_record(node, f"/models/{row.sha256}/gate", GauntletReportResponse)

        text = f"the gauntlet result {stem} is stored only on nodes that are not responding"
        raise RequestError(f"{text}; its summary: {row.reason or 'nothing'}", 404)

    async def fetch_lineage(self, row: ModelRow, *, may_query: bool) -> tuple[NetAncestor, ...]:
        """Return a net and its ancestors. Nodes that hold a checkpoint are queried for what is not known here."""
        state = self._source.state
        registry = self._source.registry
        chain = await run_in_thread(lambda: trace_lineage(state, registry, row.game, row.sha256))
        ancestors = {net.sha256: net for net in chain}

        # An ancestor has no `rules` if its checkpoint could not be read here.
        incomplete_digests = [net.sha256 for net in chain if net.rules is None] if may_query else []
        for digest in incomplete_digests[:GAPS_MAX]:
            if ancestors[digest].rules is None:  # an earlier response may have filled in the details
                ancestors.update(await self._fetch_remote_ancestors(digest))
        return tuple(ancestors.values())

    async def _fetch_remote_ancestors(self, sha256: str) -> dict[str, NetAncestor]:
        """Return the net and its ancestors, as read from checkpoints by the first holder that responds."""
        for node in self._files.holders(sha256)[:HOLDERS_MAX]:
            with suppress(RequestError):
                response = await self._peers.fetch_record(node, f"/models/{sha256}/lineage", LineageResponse)
                return {net.sha256: net for net in response.nets if net.rules is not None}
        return {}


def explain_missing_gauntlet(row: ModelRow) -> str:
    """Return why a net has no gauntlet result."""
    if row.status == NetStatus.CANDIDATE:
        return "its gauntlet has not finished yet: GET /jobs?kind=gauntlet shows the progress"
    reason = f": {row.reason}" if row.reason else ""
    return f"none of its gauntlets has ended with a verdict{reason}"


def resolve_model[NetT: ListedNet](rows: Sequence[NetT], typed: str, preferred_games: Collection[str] = ()) -> NetT:
    """Find a net as `resolve_net` does, but raise RequestError on failure.

    The status is 409 for an ambiguous text, 404 for an unknown digest, and 400 for any other unknown text.
    """
    try:
        return resolve_net(rows, typed, preferred_games)
    except AmbiguousNetError as error:
        raise RequestError(str(error), 409) from None
    except UnknownNetError as error:
        raise RequestError(str(error), 404 if DIGEST_PREFIX.fullmatch(typed) else 400) from None


async def find_model(node: NodeFacade, typed: str, game: str | None = None) -> ModelRow:
    """Find a net by its digest, name, version or role.

    This bypasses the cache of `GET /models`, because names and roles may just have changed.
    """
    index = await run_in_thread(partial(_build_index, node, game))
    cluster_games = node.settings.games
    return await run_in_thread(lambda: index.build_row(resolve_model(index.nets, typed, cluster_games)))


async def find_digest_prefix(node: NodeFacade, typed: str, game: str | None = None) -> str:
    """Return the digest, or the start of the digest, of the net that `typed` names.

    A digest prefix is not looked up, because games and jobs outlive the records of their nets.
    """
    return typed.lower() if DIGEST_PREFIX.fullmatch(typed) else (await find_model(node, typed, game)).sha256


async def parse_model_param(node: NodeFacade, request: web.Request) -> str | None:
    """Return the digest, or its start, of the net in the query parameter `model`."""
    typed = get_query_param(request, "model")
    return None if typed is None else await find_digest_prefix(node, typed, parse_game_param(request))
