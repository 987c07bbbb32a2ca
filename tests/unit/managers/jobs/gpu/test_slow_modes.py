"""A logged fallback becomes a report, and then a condition that outlasts its job for a while."""

import logging

import pytest

from managers.jobs.gpu.slow_modes import LINGER_S, GpuSlowModeTracker
from ringrift_core.fallback_reports import ComputeFallback, reporting_fallbacks


@pytest.mark.parametrize("kind", ComputeFallback)
def test_a_fallback_is_a_condition_while_its_job_reports(kind, capsys):
    now, logger = 0.0, logging.getLogger("ringrift_core.nn")
    fallbacks = GpuSlowModeTracker("a", lambda: now)
    with reporting_fallbacks(lambda report: fallbacks.record_report("job-1", report)):
        logger.warning("slower", extra=kind.log_extra)
        logger.warning("unrelated")
    assert capsys.readouterr().err == "slower\nunrelated\n"
    for job in ("job-1", "job-1", "job-2"):
        now += LINGER_S - 1
        fallbacks.record_report(job, {"event": "alive"})
        assert [(condition.reason, condition.detail) for condition in fallbacks.active_warnings()] == [(kind, "slower")]
    now += 1
    assert fallbacks.active_warnings() == []
