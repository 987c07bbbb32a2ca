"""BackgroundOperations: runs work that may outlast the timeouts of browsers and proxies, while its client polls."""

import asyncio
from collections.abc import Awaitable, Callable

from managers.state.ports import BusyError
from ringrift_core.errors import RingriftError

POLL_S = 5.0  # that a request waits before it reports that the work continues
RESULT_S = 30.0  # that a result waits for its client's next request
OPERATIONS_MAX = 32

Work = Callable[[], Awaitable[object]]
OperationFuture = asyncio.Future[RingriftError | None]


class BackgroundOperations:
    """Work by key; requests with the same key share one run."""

    def __init__(self) -> None:
        self._outcomes: dict[str, OperationFuture] = {}
        self._group: asyncio.TaskGroup | None = None

    async def run(self, background: Work) -> None:
        """Accept work for as long as `background` runs."""
        try:
            async with asyncio.TaskGroup() as self._group:
                await background()
        finally:
            self._group = None
            self._outcomes.clear()

    async def start_or_poll(self, key: str, work: Work, wait_s: float = POLL_S) -> bool:
        """Start the work unless it is running, and return whether it has finished; raises its RingriftError."""
        if key not in self._outcomes:
            if self._group is None:
                raise BusyError("the service NET_TRANSFERS is not running on this node; try again")
            if len(self._outcomes) >= OPERATIONS_MAX:
                raise BusyError(f"{OPERATIONS_MAX} nets are already being transferred; try again")
            self._outcomes[key] = self._group.create_task(self._execute(key, work))
        outcome = self._outcomes[key]
        await asyncio.wait({outcome}, timeout=wait_s)
        if not outcome.done() or outcome.cancelled():
            return False
        self._discard_outcome(key, outcome)
        if (error := outcome.result()) is not None:
            raise error
        return True

    async def _execute(self, key: str, work: Work) -> RingriftError | None:
        try:
            await work()
        except RingriftError as error:
            return error
        finally:
            asyncio.get_running_loop().call_later(RESULT_S, self._discard_outcome, key, asyncio.current_task())
        return None

    def _discard_outcome(self, key: str, outcome: OperationFuture | None) -> None:
        if self._outcomes.get(key) is outcome:
            del self._outcomes[key]
