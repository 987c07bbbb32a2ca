"""Reports the device on which a job's nets really compute: `{"event": "device", "device": "cpu"}` or a UUID.

The node that granted the job a GPU compares this report with its grant. So the name comes from the tensors that a net
has returned, never from the environment or from the device that was requested.

It also switches a long-running GPU job to compiled nets where they are faster.
"""

from collections.abc import Callable, Iterable
from math import inf
from time import monotonic

from ringrift_core.jobs.runtime.lifecycle import EmitReport
from ringrift_core.players.factory import NamedEvaluator

COMPILE_AFTER_S = 60.0  # shorter jobs would lose more time by compiling than they gain
COMPILE_EVERY_S = 600.0  # between two checks: another job may have measured it, or the precision may have changed


class DeviceReporter:
    """Wraps a job's `stopped` callback; emits one device report as soon as a net has evaluated positions."""

    def __init__(
        self,
        stopped: Callable[[], bool],
        emit: EmitReport,
        evaluators: Iterable[NamedEvaluator | None],
        *,
        may_compile: bool = True,
    ) -> None:
        """`evaluators` without a net compute on no device and are never reported."""
        self._stopped = stopped
        self._emit = emit
        self._evaluators = [it for it in evaluators if it is not None]
        self._to_compile: list[NamedEvaluator] = []
        self._compile_at = monotonic() + COMPILE_AFTER_S if may_compile else inf

    def __call__(self) -> bool:
        """True when the job should end."""
        if device := next((it.device_id for it in self._evaluators if it.device_id), ""):
            self._to_compile = [it for it in self._evaluators if getattr(it.evaluator, "may_compile", False)]
            self._evaluators = []
            self._emit({"event": "device", "device": device})
        stopped = self._stopped()
        if self._to_compile and not stopped and monotonic() >= self._compile_at:
            self._compile_nets()
        return stopped

    def _compile_nets(self) -> None:
        from ringrift_core.nn.autotune.compilation import compile_if_faster  # noqa: PLC0415 - imports torch
        from ringrift_core.nn.net_evaluator import NetEvaluator  # noqa: PLC0415

        for evaluator in [it.evaluator for it in self._to_compile if isinstance(it.evaluator, NetEvaluator)]:
            compile_if_faster(evaluator, self._stopped)
        self._compile_at = monotonic() + COMPILE_EVERY_S
