"""Handlers that make and list tokens with which single nodes can join, and tokens that only open the dashboard.

POST /admin/tokens         {"for_s": 86400, "uses": 1, "look": false}
GET  /admin/tokens

To revoke a token, remove its node (members_api.py).
"""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass

from aiohttp import web

from managers.state.cluster_state import ClusterState, Result
from managers.state.commands import Body
from p2p.membership.bootstrap import Contact
from p2p.membership.invitation import TokenForm, TokenRow, TokensAnswer, invitations, invite
from p2p.net.errors import RequestError, body_of
from p2p.net.json_answer import Handlers, json_answer
from p2p.net.view_token import make_view_token

CONTACTS_MAX = 3  # that a token names


@dataclass(frozen=True, slots=True)
class Inviter:
    """What these handlers need of the leader."""

    state: Callable[[], ClusterState]
    write: Callable[[Body], Awaitable[Result]]  # StorageError while the cluster has no majority
    contacts: Callable[[], Iterable[Contact]]  # the voters
    clock: Callable[[], float]  # unix seconds


def token_handlers(leader: Inviter) -> Handlers:
    """The handlers, by route."""

    async def create(request: web.Request) -> web.Response:
        form, rows = await body_of(request, TokenForm), []
        contacts, until = tuple(leader.contacts())[:CONTACTS_MAX], leader.clock() + form.for_s
        if not (contacts or form.look):
            raise RequestError("no other machine can reach this cluster: start its nodes with --host", 409)
        for _ in range(form.uses):
            record, token = make_view_token(until) if form.look else invite(leader.state(), contacts, until)
            result = await leader.write(record)
            if not result.accepted:
                raise RequestError(f"no token was created: {result.reason}", 409)
            rows.append(TokenRow(node=record.node, until=float(record.session), token=token, look=form.look))
        return json_answer(TokensAnswer(tokens=tuple(rows)))

    async def show(_request: web.Request) -> web.Response:
        return json_answer(invitations(leader.state()))

    return {"POST /admin/tokens": create, "GET /admin/tokens": show}
