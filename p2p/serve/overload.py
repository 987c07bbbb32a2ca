"""OverloadMonitor: reports when many moves of the web game are cut short by their deadlines."""

from collections import deque
from collections.abc import Callable, Iterator

from managers.runtime.condition import Condition, ConditionType, Severity
from ringrift_core.serving.web_game.worker_protocol import WebTaskResult

PERIOD_S = 600.0
MOVES_MIN = 20  # fewer searched moves than this say too little
MOVES_MAX = 10_000
RAISING_SHARE = 0.25
CLEARING_SHARE = 0.1  # lower, so that the condition does not flap


class OverloadMonitor:
    """Keeps the recent results of searches."""

    def __init__(self, clock: Callable[[], float], *, is_time_limited: bool) -> None:
        """`is_time_limited`: the owner has shortened the searches, so cutting them short is no problem."""
        self._clock = clock
        self._severity = Severity.INFO if is_time_limited else Severity.WARNING
        self._results: deque[tuple[float, WebTaskResult]] = deque(maxlen=MOVES_MAX)
        self._is_raised = False

    def record(self, result: WebTaskResult) -> None:
        """Record a move for which a search was requested."""
        self._results.append((self._clock(), result))

    def conditions(self) -> Iterator[Condition]:
        """Yield the condition if it holds."""
        while self._results and self._results[0][0] < self._clock() - PERIOD_S:
            self._results.popleft()
        results = [result for _, result in self._results]
        searches = sum(result.is_search_cut_short for result in results)
        checks = sum(result.is_check_cut_short for result in results)
        share = max(searches, checks) / max(1, len(results))
        self._is_raised = len(results) >= MOVES_MIN and share >= (CLEARING_SHARE if self._is_raised else RAISING_SHARE)
        if self._is_raised:
            yield Condition(
                type=ConditionType.SEARCHES_CUT_SHORT,
                severity=self._severity,
                message=f"Of the last {len(results)} searched moves, {searches} had their search cut short, and "
                f"{checks} the check of their turn.",
                detail="The computer plays more weakly than its difficulty allows.",
                remedy="Give the server more cores and --workers.",
                value=share,
            )
