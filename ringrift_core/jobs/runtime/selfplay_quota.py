"""SelfplayProcessQuota: how many selfplay processes may continue beside a training run; pure.

A run with a small net is limited by its core and leaves most of its GPU idle, while one with a large net needs all of
it. So the run times its steps alone, then admits processes for as long as it keeps SPEED_TARGET of that speed.
Only a busy GPU is blamed for slow steps, because on a shared host the speed of a core varies by a third.
"""

from collections import deque
from collections.abc import Callable

SPEED_TARGET = 0.9
BUSY_PERCENT = 80.0  # well below a full load, because the reported load lags by up to a second
# One measurement takes at least this long and this many steps, because a GPU lags a step or two behind its process.
WINDOW_S = 0.2
WINDOW_STEPS = 16
# The speed without selfplay is the best of this many measurements, since some include a checkpoint or a wait.
BASELINE_WINDOWS = 3
CREDIT_MAX_S = 1.0
PROCESSES_MAX = 64


def is_gpu_busy(busy_percent: float | None) -> bool:
    """Whether processes may be waiting for a GPU with this load. One that reports no load counts as busy."""
    return busy_percent is None or busy_percent >= BUSY_PERCENT


class SelfplayProcessQuota:
    """A feedback controller; call `record_training_step` before each step, and read `processes`."""

    def __init__(self, read_busy_percent: Callable[[], float | None] = lambda: None) -> None:
        self.processes = 0
        self._read_busy_percent = read_busy_percent
        self._window_at: float | None = None
        self._steps = 0
        self._alone_s = deque[float](maxlen=BASELINE_WINDOWS)  # recent step times without selfplay
        # How far the run is ahead of its target speed. This covers the time lost by trying one process too many.
        self._credit_s = 0.0

    def record_training_step(self, now: float) -> None:
        """Count a step that begins at `now`, in seconds."""
        if self._window_at is None:
            self._window_at = now
            return
        self._steps += 1
        elapsed_s = now - self._window_at
        if self._steps >= WINDOW_STEPS and elapsed_s >= WINDOW_S:
            self._adjust_quota(elapsed_s)
            self._window_at = now
            self._steps = 0

    def _adjust_quota(self, elapsed_s: float) -> None:
        step_s = elapsed_s / self._steps
        if not self.processes or step_s < min(self._alone_s):
            self._alone_s.append(step_s)
        if len(self._alone_s) == 1:  # the first window includes the warm-up
            return

        # Compare the time that these steps would have taken alone with the target. Unless it competes for the GPU,
        # the run counts as having its full speed, however slow the window was.
        is_competing = self.processes > 0 and is_gpu_busy(self._read_busy_percent())
        work_s = self._steps * min(self._alone_s) if is_competing else elapsed_s
        gain_s = work_s - SPEED_TARGET * elapsed_s
        self._credit_s = max(-CREDIT_MAX_S - elapsed_s, min(CREDIT_MAX_S, self._credit_s + gain_s))

        # Below the target, drop one process while there is credit, and a third of them once it is used up.
        if gain_s < 0:
            self.processes = self.processes - 1 if self._credit_s >= 0 else 2 * self.processes // 3
        elif self._credit_s >= 0:
            self.processes = min(PROCESSES_MAX, self.processes + 1 + self.processes // 3)
