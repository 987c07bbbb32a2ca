"""Reports that a job has fallen back to a slower way of computing, so that its node can raise a condition.

Library code only logs: `logger.warning(..., extra=ComputeFallback.COMPILE.log_extra)`.
"""

import logging
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import StrEnum

FALLBACK_EVENT = "fallback"


class ComputeFallback(StrEnum):
    """An optimization that a job has had to do without."""

    COMPILE = "Uncompiled"
    PRECISION = "FullPrecision"
    BATCH = "SmallerBatch"
    KERNELS = "NoCudaKernels"
    ONE_GPU = "OneGpu"  # reported by the node, which grants the GPUs

    @property
    def log_extra(self) -> dict[str, str]:
        """The `extra` argument of the warning."""
        return {FALLBACK_EVENT: self.value}


class _FallbackLogHandler(logging.Handler):
    def __init__(self, report: Callable[[dict[str, object]], None]) -> None:
        super().__init__(logging.WARNING)
        self._report = report

    def emit(self, record: logging.LogRecord) -> None:
        sys.stderr.write(f"{self.format(record)}\n")  # installing a handler turns off logging's default output
        if kind := getattr(record, FALLBACK_EVENT, ""):
            self._report({"event": FALLBACK_EVENT, FALLBACK_EVENT: kind, "warning": record.getMessage()})


@contextmanager
def reporting_fallbacks(report: Callable[[dict[str, object]], None]) -> Iterator[None]:
    """Report each fallback that is logged within the block."""
    logger = logging.getLogger("ringrift_core")
    handler = _FallbackLogHandler(report)
    logger.addHandler(handler)
    try:
        yield
    finally:
        logger.removeHandler(handler)
