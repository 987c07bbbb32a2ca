"""Handlers for the voters' status, and for non-voters that watch the replicated state and propose commands.

GET  /cluster/voters                                      for users
GET  /cluster/standing, /cluster/digests                  for other nodes
GET  /cluster/watch?since=VERSION&wait=SECONDS&copied=N   later log records, or a snapshot (codec.py)
GET  /cluster/watch?since=...&dump=VERSION&offset=N       the next part of a snapshot
POST /cluster/propose?version=N                           takes a command; returns its result, once applied here
"""

import asyncio
from collections.abc import Callable
from functools import lru_cache

from aiohttp import web

from managers.state.cluster_state import ClusterState
from managers.state.commands import CommandEnvelope, encode
from p2p.api.auth_middleware import SENDER, RequestRefusedError
from p2p.api.node_facade import NodeFacade
from p2p.auth.command_authorization import authorize_command
from p2p.consensus.nonvoter.codec import compress_response
from p2p.consensus.nonvoter.polling_replica import ProposeResponse
from p2p.consensus.nonvoter.watch_feed import FRAMES_MAX, WatchFeed, WatchRequest
from p2p.membership.voters.divergence import DivergenceChecker
from p2p.membership.voters.monitor import VoterMonitor
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response

WAIT_MAX_S = 30.0  # the longest that a long poll is held
CATCH_UP_S = 5.0  # how long to wait for the state version on which a command is based
PROPOSE_S = 8.0  # time limit for a commit; shorter than the proposing node waits for one voter
NUMBER_MAX = (1 << 62) - 1
INLINE_BYTES_MAX = 64 << 10  # responses up to this size are compressed on the event loop, in about a millisecond
OCTETS = "application/octet-stream"


def voter_status_handlers(view: VoterMonitor, check: DivergenceChecker) -> Handlers:
    """Return the handlers, by route."""

    async def voters(_request: web.Request) -> web.Response:
        return json_response(await view.collect_status())

    async def own_report(_request: web.Request) -> web.Response:
        return json_response(view.own_voter_report())

    async def digests(_request: web.Request) -> web.Response:
        return json_response(check.own_digests)

    return {"GET /cluster/voters": voters, "GET /cluster/standing": own_report, "GET /cluster/digests": digests}


def watch_and_propose_handlers(
    node: NodeFacade,
    voters: VoterMonitor,
    feed: WatchFeed[ClusterState],
    wall: Callable[[], float],
    may_count: Callable[[str], bool] = lambda _: False,
) -> Handlers:
    """Return the handlers through which non-voters watch the state and propose commands.

    `wall` returns unix seconds by the machine's clock. `may_count` returns whether a guest may count its own games.
    """
    compress_once = lru_cache(FRAMES_MAX)(compress_response)  # many non-voters get the same response

    async def watch(request: web.Request) -> web.Response:
        _require_voter(voters)
        # A caller that sends `copied` has a copy of the state on its disk.
        if _parse_uint_param(request, "copied"):
            voters.copy_holders.add(request[SENDER])

        snapshot_version = _parse_uint_param(request, "dump")
        since = _parse_uint_param(request, "since")
        wait_s = min(WAIT_MAX_S, float(_parse_uint_param(request, "wait")))
        snapshot_position = None
        if "dump" in request.query:
            snapshot_position = (snapshot_version, _parse_uint_param(request, "offset"))

        content = await feed.answer(WatchRequest(since, wait_s, snapshot_position))
        is_small = len(content) <= INLINE_BYTES_MAX
        content = compress_once(content) if is_small else await asyncio.to_thread(compress_once, content)
        return web.Response(body=content, content_type=OCTETS)

    async def propose(request: web.Request) -> web.Response:
        _require_voter(voters)
        command = await parse_request_body(request, CommandEnvelope)

        # The command must be checked against a state that is at least as new as its sender's.
        consensus = node.local.consensus
        base_version = _parse_uint_param(request, "version")
        if await consensus.changed(base_version - 1, CATCH_UP_S) < base_version:
            text = f"this voter is behind: its copy of the cluster state has not reached version {base_version} yet"
            raise RequestError(f"{text}; try again", 503, code="behind")

        node.local.observe_peer_time(command.at)
        if node.local.check_clock is not None:
            await node.local.check_clock()
        sender = request[SENDER]
        refusal = authorize_command(
            command, sender, consensus.state, clock=node.clock(), wall=wall(), may_count=may_count(sender)
        )
        if refusal is not None:
            raise RequestRefusedError(refusal)

        result = await consensus.propose(encode(command), PROPOSE_S)
        return json_response(ProposeResponse(result=result, version=consensus.version))

    return {"GET /cluster/watch": watch, "POST /cluster/propose": propose}


def _parse_uint_param(request: web.Request, name: str) -> int:
    """Return a query parameter as a non-negative integer, or 0 if it is absent.

    Raises RequestError if it is not such a number.
    """
    text = request.query.get(name)
    if text is None:
        return 0
    if not (text.isascii() and text.isdecimal() and len(text) <= 19 and int(text) <= NUMBER_MAX):
        raise RequestError(f"query parameter {name} is {text[:20]!r}; use a number")
    return int(text)


def _require_voter(voters: VoterMonitor) -> None:
    if not voters.is_voter:
        raise RequestError("this node is not a voter: send the request to a voter", 409, code="not_voter")
