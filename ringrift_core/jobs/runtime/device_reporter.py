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
# Check again this often, because another job may have measured the compiled net, or the precision may have changed.
COMPILE_EVERY_S = 600.0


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
        """Watch `evaluators`. Those without a net use no device and are never reported."""
        self._stopped = stopped
        self._emit = emit
        self._evaluators = [player for player in evaluators if player is not None]
        self._to_compile: list[NamedEvaluator] = []
        self._compile_at = monotonic() + COMPILE_AFTER_S if may_compile else inf

    def __call__(self) -> bool:
        """Report the device and compile the nets when that is due. Return whether the job should end."""
        device = next((player.device_id for player in self._evaluators if player.device_id), "")
        if device:
            self._to_compile = [
                player for player in self._evaluators if getattr(player.evaluator, "may_compile", False)
            ]
            self._evaluators = []
            self._emit({"event": "device", "device": device})
        stopped = self._stopped()
        if self._to_compile and not stopped and monotonic() >= self._compile_at:
            self._compile_nets()
        return stopped

    def _compile_nets(self) -> None:
        from ringrift_core.nn.autotune.compilation import compile_if_faster  # noqa: PLC0415 - imports torch
        from ringrift_core.nn.net_evaluator import NetEvaluator  # noqa: PLC0415

        for evaluator in [
            player.evaluator for player in self._to_compile if isinstance(player.evaluator, NetEvaluator)
        ]:
            compile_if_faster(evaluator, self._stopped)
        self._compile_at = monotonic() + COMPILE_EVERY_S
