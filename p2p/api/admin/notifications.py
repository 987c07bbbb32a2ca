"""The handler of `POST /admin/notify/test`, which posts a test message to this node's receivers."""

from aiohttp import web

from p2p.api.schemas.requests import EmptyBody
from p2p.notify.notifier import Notifier
from p2p.transport.server.error_responses import parse_request_body
from p2p.transport.server.json_io import Handlers, json_response


def notify_test_handlers(notifier: Notifier) -> Handlers:
    """Return the handlers, by route."""

    async def send_test(request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        return json_response(await notifier.send_test_notification())

    return {"POST /admin/notify/test": send_test}
