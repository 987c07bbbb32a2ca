"""What the GPU benchmark concludes from job reports and driver readings."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.machine.gpu_probe import Gpu, GpuSnapshot
from p2p.doctor.gpu.monitors import SAMPLE_S, GpuLoadMonitor, JobMonitor
from p2p.doctor.gpu.results import ThermalStats
from tests.support.nodes.scripted_parts import threadless_with_monotonic

DEVICE = {"event": "device", "device": "GPU-0"}
PROGRESS = {"event": "progress"}


@pytest.mark.parametrize(
    ("reports", "is_computing"),
    [([DEVICE, PROGRESS], True), ([DEVICE], False), ([PROGRESS], False)],
)
@threadless_with_monotonic
async def test_a_job_is_computing_once_it_has_reported_a_device_and_progress(reports, is_computing):
    async def stream():
        for report in reports:
            yield report

    monitor = JobMonitor("selfplay", SimpleNamespace(reports=stream, wait=lambda: asyncio.sleep(0)))
    await monitor.read_reports()
    assert monitor.is_computing == is_computing


@pytest.mark.parametrize(("since", "rate"), [(10, 20), (11, 30), (13, 0)])
def test_a_rate_needs_two_reports_within_its_time_span(since, rate):
    monitor = JobMonitor("training", None, reports=[(10, {"step": 5}), (12, {"step": 25}), (14, {"step": 85})])
    assert monitor.progress_rates(since, 20) == {"step": rate}
    assert monitor.can_compute_rates(since) == bool(rate)


@pytest.mark.parametrize(("since", "has_grown"), [(0, True), (1.5, True), (2.5, False)])
def test_a_batch_grows_until_the_report_after_its_announcement(since, has_grown):
    monitor = JobMonitor("selfplay", None, reports=[(at, {"slots": slots}) for at, slots in enumerate((4, 8, 8, 8))])
    assert monitor.has_batch_grown(since) == has_grown


@threadless_with_monotonic
async def test_heat_is_the_highest_temperature_and_the_share_of_throttled_readings():
    readings = (Gpu(0, uuid="GPU-0", celsius=celsius, slowed_by_heat=celsius == 90) for celsius in (60, 90, None, 70))
    monitor = GpuLoadMonitor(lambda: GpuSnapshot((next(readings),)))
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(monitor.run(), 3.5 * SAMPLE_S)
    assert monitor.thermal_stats("GPU-0") == ThermalStats(celsius=90, slowed_share=0.25)
    assert monitor.thermal_stats("GPU-1") == ThermalStats()
