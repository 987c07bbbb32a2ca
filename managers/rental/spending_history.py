"""SpendingHistory: the total cost of rented machines over time, for learning curves.

Guests read the replicated state but must not see costs, so this is a file that only own nodes copy.
"""

import logging
from bisect import bisect_right
from typing import Annotated, Literal

from pydantic import Field, ValidationError

from managers.machine.node_folder import NodeFolder
from managers.rental.ledger import Dollars, Ledger
from managers.state.records.base import StateRecord, Time
from ringrift_core.storage import exists, make_folder, read_bounded, write_atomic

POINTS_MAX = 512
BYTES_MAX = 1 << 20

Point = tuple[Time, Dollars]

logger = logging.getLogger(__name__)


class SpendingHistory(StateRecord):
    """The file data/spending.json."""

    format: Literal["ringrift.spending/1"] = "ringrift.spending/1"
    ledgers: dict[str, Dollars] = Field(default_factory=dict)  # totals by `Ledger.cluster`
    points: Annotated[tuple[Point, ...], Field(max_length=POINTS_MAX)] = ()  # unix seconds, and the sum until then

    @property
    def total_dollars(self) -> float:
        """The latest total. It never falls, so of two copies the one with more is newer."""
        return sum(self.ledgers.values())

    def record(self, cluster: str, dollars: float, now: float) -> "SpendingHistory":
        """Add a ledger's total if it has grown; beyond POINTS_MAX, drop the point that interpolation restores best."""
        if cluster in self.ledgers and dollars <= self.ledgers[cluster]:
            return self
        ledgers = {**self.ledgers, cluster: dollars}
        points = [point for point in self.points if point[0] < now]
        points.append((now, round(sum(ledgers.values()), 4)))
        if len(points) > POINTS_MAX:
            least_needed = min(range(1, POINTS_MAX), key=lambda i: _interpolation_error(*points[i - 1 : i + 2]))
            del points[least_needed]
        return SpendingHistory(ledgers=ledgers, points=tuple(points))

    def without_refunds(self, ledger: Ledger) -> "SpendingHistory":
        """Return the history to show people, without the estimates that the providers' bills have taken back."""
        dollars = max(ledger.spent_dollars, self.ledgers.get(ledger.cluster, 0.0) - ledger.refunded_dollars)
        ledgers = {**self.ledgers, ledger.cluster: dollars}
        total = round(sum(ledgers.values()), 4)
        return SpendingHistory(ledgers=ledgers, points=tuple((at, min(spent, total)) for at, spent in self.points))

    def dollars_at(self, at: float) -> float | None:
        """The total at a time; None if nothing was ever spent, or the record begins too late."""
        index = bisect_right(self.points, at, key=lambda point: point[0])
        if not (self.total_dollars and self.points) or (index == 0 and self.points[0][1]):
            return None
        before = self.points[max(0, index - 1)]
        after = self.points[min(index, len(self.points) - 1)]
        return round(_interpolate(before, after, at), 4)


def read_spending(folder: NodeFolder) -> SpendingHistory:
    """The spending in a data folder or a backup. A damaged file counts as empty, so that a peer's copy replaces it."""
    try:
        if exists(folder.spending):
            return SpendingHistory.model_validate_json(read_bounded(folder.spending, BYTES_MAX))
    except ValidationError:
        logger.warning("ignoring %s, which is damaged or was written by a newer version", folder.spending)
    return SpendingHistory()


def write_spending(folder: NodeFolder, spending: SpendingHistory) -> None:
    """Replace the file atomically."""
    make_folder(folder.spending.parent)
    write_atomic(folder.spending, spending.model_dump_json().encode())


def copy_spending_if_newer(source: NodeFolder, target: NodeFolder) -> None:
    """Copy the file unless the target's is at least as new."""
    spending = read_spending(source)
    if spending.total_dollars > read_spending(target).total_dollars:
        write_spending(target, spending)


def _interpolate(first: Point, last: Point, at: float) -> float:
    first_at, first_dollars = first
    last_at, last_dollars = last
    return first_dollars + (last_dollars - first_dollars) * (at - first_at) / (last_at - first_at or 1)


def _interpolation_error(before: Point, point: Point, after: Point) -> float:
    return abs(point[1] - _interpolate(before, after, point[0]))
