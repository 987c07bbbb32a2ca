"""The service HTTP_WATCH: measures the lag of the event loop, and logs and stores the counts of refused requests."""

from collections import Counter
from contextlib import suppress

from managers.machine.state_manager import StateManager
from managers.runtime.every import wait_for_tick
from managers.runtime.service import Beat, Service
from managers.state.ports import BusyError
from p2p.api.request_metrics import RequestMetrics
from p2p.transport.server.refusal_log import RefusalLog
from ringrift_core.errors import StorageError

MEASURE_S = 0.5  # the time between two measurements
FLUSH_MEASUREMENTS = 120  # measurements between two log lines on refusals


class LoopLagAndRefusalMonitor:
    """Measures the event loop's lag, and records the refused requests once a minute."""

    def __init__(self, metrics: RequestMetrics, refusals: RefusalLog, store: StateManager) -> None:
        self._metrics = metrics
        self._refusals = refusals
        self._store = store
        self._stored = Counter[str]()  # refusals by code that are on the disk

    @property
    def service(self) -> Service:
        """The service, under its public name."""
        return Service(name="HTTP_WATCH", run=self.run, progress_s=40 * MEASURE_S)

    async def run(self, beat: Beat) -> None:
        """Run until cancelled."""
        while True:
            for _ in range(FLUSH_MEASUREMENTS):
                lag_s = await wait_for_tick(MEASURE_S)
                self._metrics.record_event_loop_lag(lag_s)
                beat()
            self._refusals.flush()
            await self.save_refusal_counts()

    async def save_refusal_counts(self) -> None:
        """Store how many requests were refused since the last time; what cannot be written now is written later."""
        with suppress(StorageError, BusyError):  # LocalStateSaver reports a disk that fails
            for code, count in (self._refusals.counts - self._stored).items():
                await self._store.count_refusal(code, count)
                self._stored[code] += count
