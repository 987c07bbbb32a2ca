"""What the network traffic of a rented machine costs. Pure.

The time between two readings of a machine's counters is charged as measured. All other time is charged at an estimate
on the high side, which the next reading replaces. The first reading is only a baseline, because the counters may
include traffic from before the rental.
"""

from typing import Annotated, Self

from pydantic import Field

from managers.deciders.learning.traffic_budgets import HELPER_BYTES_S, PLAYER_BYTES_S, RUN_COPY_BYTES_S
from managers.rental.typed_replace import replace
from managers.state.records.base import Count, StateRecord, Time
from ringrift_core.units import GB, HOUR_S

READING_S = 180.0  # time between two readings of a machine's counters
INSTALL_GB = 4.0  # downloaded once: the image, and PyTorch with its CUDA libraries
# Each way, as simulated at assumed GPU speeds by tests/sim/budget_nights.py, whose nights have 0.2 to 0.5.
EXPECTED_GB_PER_HOUR = 0.3
SHARD_BYTES_S = 30_000  # second copies of games
BUDGETED_GB_PER_HOUR = (PLAYER_BYTES_S + HELPER_BYTES_S + RUN_COPY_BYTES_S + SHARD_BYTES_S) * HOUR_S / GB
# A new machine fetches the nets of all games, and may send all its games to a trainer.
UNMEASURED_GB_PER_HOUR = 3 * BUDGETED_GB_PER_HOUR
UNREPORTED_GB_PER_HOUR = 10.0  # each way; the budget has a reserve for this much that only a later bill will show
PLAUSIBLE_BYTES_PER_S = 1.25e9  # 10 Gbit/s; limits what a false reading can take from the budget
SMOOTHING_S = 900.0  # the measured rate is averaged over this time

Dollars = Annotated[float, Field(ge=0, le=1e9)]


class TrafficPrice(StateRecord):
    """Dollars per GB that a machine receives and sends."""

    download: Dollars = 0.0
    upload: Dollars = 0.0

    @property
    def setup_download_dollars(self) -> float:
        """The cost of setting up a machine."""
        return INSTALL_GB * self.download

    @property
    def expected_dollars_per_hour(self) -> float:
        """The cost of a typical machine's traffic."""
        return EXPECTED_GB_PER_HOUR * (self.download + self.upload)

    @property
    def budgeted_dollars_per_hour(self) -> float:
        """The cost if a machine uses up its budgets for nets and copies."""
        return BUDGETED_GB_PER_HOUR * (self.download + self.upload)

    @property
    def reserve_dollars_per_hour(self) -> float:
        """What the budget keeps back for traffic that a machine does not report."""
        return UNREPORTED_GB_PER_HOUR * (self.download + self.upload)


FREE = TrafficPrice()


class TrafficCounters(StateRecord):
    """The totals of a machine's network interfaces, without loopback; they restart with its container."""

    received_bytes: Count
    sent_bytes: Count


class TrafficReading(TrafficCounters):
    """The counters, and when the renting node read them."""

    at: Time


class TrafficCostMeter(StateRecord):
    """The traffic cost of one machine: settled up to a time, and estimated from then on."""

    price: TrafficPrice = FREE
    settled_dollars: Dollars = 0.0
    settled_at: Time = 0.0
    dollars_per_hour: Dollars = 0.0  # the estimated rate since `settled_at`
    reading: TrafficReading | None = None  # the latest

    @classmethod
    def start(cls, price: TrafficPrice, at: float) -> Self:
        """Start the meter of a machine that was ordered at time `at`, with its setup download already charged."""
        rate = UNMEASURED_GB_PER_HOUR * (price.download + price.upload)
        return cls(price=price, settled_dollars=price.setup_download_dollars, settled_at=at, dollars_per_hour=rate)

    def dollars_until(self, at: float) -> float:
        """The total cost up to a time."""
        return self.settled_dollars + self.dollars_per_hour * max(0.0, at - self.settled_at) / HOUR_S

    def record(self, reading: TrafficReading) -> "TrafficCostMeter":
        """Settle the cost up to a new reading, and update the estimated rate. An outdated reading is ignored."""
        previous = self.reading
        elapsed_s = reading.at - self.settled_at
        if elapsed_s <= 0 or reading == previous:  # a step of the clock may have moved `settled_at` back
            return self

        total = self.dollars_until(reading.at)
        rate = self.dollars_per_hour
        if previous is not None:
            received = reading.received_bytes - previous.received_bytes
            sent = reading.sent_bytes - previous.sent_bytes
            if min(received, sent) < 0:  # restarted: the estimate stands for the traffic before that
                total += self._cost(reading.received_bytes, reading.sent_bytes, elapsed_s)
            else:
                measured = self._cost(received, sent, elapsed_s)
                total = self.settled_dollars + measured
                rate += min(1.0, elapsed_s / SMOOTHING_S) * (measured * HOUR_S / elapsed_s - rate)

        rate = max(rate, self.price.budgeted_dollars_per_hour)
        meter: TrafficCostMeter = self
        return replace(meter, settled_dollars=total, settled_at=reading.at, dollars_per_hour=rate, reading=reading)

    def _cost(self, received_bytes: int, sent_bytes: int, elapsed_s: float) -> float:
        limit = PLAUSIBLE_BYTES_PER_S * elapsed_s
        return (min(limit, received_bytes) * self.price.download + min(limit, sent_bytes) * self.price.upload) / GB
