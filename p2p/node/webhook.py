"""The service NOTIFY: posts troubles and new champions to the URL in `notify.url` (docs/guide/node.md).

A message that is not taken after a few tries is dropped, with a line in the log.
"""

import asyncio
import logging
from collections.abc import Callable

import aiohttp

from managers.report.notices import Notice, Notices
from managers.report.status_board import StatusBoard
from managers.report.status_records import Status
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from p2p.net.unreached import what_happened

LOOK_S = 1.0  # between two looks at the status
PAUSES_S = (0.0, 2.0, 10.0)  # before each try
TRY_S = 10.0
LOOK_TIMEOUT_S = 900.0  # for all messages of one look: at most one for each configuration, and a few troubles
TAKEN = range(200, 300)  # statuses; a redirect is not followed

logger = logging.getLogger(__name__)


class Webhook:
    """Sends the messages of one node."""

    def __init__(
        self, url: str, board: StatusBoard, link: Callable[[], str], pauses_s: tuple[float, ...] = PAUSES_S
    ) -> None:
        """`link` gives the URL at which people reach this node, "" if there is none."""
        self._url = url
        self._board = board
        self._link = link
        self._pauses_s = pauses_s
        self._notices = Notices()

    @property
    def service(self) -> Service:
        """The service, under its public name."""
        return Service(name="NOTIFY", run=self.run, progress_s=LOOK_TIMEOUT_S)

    async def run(self, beat: Beat) -> None:
        """Run until cancelled."""
        session = aiohttp.ClientSession(
            cookie_jar=aiohttp.DummyCookieJar(), trust_env=False, timeout=aiohttp.ClientTimeout(total=TRY_S)
        )
        async with session as http:

            async def look() -> None:
                status = self._board.status
                for notice in self._notices.due(status):
                    await self._send(http, status, notice)

            await every(LOOK_S, look, timeout_s=LOOK_TIMEOUT_S, beat=beat)

    async def _send(self, http: aiohttp.ClientSession, status: Status, notice: Notice) -> None:
        message = {
            "at": status.at,
            "cluster": status.cluster_id or "",
            "kind": notice.kind,
            "text": notice.text,
            "node": status.node_id,
            "link": self._link(),
        }
        why = ""
        for pause_s in self._pauses_s:
            await asyncio.sleep(pause_s)
            why = await self._try(http, message)
            if not why:
                return
        logger.warning("notify.url %s; this message was dropped: %s", why, notice.text)

    async def _try(self, http: aiohttp.ClientSession, message: dict[str, object]) -> str:
        """Post a message; returns why it was not taken, "" if it was."""
        try:
            async with asyncio.timeout(TRY_S), http.post(self._url, json=message, allow_redirects=False) as answer:
                return "" if answer.status in TAKEN else f"responded with status {answer.status}"
        except (aiohttp.ClientError, TimeoutError, OSError, ValueError) as error:
            return what_happened(error, TRY_S)
