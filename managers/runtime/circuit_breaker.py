"""CircuitBreaker: blocks calls to a target that keeps failing, then lets a few test calls through.

    breaker = CircuitBreaker(failure_threshold=3, reset_timeout_seconds=300)
    if breaker.can_execute("training"):
        ...
        breaker.record_success("training")  # or record_failure("training", "reason")

Each target has its own circuit. CLOSED: calls go through; `failure_threshold` failures in a row open it. OPEN: no call
goes through for `reset_timeout_seconds`. HALF_OPEN: `half_open_calls` test calls go through; one success closes the
circuit, one failure opens it again. A test call whose result is never reported is forgotten after the same time, so no
target stays blocked. Results that are reported while a circuit is open belong to earlier calls and are ignored. Apart
from reading the clock the class is pure.
"""

import math
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import StrEnum

from managers.state.printable_line import one_line
from ringrift_core.errors import InvalidArgumentError

FAILURE_THRESHOLD = 3
RESET_TIMEOUT_S = 300.0
TARGETS_MAX = 1024  # the failures of at most this many targets are remembered
TARGET_CHARS_MAX = 200


class CircuitState(StrEnum):
    """The states of a target's circuit."""

    CLOSED = "closed"
    OPEN = "open"
    HALF_OPEN = "half_open"


@dataclass(frozen=True, slots=True)
class BreakerStatus:
    """The circuit of a target that has failed since its last success."""

    target: str
    circuit: CircuitState
    failures: int  # consecutive failures
    reason: str  # the reason of the last failure
    retry_in_s: float  # the time until a test call may go through; 0 when calls may go through now


@dataclass(frozen=True, slots=True)
class StoredCircuit:
    """A target's circuit as it is stored on disk."""

    target: str
    failures: int
    reason: str
    retry_at: float | None  # unix seconds; None: the circuit is closed


@dataclass(slots=True)
class _FailureRecord:
    failures: int
    reason: str
    failed_at: float
    retry_at: float | None = None  # None: closed
    test_calls: int = 0  # test calls that went through since retry_at
    tested_at: float = 0.0  # when the last test call went through

    def circuit_state(self, now: float) -> CircuitState:
        if self.retry_at is None:
            return CircuitState.CLOSED
        return CircuitState.OPEN if now < self.retry_at else CircuitState.HALF_OPEN


class CircuitBreaker:
    """The circuits of all targets of one kind of call. It is not thread-safe."""

    def __init__(
        self,
        failure_threshold: int = FAILURE_THRESHOLD,
        reset_timeout_seconds: float = RESET_TIMEOUT_S,
        half_open_calls: int = 1,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Create a breaker whose `clock` returns monotonic seconds. Raise InvalidArgumentError for invalid numbers."""
        if not (failure_threshold >= 1 and half_open_calls >= 1 and 0 < reset_timeout_seconds < math.inf):
            raise InvalidArgumentError(
                f"invalid circuit breaker: failure_threshold={failure_threshold}, "
                f"reset_timeout_seconds={reset_timeout_seconds}, half_open_calls={half_open_calls}; use numbers "
                "above 0"
            )
        self._threshold = failure_threshold
        self._reset_s = reset_timeout_seconds
        self._half_open_calls = half_open_calls
        self._clock = clock
        self._records: dict[str, _FailureRecord] = {}  # the targets that have failed since their last success

    def can_execute(self, target: str | None = None) -> bool:
        """Return whether a call may go through now. In a half-open circuit, it is then counted as a test call.

        Without a target, return whether every circuit lets calls through, and count nothing.
        """
        now = self._clock()
        if target is None:
            return all(self._allows_call(record, now) for record in self._records.values())
        record = self._records.get(target)
        if record is None or record.retry_at is None:
            return True
        if not self._allows_call(record, now):
            return False
        record.test_calls = 1 if self._is_trial_expired(record, now) else record.test_calls + 1
        record.tested_at = now
        return True

    def record_success(self, target: str) -> None:
        """Report that a call to a target succeeded: its earlier failures are forgotten, unless its circuit is open."""
        record = self._records.get(target)
        if record is not None and record.circuit_state(self._clock()) is not CircuitState.OPEN:
            del self._records[target]

    def record_failure(self, target: str, reason: str = "") -> None:
        """Report that a call failed. Raise InvalidArgumentError if the target's name is too long."""
        if len(target) > TARGET_CHARS_MAX:
            raise InvalidArgumentError(
                f"a target name can have at most {TARGET_CHARS_MAX} characters; got {target[:60]!r}..."
            )
        now = self._clock()
        record = self._records.get(target)
        if record is None:
            self._evict_if_full()
            record = _FailureRecord(failures=0, reason="", failed_at=now)
            self._records[target] = record

        circuit = record.circuit_state(now)
        if circuit is CircuitState.OPEN:
            return
        record.failures += 1
        record.reason = one_line(reason)
        record.failed_at = now
        if circuit is CircuitState.HALF_OPEN or record.failures >= self._threshold:
            record.retry_at = now + self._reset_s
            record.test_calls = 0

    def forget(self, target: str) -> None:
        """Forget a target's failures and close its circuit, even if the circuit is open."""
        self._records.pop(target, None)

    def circuit(self, target: str) -> CircuitState:
        """The present state of a target's circuit."""
        record = self._records.get(target)
        return CircuitState.CLOSED if record is None else record.circuit_state(self._clock())

    def reason(self, target: str) -> str:
        """Return why the last call to a target failed, or "" if none has failed since its last success."""
        record = self._records.get(target)
        return "" if record is None else record.reason

    def status(self) -> tuple[BreakerStatus, ...]:
        """Return the circuits of all targets that have failed since their last success, sorted by name."""
        now = self._clock()
        statuses = []
        for target, record in sorted(self._records.items()):
            retry_in_s = max(0.0, (record.retry_at or now) - now)
            statuses.append(
                BreakerStatus(target, record.circuit_state(now), record.failures, record.reason, retry_in_s)
            )
        return tuple(statuses)

    def rows(self, wall: float) -> tuple[StoredCircuit, ...]:
        """Export the circuits, to be stored on disk. `wall` is the present time in unix seconds."""
        now = self._clock()
        circuits = []
        for target, record in sorted(self._records.items()):
            retry_at = None if record.retry_at is None else wall + record.retry_at - now
            circuits.append(StoredCircuit(target, record.failures, record.reason, retry_at))
        return tuple(circuits)

    def restore(self, rows: Iterable[StoredCircuit], wall: float) -> None:
        """Load circuits that were stored before a restart; none stays open for longer than `reset_timeout_seconds`."""
        now = self._clock()
        for circuit in list(rows)[:TARGETS_MAX]:
            left_s = None if circuit.retry_at is None else min(max(circuit.retry_at - wall, 0.0), self._reset_s)
            retry_at = None if left_s is None else now + left_s
            failures = max(circuit.failures, 1)
            self._records[circuit.target] = _FailureRecord(failures, one_line(circuit.reason), now, retry_at)

    def _allows_call(self, record: _FailureRecord, now: float) -> bool:
        match record.circuit_state(now):
            case CircuitState.CLOSED:
                return True
            case CircuitState.OPEN:
                return False
            case CircuitState.HALF_OPEN:
                return record.test_calls < self._half_open_calls or self._is_trial_expired(record, now)

    def _is_trial_expired(self, record: _FailureRecord, now: float) -> bool:
        return record.test_calls > 0 and now - record.tested_at >= self._reset_s

    def _evict_if_full(self) -> None:
        """Forget one target when there are too many: closed circuits before open ones, the earliest first."""
        records = self._records
        if len(records) >= TARGETS_MAX:
            victim = min(records, key=lambda target: (records[target].retry_at or 0.0, records[target].failed_at))
            del records[victim]
