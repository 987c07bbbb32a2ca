"""Forwards commands that only the leader can carry out, with the credential of the user.

    handlers = add_leader_forwarding(handlers, forwarder, translations)

Both this node's auth middleware and the leader's check the request. The user's token is sent to the leader.
If the user came through the Unix socket or with a session, this node sends its own token with the same permissions: the
session was opened with that token, and whoever may open the socket may also read the token. Forwarded requests are not
signed with the node's key, so a worker without an admin token cannot forward commands. Without any token, only a leader
on this machine is called.

The leader accepts changes only with the cluster's admin token, if one is set. Its own token may be different or unset;
its local users must then present the cluster's token too.

Names that only this node knows (files, versions) are translated before a request is sent. A request is forwarded only
once. This node stops waiting for the response when it learns that another node is the leader, or that no node can write
to the replicated state. After SUSPECT_LEADER_S it polls the other voters to find out.
"""

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import NamedTuple, Self

import aiohttp
from aiohttp import web

from managers.local_node import LocalNode
from managers.runtime.cancellation import await_unless_impossible
from managers.state.printable_line import one_line
from managers.state.records.members import Member
from p2p.api.auth_middleware import BEARER_HEADER, GRANT, NO_CREDENTIAL, PEER, PRINCIPAL, SAFE_METHODS
from p2p.api.routes import ROUTES
from p2p.auth.access_tokens import ClusterTokenVerifier
from p2p.auth.principals import Principal
from p2p.auth.token_credentials import Credentials, parse_bearer_token
from p2p.membership.voters.monitor import VoterMonitor
from p2p.transport.client.http_client import HttpClient, HttpResponse
from p2p.transport.request_source import ConnectionLocality
from p2p.transport.server.error_responses import Handler, RequestError
from p2p.transport.server.json_io import Handlers
from ringrift_core.config.address_parsing import is_loopback_host

FORWARDED_BY = "X-RingRift-Forwarded"  # header with the node that has forwarded the request
RESPONSE_S = 60.0  # how long to wait for the leader's response
CONNECT_S = 4.0
SUSPECT_LEADER_S = 0.5  # the leader is suspected if it has not responded after this time
RESPONSE_BYTES_MAX = 4 << 20
CONCURRENT_MAX = 64  # most requests that are forwarded at the same time
ADVICE = "set RINGRIFT_ADMIN_TOKEN to the cluster's admin token (over HTTP: Authorization: Bearer TOKEN)"
NO_TOKENS = Credentials()
Translate = Callable[[bytes], Awaitable[bytes]]


async def keep_body_unchanged(content: bytes) -> bytes:
    """Return the content unchanged."""
    return content


@dataclass(frozen=True, slots=True)
class ForwardedBodyRewriters:
    """Converts bodies between names that only this node knows and names that all nodes know."""

    request: Translate = keep_body_unchanged  # rewrites the body of the request
    response: Translate = keep_body_unchanged  # rewrites the body of the leader's successful response


NO_TRANSLATION = ForwardedBodyRewriters()


class LeaderForwarder:
    """Forwards requests to the leader; `async with` opens and closes its client session."""

    def __init__(
        self,
        local: LocalNode,
        voters: VoterMonitor,
        tls: ssl.SSLContext | None = None,
        credentials: Credentials = NO_TOKENS,
        cluster: ClusterTokenVerifier | None = None,
    ) -> None:
        """Create a forwarder.

        With `tls`, the leader is called over https. `credentials` are the tokens of this node.
        """
        self._cluster = cluster or ClusterTokenVerifier()
        self._local = local
        self._node = local.name
        self._voters = voters
        self._http = HttpClient(tls)
        self._credentials = credentials
        self._slots = asyncio.Semaphore(CONCURRENT_MAX)

    async def __aenter__(self) -> Self:
        await self._http.__aenter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._http.__aexit__()

    def wrap_handler(self, handler: Handler, translation: ForwardedBodyRewriters = NO_TRANSLATION) -> Handler:
        """Return a handler that runs here if this node leads, and otherwise forwards the request to the leader."""

        async def handle(request: web.Request) -> web.StreamResponse:
            if not self._local.is_leader:
                return await self._forward(request, translation)
            if request.method not in SAFE_METHODS:
                await self._require_admin_token(request)
            return await handler(request)

        return handle

    async def _require_admin_token(self, request: web.Request) -> None:
        """Raise RequestError unless the cluster accepts changes with the token that goes with this request."""
        authorization = self._build_auth_header(request).get("Authorization", "")
        if not await self._cluster.accepts_admin_token(parse_bearer_token(authorization)):
            text = (
                f"the cluster accepts changes only with its admin token, and {self._node} has a different token or none"
            )
            raise RequestError(f"{text}: {ADVICE}", 401, code=NO_CREDENTIAL)

    async def _forward(self, request: web.Request, translation: ForwardedBodyRewriters) -> web.Response:
        """Send a request to the leader, and return the leader's response."""
        leader = self._voters.leader
        problem = self._local.consensus.write_problem
        if leader is None or leader.node == self._node or not leader.addresses:
            raise _no_leader_error("the cluster has no known leader right now", problem)
        if FORWARDED_BY in request.headers:
            reason = f"{self._node} is no longer the leader, and this request was already forwarded once"
            raise _not_leader_error(leader, reason)

        # Without a token, only a leader on this machine can be called.
        auth_header = self._build_auth_header(request)
        address = leader.addresses[0] if auth_header else _leader_loopback_address(request, leader)
        if address is None and problem:
            raise _no_leader_error("the leader cannot be reached right now", problem)
        if address is None:
            raise _not_leader_error(leader, _no_token_message(self._node))

        if self._slots.locked():
            text = f"too many requests ({CONCURRENT_MAX}) are waiting for the leader; try again"
            raise RequestError(text, 503, code="busy")
        async with self._slots:
            content = await translation.request(await request.read())
            status, content_type, body = await self._call_leader(
                _ForwardedRequest(request, content, auth_header), leader, address
            )

        if status == 401 and BEARER_HEADER not in request:  # the user sent no token that could be wrong
            reason = f"it does not accept the token of {self._node}" if auth_header else _no_token_message(self._node)
            raise _not_leader_error(leader, reason)
        if status < 400:
            body = await translation.response(body)
        return web.Response(body=body, status=status, content_type=content_type)

    def _build_auth_header(self, request: web.Request) -> Mapping[str, str]:
        """Return the `Authorization` header for the leader.

        This is the user's own token if there is one, and otherwise a token for the same principal, if any.
        """
        if (authorization := request.get(BEARER_HEADER)) is not None:
            return {"Authorization": authorization}
        grant = request.get(GRANT)
        token = (grant and grant.token) or self._credentials.token_for_principal(request[PRINCIPAL])
        has_proof = grant is not None or request[PEER].kind is ConnectionLocality.SOCKET
        if token is None and has_proof and request[PRINCIPAL] is Principal.ADMIN and not self._cluster.has_admin_token:
            token = self._credentials.spending  # the nodes of `ringrift up` share it
        return {} if token is None else {"Authorization": f"Bearer {token.reveal()}"}

    async def _call_leader(self, call: "_ForwardedRequest", leader: Member, address: str) -> HttpResponse:
        loop = asyncio.get_running_loop()
        suspect_timer = loop.call_later(SUSPECT_LEADER_S, self._voters.on_leader_unresponsive, leader.node)
        try:
            return await await_unless_impossible(
                self._send_request(call, address), lambda: self._give_up_reason(leader), RESPONSE_S
            )
        except aiohttp.ClientConnectorError as error:
            reason = f"{one_line(str(error))}{_format_problem_suffix(self._local.consensus.write_problem)}"
            text = f"the leader {leader.node} at {address} cannot be reached: {reason}"
            raise RequestError(text, 503, code="leader_unreachable") from error
        except (TimeoutError, aiohttp.ClientError, OSError) as error:
            reason = one_line(str(error)) or f"no answer in {RESPONSE_S:g} s"
            text = (
                f"the leader {leader.node} did not respond ({reason}); the request may or may not have been carried out"
            )
            raise RequestError(text, 503, code="leader_unreachable") from error
        finally:
            suspect_timer.cancel()

    def _give_up_reason(self, leader: Member) -> str:
        """Return why it is useless to wait longer for this leader's response, or "" if it may still come."""
        current_leader = self._voters.leader
        if current_leader is not None and current_leader.node != leader.node:
            return f"{current_leader.node} is now the leader"
        return self._voters.cluster_write_problem

    async def _send_request(self, call: "_ForwardedRequest", address: str) -> HttpResponse:
        return await self._http.request(
            call.request.method,
            address,
            call.request.raw_path,
            call.content,
            limits=aiohttp.ClientTimeout(total=RESPONSE_S, sock_connect=CONNECT_S),
            bytes_max=RESPONSE_BYTES_MAX,
            headers={**call.credential, FORWARDED_BY: self._node},
        )


class _ForwardedRequest(NamedTuple):
    request: web.Request
    content: bytes
    credential: Mapping[str, str]


def add_leader_forwarding(
    handlers: Handlers,
    forwarder: LeaderForwarder,
    translations: Mapping[str, ForwardedBodyRewriters] = MappingProxyType({}),
) -> Handlers:
    """Wrap the handlers of the routes that are marked `forwarded`, so that the leader handles their requests.

    `translations` holds the body rewriters, by route.
    """
    forwarded_routes = {f"{route.method} {route.pattern}" for route in ROUTES if route.forwarded}
    return {
        name: forwarder.wrap_handler(handler, translations.get(name, NO_TRANSLATION))
        if name in forwarded_routes
        else handler
        for name, handler in handlers.items()
    }


def _leader_loopback_address(request: web.Request, leader: Member) -> str | None:
    """Return the leader's loopback address, at which local users need no token.

    Returns None if the leader has no such address, or if the request comes from another machine or has cookies.
    """
    if request[PEER].kind is ConnectionLocality.OUTSIDE or request.cookies:
        return None
    addresses = (address for address in leader.addresses if is_loopback_host(address.rpartition(":")[0]))
    return next(addresses, None)


def _format_problem_suffix(problem: str) -> str:
    return f": {problem}" if problem else ""


def _no_token_message(node: str) -> str:
    return f"{node} has no token for the leader"


def _no_leader_error(text: str, problem: str) -> RequestError:
    return RequestError(f"{text}{_format_problem_suffix(problem)}; try again", 503, code="no_leader")


def _not_leader_error(leader: Member, reason: str) -> RequestError:
    address = leader.addresses[0] if leader.addresses else ""
    text = f"{leader.node} is the leader, at {address}; {reason}: {ADVICE}"
    return RequestError(text, 409, {"leader": leader.node, "address": address}, code="not_leader")
