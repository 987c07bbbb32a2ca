"""The handler of `/summary`.

The leader knows the most about problems, so other nodes pass on its summary. They build their own if the leader does
not respond in time.
"""

from collections.abc import Callable
from contextlib import suppress
from urllib.parse import urlencode

from aiohttp import web

from managers.rental.ledger import Ledger
from managers.rental.spending_history import read_spending
from managers.report.summary.builder import build_summary
from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.records import DEFAULT_PERIOD, ClusterSummary, parse_period
from p2p.api.node_facade import NodeFacade
from p2p.api.public.status import LEADER_S
from p2p.api.query_forwarder import PeerQueryForwarder
from p2p.api.threads import ResultCache
from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.json_io import Handlers, get_query_param, json_response


def summary_handlers(
    source: NodeFacade, queries: PeerQueryForwarder, get_ledger: Callable[[], Ledger], monotonic: Callable[[], float]
) -> Handlers:
    """Return the handler, by route."""
    cache = ResultCache(monotonic)

    async def get_summary(request: web.Request) -> web.Response:
        period = get_query_param(request, "period") or DEFAULT_PERIOD
        parse_period(period)
        await source.board.refresh_if_stale()
        status = source.board.status
        if status.leader_id is not None and queries.should_forward_to(request, status.leader_id):
            with suppress(RequestError):
                path = f"/summary?{urlencode({'period': period})}"
                return json_response(await queries.fetch_record(status.leader_id, path, ClusterSummary, LEADER_S))

        state = source.state
        settings = source.settings
        ledger = get_ledger()

        def build() -> ClusterSummary:
            return build_summary(SummaryInputs(state, settings, status, ledger, read_spending(source.folder)), period)

        return json_response(await cache.get_or_compute("summary", build, version=(period, status.at)))

    return {"GET /summary": get_summary}
