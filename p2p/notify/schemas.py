"""The request and response bodies of the notification routes."""

from typing import Annotated

from pydantic import Field

from managers.report.diagnostics.notification_planning import NotificationLog
from managers.state.printable_line import Line
from managers.state.records.base import Name, StateRecord

LOGS_BYTES_MAX = 4 << 20  # a node that is down takes about 150 bytes per receiver
RECEIVERS_MAX = 32


class SentNotificationLogs(StateRecord):
    """What has been sent to each of the receivers that a node is configured with, by the digest of its URL."""

    logs: Annotated[dict[Name, NotificationLog], Field(max_length=RECEIVERS_MAX)]


class WebhookDeliveryResult(StateRecord):
    """The result of posting to one URL."""

    receiver: Line  # the name of the setting that holds the URL; the URL itself is a secret
    delivered: bool
    detail: Line


class NotificationTestReport(StateRecord):
    """The results of a test notification; no deliveries if the node has no URL."""

    node: Line
    deliveries: tuple[WebhookDeliveryResult, ...]
