"""Handlers that open and end browser sessions, and say what a caller may do.

GET    /session   200 {"principal", "may", "signed_in"}, also without a credential
POST   /session   {"token": "..."}: 200 {"principal"} and a cookie that only pages of this node can use
DELETE /session   200; the cookie is no longer valid
"""

from collections.abc import Callable

from aiohttp import web

from p2p.api import auth_middleware
from p2p.api.schemas.requests import LoginRequest
from p2p.api.schemas.responses import LoginResponse, LogoutResponse, WhoAmIResponse
from p2p.auth.browser_sessions import NAME_BYTES, TTL_S
from p2p.auth.principals import ADMINS, READERS, VIEWERS, Principal
from p2p.transport.server.error_responses import parse_request_body
from p2p.transport.server.json_io import Handlers, json_response

NOBODY = "nobody"
PERMISSIONS = {"look": VIEWERS, "play": READERS, "change": ADMINS}  # the principals that have each permission


def login_session_handlers(gate: auth_middleware.AuthDependencies, chance: Callable[[int], bytes]) -> Handlers:
    """Return the handlers, by route. `chance` works like `secrets.token_bytes`."""

    async def login(request: web.Request) -> web.Response:
        body = await parse_request_body(request, LoginRequest)
        grant = await auth_middleware.authenticate_token(gate, body.token)
        name = gate.sessions.create(grant, chance(NAME_BYTES), gate.monotonic())
        response = json_response(LoginResponse(principal=grant.principal.value))
        response.set_cookie(
            auth_middleware.session_cookie_name(request),
            name,
            max_age=int(TTL_S),
            path=auth_middleware.cookie_path(request[auth_middleware.PEER]),
            secure=request.headers.get("Origin", f"{request.scheme}:").startswith("https:"),
            httponly=True,
            samesite="Strict",
        )
        response.headers["Cache-Control"] = "no-store"
        return response

    async def describe(request: web.Request) -> web.Response:
        caller = auth_middleware.identify_caller(gate, request)
        name = NOBODY if caller is Principal.ANYBODY else caller.value
        permissions = tuple(permission for permission, principals in PERMISSIONS.items() if caller in principals)
        cookie = auth_middleware.read_session_cookie(request) or ""
        signed_in = gate.sessions.authenticate(cookie, gate.monotonic()) is not None
        response = json_response(WhoAmIResponse(principal=name, may=permissions, signed_in=signed_in))
        response.headers["Cache-Control"] = "no-store"
        return response

    async def logout(request: web.Request) -> web.Response:
        name = auth_middleware.session_cookie_name(request)
        ended = gate.sessions.revoke(auth_middleware.read_session_cookie(request) or "")
        response = json_response(LogoutResponse(ended=ended))
        response.del_cookie(name, path=auth_middleware.cookie_path(request[auth_middleware.PEER]))
        return response

    return {"GET /session": describe, "POST /session": login, "DELETE /session": logout}
