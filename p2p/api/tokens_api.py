"""Handlers that make and list tokens with which single nodes can join, and tokens that only open the dashboard.

POST /admin/tokens         {"for_s": 86400, "uses": 1, "look": false}
GET  /admin/tokens

To revoke a token, remove its node (members_api.py).
"""

from aiohttp import web

from managers.state.commands import AddViewToken
from p2p.api.node_facade import NodeFacade
from p2p.membership.bootstrap import list_voter_contacts
from p2p.membership.invitation import CreateTokensRequest, TokenRow, TokensResponse, create_join_token, list_tokens
from p2p.net.errors import RequestError, parse_request_body
from p2p.net.json_answer import Handlers, json_response
from p2p.net.view_token import make_view_token

CONTACTS_MAX = 3  # that a token names


def token_handlers(leader: NodeFacade) -> Handlers:
    """The handlers, by route."""

    async def create(request: web.Request) -> web.Response:
        body, rows = await parse_request_body(request, CreateTokensRequest), []
        contacts, until = list_voter_contacts(leader.state)[:CONTACTS_MAX], leader.clock() + body.for_s
        if not (contacts or body.look):
            raise RequestError("no other machine can reach this cluster: start its nodes with --host", 409)
        for _ in range(body.uses):
            record, token = make_view_token(until) if body.look else create_join_token(leader.state, contacts, until)
            result = await leader.local.write(record)
            if not result.accepted:
                raise RequestError(f"no token was created: {result.reason}", 409)
            name = record.name if isinstance(record, AddViewToken) else record.node
            rows.append(TokenRow(node=name, until=float(record.expires_at), token=token, look=body.look))
        return json_response(TokensResponse(tokens=tuple(rows)))

    async def show(_request: web.Request) -> web.Response:
        return json_response(list_tokens(leader.state))

    return {"POST /admin/tokens": create, "GET /admin/tokens": show}
