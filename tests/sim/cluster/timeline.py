"""Virtual time that callbacks and coroutines share: the models use callbacks, the shipped Renter is asynchronous."""

import asyncio
import selectors
from collections.abc import Callable, Coroutine
from heapq import heappop, heappush
from math import inf
from time import process_time


class Timeline:
    """A queue of future events; time begins at 0 and jumps from one to the next."""

    def __init__(self) -> None:
        self.t = 0.0
        self._events: list[tuple[float, int, Callable[[], object]]] = []
        self._count = 0
        self.coroutine_s = 0.0  # CPU time of coroutines

    def after(self, delay_s: float, action: Callable[[], object]) -> None:
        """Do something later."""
        self._count += 1
        heappush(self._events, (self.t + delay_s, self._count, action))

    def every(self, interval_s: float, action: Callable[[], object]) -> None:
        """Do something after each interval, forever."""

        def repeat() -> None:
            self.after(interval_s, repeat)
            action()

        self.after(interval_s, repeat)

    def run(self, seconds: float, until: Callable[[], bool] = lambda: False) -> bool:
        """Run for so long, or until a condition holds; return whether it does."""
        end = self.t + seconds
        while self._events and self._events[0][0] <= end:
            self.t, _, action = heappop(self._events)
            action()
            if until():
                return True
        self.t = end
        return until()

    def run_async(self, main: Coroutine):
        """Run a coroutine to its end; events happen while it waits."""
        with asyncio.Runner(loop_factory=lambda: _EventLoop(self)) as runner:
            return runner.run(main)


class _Selector(selectors.SelectSelector):
    """Runs the timeline where an event loop would wait."""

    def __init__(self, timeline: Timeline) -> None:
        super().__init__()
        self.timeline, self.is_woken = timeline, False
        self._resumed_at = process_time()

    def select(self, timeout: float | None = None) -> list:
        if timeout != 0:
            self.is_woken = False
            self.timeline.coroutine_s += process_time() - self._resumed_at
            self.timeline.run(inf if timeout is None else timeout, lambda: self.is_woken)
            self._resumed_at = process_time()
        return []


class _EventLoop(asyncio.SelectorEventLoop):
    def __init__(self, timeline: Timeline) -> None:
        self._waiter = _Selector(timeline)
        super().__init__(self._waiter)

    def time(self) -> float:
        return self._waiter.timeline.t

    def call_soon(self, callback, *args, context=None):
        self._waiter.is_woken = True
        return super().call_soon(callback, *args, context=context)
