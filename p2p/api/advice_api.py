"""Handler of `/advice`: how the cluster is doing in one sentence, and what is wrong, what it costs and what to do.

The leader has the fullest view, so other nodes forward its advice and add their own problems. If the leader does not
respond in time, a node reports only what it knows itself.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from aiohttp import web
from pydantic import ValidationError

from managers.cluster.forwarded_conditions import OBSERVED_TYPES
from managers.report.diagnostics.advice import MEMBER_ROW, build_advice
from managers.report.diagnostics.advice_records import Advice, AdviceRow
from managers.report.status_records import NodeRow, NodeStatus
from managers.runtime.condition import ConditionType
from p2p.api.node_facade import NodeFacade
from p2p.api.routes import find_route
from p2p.net.errors import Handler, RequestError
from p2p.net.json_answer import Handlers, json_response, raw_json_response

LEADER_S = 2.0  # for the leader's advice
UPGRADE_LINES = frozenset({"helpers"})  # about the whole cluster, but unknown to a leader of an earlier release
# The leader's lines for conditions that a node also shows as its own
FORWARDED_LINES = frozenset(f"{MEMBER_ROW} {kind}" for kind in ConditionType if kind not in OBSERVED_TYPES)

HandlerWrapper = Callable[[Handler], Handler]
FetchNodeRows = Callable[[], Awaitable[Sequence[NodeRow]]]  # the rows of `/nodes`


def advice_handlers(source: NodeFacade, via_leader: HandlerWrapper, machines: FetchNodeRows) -> Handlers:
    """The handler, by route; `via_leader` returns a handler that forwards its requests to the leader."""

    cached: tuple[NodeStatus, Sequence[NodeRow], bytes] | None = None  # the latest, and what it was made of

    async def local_advice(_request: web.Request) -> web.Response:
        nonlocal cached
        await source.board.refresh_if_stale()
        status, rows = source.board.status, await machines()
        if cached is None or cached[0] is not status or cached[1] is not rows:
            cached = status, rows, build_advice(status, rows).model_dump_json().encode()  # bytes, as from the leader
        return raw_json_response(cached[2])

    query_leader = via_leader(local_advice)

    async def get_advice(request: web.Request) -> web.StreamResponse:
        with suppress(RequestError, TimeoutError, ValidationError):  # an older version has no advice, or another form
            async with asyncio.timeout(LEADER_S):
                response, _ = await asyncio.gather(query_leader(request), source.board.refresh_if_stale())
            if isinstance(response, web.Response) and response.status == 200 and isinstance(response.body, bytes):
                if cached is not None and response.body is cached[2]:
                    return response  # this node leads
                from_leader = Advice.model_validate_json(response.body)
                return json_response(
                    merge_advice(from_leader, build_advice(source.board.status), source.board.status.node_id)
                )
        return await local_advice(request)

    return {"GET /advice": get_advice}


def merge_advice(from_leader: Advice, own: Advice, node: str) -> Advice:
    """The leader's advice as `node` shows it, with what is wrong with that node alone at the end."""
    known = {it.id for it in from_leader.advice}
    mine = (it for it in own.advice if (it.node == node or it.id in UPGRADE_LINES) and it.id not in known)
    theirs = (row for row in from_leader.advice if not (row.node == node and row.id in FORWARDED_LINES))
    return from_leader.model_copy(update={"advice": (*(_drop_remote_remedy(node, row) for row in theirs), *mine)})


def _drop_remote_remedy(node: str, line: AdviceRow) -> AdviceRow:
    """The line without its remedy if that is a request which only the node that it is about can carry out."""
    remedy = line.remedy
    if remedy is None or remedy.method is None or remedy.path is None or line.node in {None, node}:
        return line
    route = find_route(remedy.method, remedy.path)
    return line if route is not None and route.forwarded else line.model_copy(update={"remedy": None})
