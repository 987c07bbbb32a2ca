"""Middleware that authenticates and authorizes each request before its handler runs.

    app = web.Application(middlewares=[error_middleware, auth_middleware(auth)], client_max_size=...)

It checks, in this order: the `Host` header, the route, the page that sent the request, the credential, the permission
for the route, the body. Each refusal is sent from here and logged once; docs/design/security.md lists them.

A wrong token or signature is refused: it never counts as a missing one. The exceptions are a token that only the leader
can check (`_authenticate_bearer`), and the credentials of a web server in front of the node (`_authenticate`). Routes
that are open to everybody ignore session cookies.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from aiohttp import HttpVersion11, web
from aiohttp.typedefs import Middleware

from p2p.api.route_spec import Route
from p2p.api.routes import allowed_methods, find_route, strip_param_names
from p2p.auth.access_tokens import ClusterTokenVerifier
from p2p.auth.browser_sessions import BrowserSessions, cookie_name
from p2p.auth.lanes import classify_request_lane
from p2p.auth.principals import EVERYBODY, OUTSIDERS, Principal, always_valid
from p2p.auth.refusal import Refusal
from p2p.auth.release_check import ONE_RELEASE_REMEDY, OTHER_RELEASE, is_node_of_other_release
from p2p.auth.request_signatures import ENVELOPE_HEADER, RequestVerifier, SignedRequestParts
from p2p.auth.spending_rules import can_change_spend, is_guarded_join
from p2p.auth.token_credentials import (
    ADMIN_VARIABLE,
    CLUSTER_VARIABLE,
    AccessGrant,
    Credentials,
    folder_token_path,
    has_bearer_scheme,
    parse_bearer_token,
)
from p2p.transport.client.errors import MISSING_ROUTE
from p2p.transport.client.signed_calls import WRONG_NODE_CODES
from p2p.transport.request_source import ConnectionEndpoints, ConnectionLocality, classify_connection, is_ip_address
from p2p.transport.server.connection_acceptor import record_connection_auth
from p2p.transport.server.cross_site import (
    LOOPBACK_NAMES,
    SOCKET_NAMES,
    HostHeader,
    PageOriginKind,
    classify_page_origin,
    parse_host_header,
)
from p2p.transport.server.error_responses import Handler, RequestError
from p2p.transport.server.json_io import read_body, require_valid_json
from p2p.transport.server.local_proxy import LocalProxyDetector
from p2p.transport.server.refusal_log import RefusalLog
from ringrift_core.config.version import VERSION

PRINCIPAL = web.RequestKey("principal", Principal)  # whose permissions the request has
SENDER = web.RequestKey("sender", str)  # the node that signed the request; absent if none did
PEER = web.RequestKey("peer", ConnectionEndpoints)
PAGE = web.RequestKey("page", PageOriginKind)  # the page that sent the request
GRANT = web.RequestKey("grant", AccessGrant)  # what the credential of the request allows; absent without one
BEARER_HEADER = web.RequestKey("bearer", str)  # the `Authorization` header, if it is meant for this cluster
SAFE_METHODS = frozenset({"GET", "HEAD"})
NO_CREDENTIAL = "no_credential"  # refusal code: this request needs a token
HEALTH_PATHS = frozenset({"/health", "/livez", "/readyz"})
BODY_S = 60.0  # time limit for receiving a whole request body; nginx waits this long for its clients
CHALLENGE = {"WWW-Authenticate": 'Bearer realm="ringrift"'}
BODY_ERROR_CODES = {408: "slow_body", 413: "too_large", 415: "encoded_body"}  # other statuses get bad_body
NO_PATH = "there is no such path"
NEEDS_TOKEN = "authentication required: Authorization: Bearer TOKEN"  # noqa: S105 - a message
SET_ADMIN_TOKEN = f"; requests through a proxy always need a token, so start the node with {ADMIN_VARIABLE}"
USE_HTTP_1_1 = "; HTTP/1.0 counts as coming through a proxy, so programs on the node's machine should use HTTP/1.1"
SET_PUBLIC_URL = "if this node is behind a web server, set node.public_url to the address that browsers use"


@dataclass(frozen=True, slots=True)
class AuthDependencies:
    """What the middleware needs to check a request."""

    credentials: Credentials
    sessions: BrowserSessions
    refusals: RefusalLog
    names: frozenset[str]  # host names (lower case, no port) that `Host` may have, besides loopback and IPs
    wall: Callable[[], float]  # unix seconds
    monotonic: Callable[[], float]
    verifier: RequestVerifier | None = None  # None: signed requests of other nodes are refused
    epoch: Callable[[], int] = lambda: 0
    body_s: float = BODY_S
    token_folder: Path | None = None  # the data folder, if the admin token in it is this node's
    cluster: ClusterTokenVerifier = field(default_factory=ClusterTokenVerifier)  # checks cluster-wide tokens
    public_url: str | None = None  # where a proxy serves this port; then no TCP connection counts as local
    no_handler_message: Callable[[], str] | None = None  # explains why a known route has no handler here


class RequestRefusedError(RequestError):
    """The request is refused; the middleware logs this and sends the response."""

    def __init__(self, refusal: Refusal, headers: Mapping[str, str] | None = None, *, end_cookie: str = "") -> None:
        super().__init__(refusal.message, refusal.status)
        self.refusal = refusal
        self.headers = dict(headers or {})
        self.end_cookie = end_cookie  # name of a cookie that the browser should delete


def auth_middleware(gate: AuthDependencies) -> Middleware:
    """Return the middleware that authenticates and authorizes requests.

    It must be installed directly inside `error_middleware`.
    """
    proxies = LocalProxyDetector(gate.monotonic)

    @web.middleware
    async def check_request(request: web.Request, handler: Handler) -> web.StreamResponse:
        peer = await _classify_connection(gate, proxies, request)
        try:
            host = _validate_host_header(gate, request, peer)
            if request.path.startswith("/cluster/"):
                _require_same_release(request)
            methods = allowed_methods(_path_without_query(request)) if request.method == "OPTIONS" else []
            if methods:
                return web.Response(status=204, headers={"Allow": ",".join(methods)})  # for haproxy's health check
            await _authorize_request(gate, request, peer, host)
            if SENDER in request:
                _require_same_release(request)
            return await handler(request)
        except RequestRefusedError as error:
            # A closed connection cannot be recognized as local, so a local client that has timed out seems to lack a
            # token. That refusal is not logged.
            is_abandoned = request.transport is None or request.transport.is_closing()
            if not (is_abandoned and error.refusal.code == NO_CREDENTIAL):
                gate.refusals.record(error.refusal, request.method, request.raw_path, peer.address)
            return _refusal_response(error, peer)

    return check_request


def _require_same_release(request: web.Request) -> None:
    if is_node_of_other_release(request.headers.get("User-Agent", "")):
        text = f"this node runs RingRift {VERSION}, and the calling node runs another release: {ONE_RELEASE_REMEDY}"
        raise _refusal_error(OTHER_RELEASE, 409, text)


async def _classify_connection(
    auth: AuthDependencies, proxies: LocalProxyDetector, request: web.Request
) -> ConnectionEndpoints:
    """Return where a request comes from.

    A request that a proxy may have passed on never counts as local, even if it has no proxy headers.
    """
    peer = classify_connection(request.transport, request.headers)
    if peer.kind is ConnectionLocality.OUTSIDE:
        return peer

    # Signed requests and health checks gain no rights from a local connection, so they skip the proxy detection.
    relies_on_connection = ENVELOPE_HEADER not in request.headers and _path_without_query(request) not in HEALTH_PATHS
    is_proxied = (
        request.version < HttpVersion11  # nginx speaks HTTP/1.0 to servers unless it is told otherwise
        or (auth.public_url is not None and peer.kind is ConnectionLocality.LOOPBACK)
        or (relies_on_connection and await proxies.is_proxied(request.transport, changes=_is_write_request(request)))
    )
    return peer.as_proxied() if is_proxied else peer


def _is_write_request(request: web.Request) -> bool:
    return request.method not in SAFE_METHODS


def _path_without_query(request: web.Request) -> str:
    return request.raw_path.partition("?")[0]


async def _authorize_request(
    auth: AuthDependencies, request: web.Request, peer: ConnectionEndpoints, host: HostHeader
) -> None:
    """Check a request and store its principal in it, or raise RequestRefusedError."""
    route = _match_route(auth, request)
    is_read = not _is_write_request(request)

    # Another website must not make a visitor's browser change anything.
    origins = request.headers.getall("Origin", ())
    sites = request.headers.getall("Sec-Fetch-Site", ())
    page = classify_page_origin(origins, sites, host, request.scheme, auth.public_url, proxied=peer.proxied)
    if page is PageOriginKind.FOREIGN and not is_read:
        raise _refusal_error("foreign_page", 403, f"requests from other websites are not allowed; {SET_PUBLIC_URL}")
    if is_read and request.can_read_body:
        raise _refusal_error("bad_body", 400, "a GET or HEAD request must not have a body")
    request[PEER] = peer
    request[PAGE] = page

    # Identify the caller by its credential, or else by its connection, and check that it may use the route.
    grant = await _authenticate(auth, request, route, page)
    principal = _implicit_principal(auth, peer, page, is_read=is_read) if grant is None else grant.principal
    if principal not in route.principals:
        if grant is None:
            advice = SET_ADMIN_TOKEN if peer.proxied and auth.credentials.admin is None else ""
            advice += USE_HTTP_1_1 if request.version < HttpVersion11 else ""
            raise _missing_token_error(auth, peer, f"{NEEDS_TOKEN}{advice}")
        raise _refusal_error("not_allowed", 403, f"{principal} may not {request.method} {route.pattern}")
    if grant is None and not is_read and peer.kind is not ConnectionLocality.SOCKET:
        _refuse_spending(auth, peer, route)
    if not is_read:
        await _validate_json_body(auth, request, route)

    # Record the caller for the handler, and for the limits on connections.
    request[PRINCIPAL] = principal
    if grant is not None:
        request[GRANT] = grant
    is_valid = always_valid if grant is None else grant.is_valid
    lane = classify_request_lane(request.raw_path)
    is_known = principal not in OUTSIDERS
    record_connection_auth(request.transport, known=is_known, is_valid=is_valid, member=request.get(SENDER), lane=lane)


def _refuse_spending(auth: AuthDependencies, peer: ConnectionEndpoints, route: Route) -> None:
    """Raise RequestRefusedError if a change without a credential can spend money. Any local user can send one."""
    if is_guarded_join(route.pattern, auth.credentials):
        raise _refusal_error(NO_CREDENTIAL, 401, f"joining needs the token in {CLUSTER_VARIABLE}", CHALLENGE)
    if can_change_spend(route.pattern, auth.credentials, has_renter=auth.cluster.has_renter):
        raise _missing_token_error(auth, peer, "this change can spend money, so it needs the admin token")


def _missing_token_error(auth: AuthDependencies, peer: ConnectionEndpoints, message: str) -> RequestRefusedError:
    """Tell local users where the token is. The owner's commands then use that folder (p2p/cli/target_node.py)."""
    if auth.token_folder is None or peer.kind is not ConnectionLocality.LOOPBACK:
        return _refusal_error(NO_CREDENTIAL, 401, message, CHALLENGE)
    message = f"{message}; the token is in {folder_token_path(auth.token_folder)}"
    return RequestRefusedError(Refusal(NO_CREDENTIAL, 401, message, {"data_dir": str(auth.token_folder)}), CHALLENGE)


def _validate_host_header(auth: AuthDependencies, request: web.Request, peer: ConnectionEndpoints) -> HostHeader:
    """Parse the `Host` header, and raise RequestRefusedError unless it is a name of this node or an IP address.

    A page of another site can reach this node through its own host name, but not through an IP address. Every IP
    address is accepted, because a node behind a router does not know its public one. Browsers always send a `Host`, but
    health checks in HTTP/1.0 may not.
    """
    if request.version < HttpVersion11 and "Host" not in request.headers:
        return HostHeader(peer.own_address, peer.own_port)

    host = parse_host_header(request.headers.getall("Host", ()), request.scheme)
    on_socket = not peer.own_address
    names = SOCKET_NAMES if on_socket else auth.names | LOOPBACK_NAMES
    if host is None or not (host.name in names or (not on_socket and is_ip_address(host.name))):
        advice = f"add the name to node.allowed_hosts or, {SET_PUBLIC_URL}"
        raise _refusal_error("other_host", 421, f"the Host header does not match this node; {advice}")
    return host


def _match_route(auth: AuthDependencies, request: web.Request) -> Route:
    """Return the request's entry in the route table.

    Raises RequestRefusedError unless aiohttp has matched the same route.
    """
    path = _path_without_query(request)
    route = find_route(request.method, path)
    resource = request.match_info.route.resource
    if (
        route is not None
        and resource is not None
        and strip_param_names(resource.canonical) == strip_param_names(route.pattern)
    ):
        return route

    methods = allowed_methods(path)
    if route is None and methods:
        allow = {"Allow": ",".join(methods)}
        raise _refusal_error("method_not_allowed", 405, f"this path accepts only {', '.join(methods)}", allow)
    if route is not None and auth.no_handler_message is not None:
        raise _refusal_error("not_found", 404, auth.no_handler_message())
    raise RequestRefusedError(Refusal("not_found", 404, NO_PATH, MISSING_ROUTE))


async def _authenticate(
    auth: AuthDependencies, request: web.Request, route: Route, page: PageOriginKind
) -> AccessGrant | None:
    """Return what the request's signature, token or session cookie allows, or None if it has none of them.

    Raises RequestRefusedError if the credential is wrong.
    """
    envelopes = request.headers.getall(ENVELOPE_HEADER, ())
    bearers = list(filter(has_bearer_scheme, request.headers.getall("Authorization", ())))
    if len(envelopes) + len(bearers) > 1:
        raise _refusal_error("several_credentials", 400, "send only one credential")
    if envelopes:
        return await _authenticate_signature(auth, request, route, envelopes[0])

    cookie = read_session_cookie(request)
    if bearers:
        try:
            grant = await _authenticate_bearer(auth, request[PEER], route, parse_bearer_token(bearers[0]))
        except RequestRefusedError:
            # A web server with single sign-on adds its own token. Ignore it if the request can do without one.
            if not request[PEER].proxied or (cookie is None and route.principals != EVERYBODY):
                raise
        else:
            request[BEARER_HEADER] = bearers[0]
            return grant

    if cookie is None or route.principals == EVERYBODY:
        return None
    if page is PageOriginKind.FOREIGN:
        raise _refusal_error("foreign_page", 401, "the session is valid only for pages served by this node", CHALLENGE)
    grant = auth.sessions.authenticate(cookie, auth.monotonic())
    if grant is None:
        refusal = Refusal("session_over", 401, "the session has ended; start a new one with POST /session")
        raise RequestRefusedError(refusal, CHALLENGE, end_cookie=session_cookie_name(request))
    return replace(grant, is_valid=lambda: auth.sessions.authenticate(cookie, auth.monotonic()) is not None)


async def _authenticate_bearer(
    auth: AuthDependencies, peer: ConnectionEndpoints, route: Route, token: str | None
) -> AccessGrant | None:
    """Return what a bearer token allows, or raise RequestRefusedError.

    Returns None if a local user sends a token that only the leader can check. A node without an admin token accepts
    commands from all local users, so that request counts as having no token.
    """
    try:
        return await authenticate_token(auth, token)
    except RequestRefusedError:
        if token and auth.credentials.admin is None and route.forwarded and peer.kind is not ConnectionLocality.OUTSIDE:
            return None
        raise


async def _authenticate_signature(
    auth: AuthDependencies, request: web.Request, route: Route, header: str
) -> AccessGrant:
    if auth.verifier is None:
        raise _refusal_error("unknown_sender", 401, "this node is not in a cluster", CHALLENGE)

    content = await _read_limited_body(auth, request, route)
    call = SignedRequestParts.of(request.method, request.raw_path, content)
    epoch = auth.epoch() if route.forwarded else 0  # an old epoch is refused only on the leader's routes
    sender = auth.verifier.check(call, header, now=auth.wall(), epoch=epoch)
    if isinstance(sender, Refusal):
        raise RequestRefusedError(sender, CHALLENGE if sender.status == 401 else None)
    if not route.guests and sender.is_guest:
        raise _refusal_error("not_allowed", 403, f"guests may not {request.method} {route.pattern}")

    request[SENDER] = sender.node_id
    return AccessGrant(sender.principal, auth.verifier.validity(sender.node_id))


async def authenticate_token(auth: AuthDependencies, token: str | None) -> AccessGrant:
    """Return what a token allows.

    Raises RequestRefusedError for a missing or unknown token.
    """
    if token is None:
        raise _wrong_token_error()
    principal = auth.credentials.authenticate(token)
    if principal is not None:
        # The grant stays valid for as long as this node accepts the token, which may be replaced in its file.
        return AccessGrant(principal, lambda: auth.credentials.authenticate(token) is principal)

    grant = await auth.cluster.authenticate(token)
    if grant is None:
        raise _wrong_token_error()
    return grant


def _wrong_token_error() -> RequestRefusedError:
    return _refusal_error("wrong_token", 401, "invalid token: this node does not accept it", CHALLENGE)


def identify_caller(auth: AuthDependencies, request: web.Request) -> Principal:
    """Return the principal that the caller of an open route would have on protected routes, such as /admin."""
    has_credential = ENVELOPE_HEADER in request.headers or BEARER_HEADER in request
    if has_credential or request[PAGE] is PageOriginKind.FOREIGN:
        return request[PRINCIPAL]

    session = auth.sessions.authenticate(read_session_cookie(request) or "", auth.monotonic())
    if session is not None:
        return session.principal

    # A node without an admin token treats local users as admins, but the leader still demands the cluster's token.
    principal = _implicit_principal(auth, request[PEER], request[PAGE], is_read=False)
    needs_token = auth.credentials.admin is None and auth.cluster.has_admin_token
    return Principal.OBSERVER if principal is Principal.ADMIN and needs_token else principal


def session_cookie_name(request: web.Request) -> str:
    """Return the name of this node's session cookie, which depends on the port that the request came to."""
    return cookie_name(request[PEER].own_port)


def read_session_cookie(request: web.Request) -> str | None:
    """Return the value of this node's session cookie, if the request has one.

    Browsers end a cookie at the next semicolon. In `request.cookies`, another cookie's open quote would swallow ours.
    """
    prefix = f"{session_cookie_name(request)}="
    cookies = (cookie.strip() for header in request.headers.getall("Cookie", ()) for cookie in header.split(";"))
    return next((cookie.removeprefix(prefix) for cookie in cookies if cookie.startswith(prefix)), None)


def cookie_path(peer: ConnectionEndpoints) -> str:
    """Return the path of the session cookie.

    Behind a proxy the path is empty, so that browsers use the prefix under which the proxy serves the node.
    """
    return "" if peer.proxied else "/"


def _implicit_principal(
    auth: AuthDependencies, peer: ConnectionEndpoints, page: PageOriginKind, *, is_read: bool
) -> Principal:
    """Derive the principal of a request without a credential from its kind of connection.

    A page of another site always gets ANYBODY.
    """
    if page is PageOriginKind.FOREIGN or peer.kind is ConnectionLocality.OUTSIDE:
        return Principal.ANYBODY
    if peer.kind is ConnectionLocality.SOCKET:
        return Principal.ADMIN
    return Principal.OBSERVER if is_read or auth.credentials.admin is not None else Principal.ADMIN


async def _validate_json_body(auth: AuthDependencies, request: web.Request, route: Route) -> None:
    content = await _read_limited_body(auth, request, route)
    if route.binary:
        return
    try:
        require_valid_json(content)
    except RequestError as error:
        raise _refusal_error("bad_body", error.status, str(error)) from None


async def _read_limited_body(auth: AuthDependencies, request: web.Request, route: Route) -> bytes:
    try:
        return await read_body(request, auth.body_s, route.body_bytes_max)
    except RequestError as error:
        raise _refusal_error(BODY_ERROR_CODES.get(error.status, "bad_body"), error.status, str(error)) from None


def _refusal_error(
    code: str, status: int, message: str, headers: Mapping[str, str] | None = None
) -> RequestRefusedError:
    return RequestRefusedError(Refusal(code, status, message), headers)


def _refusal_response(error: RequestRefusedError, peer: ConnectionEndpoints) -> web.Response:
    refusal = error.refusal
    content = {"code": refusal.code, "message": refusal.message, "details": dict(refusal.details)}
    response = web.json_response({"error": content}, status=refusal.status, headers=error.headers)
    if refusal.code in WRONG_NODE_CODES:  # the caller resolves the name again only for a new connection
        response.force_close()
    if error.end_cookie:
        response.del_cookie(error.end_cookie, path=cookie_path(peer))
    return response
