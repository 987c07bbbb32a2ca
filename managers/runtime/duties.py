"""Duty: recurring work whose outcome is monitored, and the registry that reports overdue duties as conditions.

The work records its successes and failures. The registry keeps the time, so it also detects work that hangs or never
starts. A deadline counts only the time in which work was pending and this process was awake.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Literal

from managers.runtime.condition import Condition, ConditionRegistry, ConditionType, Severity
from managers.state.printable_line import Line
from managers.state.records.base import StateRecord
from ringrift_core.errors import RingriftError

# A gap between two polls counts for at most this long; the rest is due to sleep or a clock change.
POLL_GAP_MAX_S = 10.0

DutyState = Literal["idle", "ok", "failing", "overdue"]  # idle: no work is pending


@dataclass(frozen=True, slots=True)
class DutySpec:
    """The fixed properties of a duty."""

    name: str  # public: a metric label, and the subject of the condition
    condition_type: ConditionType
    title: str  # starts a sentence, such as "Training of {game}"
    remedy: str
    severity: Severity = Severity.WARNING
    # After this many failures in a row, the duty is reported without waiting for its deadline.
    failures_max: int | None = None
    is_cluster_wide: bool = False  # its condition names no node


class DutyStatus(StateRecord):
    """A duty as `/status` shows it."""

    name: str
    game: str = ""
    title: str = ""
    state: DutyState
    last_success_at: float | None = None  # unix seconds; None: this process knows of no success
    deadline_s: float  # how long pending work may go without success or progress
    waiting_s: float = 0.0  # how much of the deadline has passed
    last_error: Line = ""  # the latest error since the last success


class Duty:
    """The record of one duty; create it with `DutyRegistry.register`."""

    def __init__(
        self,
        spec: DutySpec,
        game: str,
        deadline_s: Callable[[], float],
        is_pending: Callable[[], bool],
        is_blocked: Callable[[], bool],
        clock: Callable[[], float],
    ) -> None:
        self.spec = spec
        self.game = game
        self._deadline_s = deadline_s
        self._is_pending = is_pending
        self._is_blocked = is_blocked
        self._clock = clock
        self._state: DutyState = "idle"
        self._last_success_at: float | None = None
        self._waiting_s = 0.0
        self._failures = 0
        self._error = ""
        self._remedy = ""

    def record_success(self, at: float | None = None) -> None:
        """Record that the work achieved its outcome, or verified that nothing is left to do.

        `at` dates a success that was read from storage; it is ignored unless it is later than the last one.
        """
        if at is None or self._last_success_at is None or at > self._last_success_at:
            self._last_success_at = self._clock() if at is None else at
            self._reset()

    def record_progress(self) -> None:
        """Restart the deadline, because long work has advanced. A reported failure remains until a success."""
        self._waiting_s = 0.0

    def record_failure(self, error: str, remedy: str = "") -> None:
        """Record a failed attempt. `remedy` replaces the general one until the next success or failure."""
        self._failures += 1
        self._error = error
        self._remedy = remedy

    @contextmanager
    def track_attempt(self) -> Iterator[None]:
        """Record the block as a success, unless it raises or records a failure."""
        failures_before = self._failures
        try:
            yield
        except (RingriftError, OSError) as error:  # other exceptions leave the duty to become overdue
            self.record_failure(str(error) or type(error).__name__)
            raise
        if self._failures <= failures_before:
            self.record_success()

    def advance_time(self, elapsed_s: float) -> None:
        """Let time pass and update the state. Only the registry calls this."""
        if not self._is_pending():
            self._reset()
            self._state = "idle"
            return

        if not self._is_blocked():
            self._waiting_s += elapsed_s
        is_overdue = self._waiting_s >= self._deadline_s()
        failed_too_often = self.spec.failures_max is not None and self._failures >= self.spec.failures_max
        if self._failures and (is_overdue or failed_too_often or self._state == "failing"):
            self._state = "failing"
        else:
            self._state = "overdue" if is_overdue else "ok"

    @property
    def is_unhealthy(self) -> bool:
        """Whether the duty is failing or overdue."""
        return self._state in {"failing", "overdue"}

    @property
    def status(self) -> DutyStatus:
        """The duty as of the latest poll."""
        return DutyStatus(
            name=self.spec.name,
            game=self.game,
            title=self.spec.title.format(game=self.game),
            state=self._state,
            last_success_at=self._last_success_at,
            deadline_s=self._deadline_s(),
            waiting_s=round(self._waiting_s, 1),
            last_error=self._error,
        )

    def build_condition(self, node: str) -> Condition | None:
        """Build the condition of a failing or overdue duty. A healthy duty has none."""
        if not self.is_unhealthy:
            return None
        title = self.spec.title.format(game=self.game)
        if self._state == "failing":
            message = f"{title} is failing: {self._error.rstrip('.')}."
        else:
            message = f"{title} has made no progress for {_format_duration(self._waiting_s)}."
        return Condition(
            type=self.spec.condition_type,
            reason=self._state.capitalize(),
            severity=self.spec.severity,
            message=message,
            remedy=self._remedy or self.spec.remedy,
            node="" if self.spec.is_cluster_wide else node,
            game=self.game,
            subject=self.spec.name,
        )

    def _reset(self) -> None:
        self._state = "ok"
        self._waiting_s = 0.0
        self._failures = 0
        self._error = ""
        self._remedy = ""


class DutyRegistry:
    """The duties of one process, as a source of its conditions. Use it from the event loop only."""

    def __init__(self, conditions: ConditionRegistry, clock: Callable[[], float], node: str = "") -> None:
        """Add the duties as a source of `conditions`.

        `clock` returns unix seconds. `node` is the name of this process in its cluster, if it has one.
        """
        self._clock = clock
        self._node = node
        self._duties: dict[tuple[str, str], Duty] = {}
        self._observers: list[Callable[[], None]] = []
        self._polled_at: float | None = None
        conditions.add_source(self._poll_conditions)

    def register(
        self,
        spec: DutySpec,
        deadline_s: float | Callable[[], float],
        *,
        is_pending: Callable[[], bool] = lambda: True,
        is_blocked: Callable[[], bool] = lambda: False,
        game: str = "",
    ) -> Duty:
        """Start to monitor a duty, in place of any with the same name and game.

        `is_pending` returns whether there is work; while it is false, nothing is reported and failures are forgotten.
        `is_blocked` stops the clock while the work waits for something that is monitored elsewhere, such as a quorum.
        The callables run at every poll, so they must be quick and do no I/O.
        """
        get_deadline_s = deadline_s if callable(deadline_s) else lambda: deadline_s
        duty = Duty(spec, game, get_deadline_s, is_pending, is_blocked, self._clock)
        self._duties[spec.name, game] = duty
        return duty

    def unregister(self, duty: Duty) -> None:
        """Stop monitoring a duty."""
        del self._duties[duty.spec.name, duty.game]

    def add_pre_poll_hook(self, observer: Callable[[], None]) -> None:
        """Call a quick function before each poll. It can record outcomes that the work itself does not observe."""
        self._observers.append(observer)

    @property
    def statuses(self) -> tuple[DutyStatus, ...]:
        """All duties, by name and game."""
        return tuple(self._duties[key].status for key in sorted(self._duties))

    def _poll_conditions(self) -> Iterator[Condition]:
        now = self._clock()
        elapsed_s = 0.0 if self._polled_at is None else min(max(0.0, now - self._polled_at), POLL_GAP_MAX_S)
        self._polled_at = now
        for observer in self._observers:
            observer()
        for duty in self._duties.values():
            duty.advance_time(elapsed_s)
            if (condition := duty.build_condition(self._node)) is not None:
                yield condition


def _format_duration(seconds: float) -> str:
    if seconds < 120:
        return f"{seconds:.0f} s"
    return f"{seconds // 60:.0f} minutes" if seconds < 2 * 3600 else f"{seconds // 3600:.0f} hours"
