"""UploadSpeedMeter: measures how fast this node can send files to others."""

from collections import deque

from p2p.exchange.spread import DEFAULT_MBIT

MEASURED_BYTES_MIN = 4 << 20  # fewer fit into the buffers of the system, so that sending them seems to take no time
MBIT_MAX = 1 << 20
MEASUREMENTS_MAX = 8  # latest measurements


class UploadSpeedMeter:
    """The speed of the latest transfers; the fastest counts, because another one may have had a slow receiver."""

    def __init__(self) -> None:
        self._measured: deque[int] = deque(maxlen=MEASUREMENTS_MAX)

    def record_transfer(self, size_bytes: int, writing_s: float) -> None:
        """Note a transfer; `writing_s` is the time for which the connection took no more data."""
        if size_bytes >= MEASURED_BYTES_MIN:
            self._measured.append(max(1, min(MBIT_MAX, int(size_bytes * 8 / 1e6 / max(writing_s, 1e-6)))))

    @property
    def mbit(self) -> int:
        """Megabits per second."""
        return max(self._measured, default=DEFAULT_MBIT)
