"""Handlers that create and list join tokens and view tokens.

POST /admin/tokens    {"for_s": 86400, "uses": 1, "look": false}
GET  /admin/tokens

To revoke a token, remove its node.
"""

from aiohttp import web

from managers.state.commands import AddViewToken
from managers.state.records import members
from p2p.api.node_facade import NodeFacade
from p2p.auth.access_tokens import make_view_token
from p2p.membership.join import guest_tokens
from p2p.membership.join.bootstrap import list_voter_contacts
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response

CONTACTS_MAX = 3  # most voter addresses in a join token


def access_token_handlers(leader: NodeFacade) -> Handlers:
    """Return the handlers, by route."""

    async def create(request: web.Request) -> web.Response:
        body = await parse_request_body(request, guest_tokens.CreateTokensRequest)
        contacts = list_voter_contacts(leader.state)[:CONTACTS_MAX]
        until = leader.clock() + body.for_s
        if not (contacts or body.look):
            raise RequestError("no other machine can reach this cluster: start its nodes with --host", 409)
        free_slots = members.MEMBERS_MAX - leader.state.member_and_token_count
        if body.uses > free_slots:
            reason = f"a cluster can have {members.MEMBERS_MAX} members and tokens, and has room for {free_slots} more"
            raise RequestError(f"no token was created: {reason}", 409)

        rows: list[guest_tokens.TokenRow] = []
        for _ in range(body.uses):
            command, token = (
                make_view_token(until) if body.look else guest_tokens.create_join_token(leader.state, contacts, until)
            )
            result = await leader.local.write(command)
            if not result.accepted:
                raise RequestError(_describe_refusal(result.reason, [row.node for row in rows]), 409)
            name = command.name if isinstance(command, AddViewToken) else command.node
            rows.append(guest_tokens.TokenRow(node=name, until=float(command.expires_at), token=token, look=body.look))
        return json_response(guest_tokens.TokensResponse(tokens=tuple(rows)))

    async def show(_request: web.Request) -> web.Response:
        return json_response(guest_tokens.list_tokens(leader.state))

    return {"POST /admin/tokens": create, "GET /admin/tokens": show}


def _describe_refusal(reason: str, created_names: list[str]) -> str:
    if not created_names:
        return f"no token was created: {reason}"
    return f"not all tokens could be created: {reason}; revoke those that were: {', '.join(created_names)}"
