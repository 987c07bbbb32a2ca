"""RequestLog: the promotion requests that this node has received, as they were sent.

The replicated state records the effect of a request, but neither the path that named the net nor the order of requests.
The log is stored (docs/formats/versions.md), so that a position means the same request after a restart.
"""

import asyncio
import logging
from pathlib import Path
from typing import Literal

from pydantic import ValidationError

from managers.promotion.records import PromotionTicket, TicketStatus
from managers.state.records.base import StateRecord
from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, fsync_folder, make_folder, read_bounded, write_atomic

ENTRIES_MAX = 100  # the log keeps this many of the latest requests
BYTES_MAX = 1 << 24

logger = logging.getLogger(__name__)


class _StoredLog(StateRecord):
    format: Literal["ringrift.promotion-requests/1"] = "ringrift.promotion-requests/1"
    requests: dict[int, PromotionTicket]


class RequestLog:
    """Remembers the latest requests. They are only in memory until `open` succeeds."""

    def __init__(self) -> None:
        self.accepted: dict[int, PromotionTicket] = {}  # requests accepted as the leader, by position from 1
        self.saved_position = 0  # the highest position that is on disk
        self._paths: dict[int, str] = {}  # model paths by ticket number, including those of forwarded requests
        self._file: Path | None = None
        self._saving = asyncio.Lock()

    @property
    def last_position(self) -> int:
        """The position of the latest request; 0 without one."""
        return max(self.accepted, default=0)

    async def open(self, file: Path) -> None:
        """Load the stored log. An unreadable one is left alone, so that its positions are not given out again."""
        try:
            self.accepted = await asyncio.to_thread(_read_log, file)
        except StorageError, ValidationError:
            logger.warning("%s cannot be read, so promotion requests get long numbers; delete it to start again", file)
            return
        self._file = file
        self.saved_position = self.last_position
        self._paths = {ticket.number: ticket.request.model_path for ticket in self.accepted.values()}

    async def add(self, ticket: PromotionTicket, previous: PromotionTicket | None) -> int:
        """Log a request and return its position.

        If the net's `previous` ticket is done, its outcome is stored with the earlier requests for that net.
        """
        if previous is not None and previous.progress is TicketStatus.DONE:
            for position, entry in self.accepted.items():
                if entry.number == ticket.number and entry.progress is not TicketStatus.DONE:
                    self.accepted[position] = previous.model_copy(update={"request": entry.request})

        position = self.last_position + 1
        self.accepted[position] = ticket
        self.accepted.pop(position - ENTRIES_MAX, None)
        self.remember_path(ticket.number, ticket.request.model_path)

        if self._file is not None:
            try:
                async with self._saving:
                    await asyncio.to_thread(_write_log, self._file, dict(self.accepted))
                    self.saved_position = position
            except StorageError as error:
                logger.warning("a promotion request gets a long number, because it could not be logged: %s", error)
        return position

    def latest_positions(self, after: int) -> dict[int, int]:
        """Map each ticket number to the position of its latest request above `after`, newest first."""
        positions: dict[int, int] = {}
        for position, ticket in reversed(self.accepted.items()):
            if position > after:
                positions.setdefault(ticket.number, position)
        return positions

    def remember_path(self, number: int, model_path: str) -> None:
        """Remember the path as it was sent, so that a ticket shows it even after an election."""
        self._paths.pop(number, None)
        self._paths[number] = model_path
        if len(self._paths) > ENTRIES_MAX:
            del self._paths[next(iter(self._paths))]

    def with_original_model_path(self, ticket: PromotionTicket, number: int) -> PromotionTicket:
        """Return the ticket with the model path that was last sent to this node for the ticket `number`."""
        path = self._paths.get(number, ticket.request.model_path)
        return ticket.model_copy(update={"request": ticket.request.model_copy(update={"model_path": path})})


def _read_log(file: Path) -> dict[int, PromotionTicket]:
    return _StoredLog.model_validate_json(read_bounded(file, BYTES_MAX)).requests if exists(file) else {}


def _write_log(file: Path, requests: dict[int, PromotionTicket]) -> None:
    make_folder(file.parent)
    write_atomic(file, _StoredLog(requests=requests).model_dump_json().encode())
    fsync_folder(file.parent)
