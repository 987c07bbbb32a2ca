"""What makes a machine play less than it could, as it notices itself."""

from pathlib import Path

import pynvml
import pytest

from managers.machine.gpu_probe import Gpu, GpuProbe
from managers.machine.hardware import read_cpu_and_boot_id
from managers.machine.slowdowns import ConditionStartTimes, find_hardware_slowdowns
from managers.runtime.condition import Condition, ConditionType
from managers.runtime.unschedulable_reasons import DISK_PRESSURE, unschedulable_condition
from ringrift_core.system.cpu_throttling import HEAT_FILE, MEASURE_S, ThrottlingMeasurement, ThrottlingMeter
from tests.support.system.cgroup_files import write_cgroups
from tests.unit.managers.fake_nvml import FakeGpu, FakeNvml

POWER, HOT = pynvml.nvmlClocksEventReasonSwPowerCap, pynvml.nvmlClocksEventReasonHwThermalSlowdown
DOCKER_1 = "22 20 0:20 / /sys/fs/cgroup/cpu,cpuacct ro - cgroup cgroup rw,cpu,cpuacct"


class Clock:
    now = 100.0

    def __call__(self) -> float:
        return self.now


def test_a_lack_lasts_until_it_is_gone_once():
    times, disk = ConditionStartTimes(), unschedulable_condition(DISK_PRESSURE, "full")
    heat = Condition(type=ConditionType.OVERHEATING, message="91")
    times.stamp_start_times([heat], 10.0)
    conditions = times.stamp_start_times([heat.model_copy(update={"message": "93"}), disk], 25.0)
    assert [(condition.message, condition.since) for condition in conditions] == [("93", 10.0), ("full", 25.0)]
    assert times.stamp_start_times([], 30.0) == ()
    assert times.stamp_start_times([heat], 40.0)[0].since == 40.0


@pytest.mark.parametrize("new", [True, False])
def test_only_a_gpu_that_heat_slows_down_is_too_hot(new: bool):
    reasons = enumerate([POWER, POWER | HOT])
    cards = [FakeGpu(uuid=f"GPU-{it}", celsius=91, slow_for=why, has_new_driver=new) for it, why in reasons]
    gpus = GpuProbe(Clock(), nvml=FakeNvml(*cards, FakeGpu(uuid="GPU-2"))).look().devices
    assert [(it.celsius, it.slowed_by_heat) for it in gpus] == [(91, False), (91, True), (None, None)]
    (lack,) = find_hardware_slowdowns(ThrottlingMeasurement(), gpus)
    assert (lack.type, lack.value) == ("Overheating", 91)
    assert lack.summary.startswith("GPU 1 is at 91 °C and is being throttled")


@pytest.mark.parametrize(
    ("before", "after", "mounts", "share"),
    [
        ("usage_usec 1000000\nthrottled_usec 0", "usage_usec 61000000\nthrottled_usec 20000000", None, 0.25),
        ("usage_usec 1000000\nthrottled_usec 5", "usage_usec 61000000\nthrottled_usec 5", None, 0.0),
        ("nr_throttled 0\nthrottled_time 0", "nr_throttled 9\nthrottled_time 10000000000", DOCKER_1, 0.25),
        ("usage_usec 1", "usage_usec 2", None, None),
    ],
)
def test_a_quota_is_measured_by_the_time_that_it_stopped_jobs(
    tmp_path: Path, before: str, after: str, mounts: str | None, share: float | None
):
    def files(stat: str) -> None:
        if mounts is None:
            write_cgroups(tmp_path, {"cpu.max": "400000 100000", "cpu.stat": stat})
        else:
            quota = {"cpu,cpuacct/cpu.cfs_quota_us": "400000", "cpu,cpuacct/cpu.cfs_period_us": "100000"}
            write_cgroups(tmp_path, {**quota, "cpu,cpuacct/cpu.stat": stat}, "3:cpu,cpuacct:/", mounts)

    clock = Clock()
    meter = ThrottlingMeter(clock, tmp_path)
    files(before)
    assert meter.measure() == ThrottlingMeasurement()
    files(after)
    clock.now += MEASURE_S - 1
    assert meter.measure() == ThrottlingMeasurement(), "too early"
    clock.now += 1
    found = meter.measure()
    assert (found.quota_cores, found.stopped_share) == (4.0, pytest.approx(share))
    texts = [it.summary for it in find_hardware_slowdowns(found, ())]
    expected = (
        "its CPU quota of 4 cores throttled its jobs for 25% of the time: raise the quota, or set node.cores to 3"
    )
    assert texts == ([expected] if share else [])


def test_heat_of_the_processor_counts_from_a_tenth_of_the_time(tmp_path: Path):
    path, clock = tmp_path / HEAT_FILE, Clock()
    path.parent.mkdir(parents=True)
    meter = ThrottlingMeter(clock, tmp_path)
    found = []
    for hot_ms in (5_000, 5_000, 7_900, 22_900):
        path.write_text(f"{hot_ms}\n")
        found.append(meter.measure())
        clock.now += MEASURE_S
    assert [it.hot_share for it in found] == [None, 0.0, pytest.approx(2.9 / 30), pytest.approx(0.5)]
    assert [len([*find_hardware_slowdowns(it, ())]) for it in found] == [0, 0, 0, 1]


@pytest.mark.parametrize(
    ("name", "shown"),
    [
        ("Intel(R) Xeon(R) CPU E5-2690 v4 @ 2.60GHz", "Intel Xeon E5-2690 v4"),
        ("AMD EPYC 7763 64-Core Processor", "AMD EPYC 7763"),
    ],
)
def test_a_machine_is_named_by_its_processor(tmp_path: Path, name: str, shown: str):
    processors = f"processor\t: 0\nmodel name\t: {name}\nflags\t: fpu\n"
    for path, text in (("proc/cpuinfo", processors), ("proc/sys/kernel/random/boot_id", "abc\n")):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(text)
    found = read_cpu_and_boot_id(tmp_path)
    assert (found.processor, found.boot_id) == (shown, "abc")
    assert read_cpu_and_boot_id(tmp_path / "nowhere").boot_id == ""


def test_a_gpu_without_a_temperature_is_hot_all_the_same():
    (lack,) = find_hardware_slowdowns(ThrottlingMeasurement(), [Gpu(0, slowed_by_heat=True)])
    assert lack.summary.startswith("GPU 0 is overheating and is being throttled")
