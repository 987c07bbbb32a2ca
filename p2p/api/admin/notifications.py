"""Handlers for notifications.

POST /admin/notify/test      posts a test message to this node's receivers
POST /cluster/notifications  exchanges notification logs with another node
"""

from aiohttp import web

from p2p.api.schemas.requests import EmptyBody
from p2p.notify.notifier import Notifier
from p2p.notify.schemas import SentNotificationLogs
from p2p.transport.server.error_responses import parse_request_body
from p2p.transport.server.json_io import Handlers, json_response


def notify_test_sync_handlers(notifier: Notifier) -> Handlers:
    """The handlers, by route."""

    async def send_test(request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        return json_response(await notifier.send_test_notification())

    async def exchange_logs(request: web.Request) -> web.Response:
        notifier.merge_sent_logs(await parse_request_body(request, SentNotificationLogs))
        return json_response(notifier.sent_logs)

    return {"POST /admin/notify/test": send_test, "POST /cluster/notifications": exchange_logs}
