"""The handler of `POST /cluster/notifications`, through which two nodes exchange their logs of sent notifications."""

from aiohttp import web

from p2p.notify.notifier import Notifier
from p2p.notify.schemas import SentNotificationLogs
from p2p.transport.server.error_responses import parse_request_body
from p2p.transport.server.json_io import Handlers, json_response


def notification_sync_handlers(notifier: Notifier) -> Handlers:
    """Return the handlers, by route."""

    async def exchange_logs(request: web.Request) -> web.Response:
        notifier.merge_sent_logs(await parse_request_body(request, SentNotificationLogs))
        return json_response(notifier.sent_logs)

    return {"POST /cluster/notifications": exchange_logs}
