"""Handlers that show and finalize an upgrade of the state schema.

GET  /upgrade                   the schema, and which members support the newest one
POST /admin/upgrade/finalize    {"ignore_offline": false}
GET  /cluster/schema            the newest schema that this node supports
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress

from aiohttp import web

from managers.state.schema import SCHEMA_NEWEST
from p2p.api.leader_forwarder import ForwardedBodyRewriters
from p2p.membership.schema_upgrade import PROBE_S, SCHEMA_ROUTE, SchemaUpgrade
from p2p.membership.upgrade_status import FinalizeRequest, SupportedSchema
from p2p.transport.client.errors import parse_error_body
from p2p.transport.server.error_responses import Handler, RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response

FINALIZE = "POST /admin/upgrade/finalize"
LEADER_S = PROBE_S + 1.0  # how long to wait for the leader's status


def schema_upgrade_handlers(
    upgrade: SchemaUpgrade, via_leader: Callable[[Handler], Handler], seed_settings: Callable[[], Awaitable[None]]
) -> Handlers:
    """Return the handlers for users, by route. `via_leader` makes a handler forward its requests to the leader."""

    async def own_status(_request: web.Request) -> web.Response:
        return json_response(await upgrade.status())

    async def status(request: web.Request) -> web.StreamResponse:
        """Respond with the leader's upgrade status, because the leader hears from all members.

        If the leader does not respond or lacks the newest schema, respond with this node's own status.
        """
        with suppress(RequestError, TimeoutError):
            async with asyncio.timeout(LEADER_S):
                if not await upgrade.leader_lacks_schema(SCHEMA_NEWEST):
                    response = await via_leader(own_status)(request)
                    if response.status == 200:
                        return response
        return await own_status(request)

    async def finalize(request: web.Request) -> web.Response:
        body = await parse_request_body(request, FinalizeRequest)
        result = await upgrade.finalize(ignore_offline=body.ignore_offline)
        await seed_settings()  # once the settings are stored, no later election can change them
        return json_response(result)

    return {"GET /upgrade": status, FINALIZE: finalize}


def upgrade_old_leader_errors(upgrade: SchemaUpgrade) -> Mapping[str, ForwardedBodyRewriters]:
    """Return rewriters that refuse a finalization if the leader is too old, and name all outdated members.

    Such a leader lacks the route, or would finalize to the newest schema that it knows and report success.
    """

    async def refuse_old_leader(content: bytes) -> bytes:
        if await upgrade.leader_lacks_schema(SCHEMA_NEWEST):
            await upgrade.require_members_ready(ignore_offline=False)
        return content

    async def explain(content: bytes) -> bytes:
        error_body = parse_error_body(content)
        if error_body is not None and error_body.code == "not_found":
            await upgrade.require_members_ready(ignore_offline=False)
        return content

    return {FINALIZE: ForwardedBodyRewriters(request=refuse_old_leader, error=explain)}


def schema_version_handlers() -> Handlers:
    """Return the handler that tells other nodes which schema this node supports.

    A joining node mounts it too, because callers take a missing route to mean an old release.
    """

    async def supported(_request: web.Request) -> web.Response:
        return json_response(SupportedSchema(supported_schema=SCHEMA_NEWEST))

    return {f"GET {SCHEMA_ROUTE}": supported}
