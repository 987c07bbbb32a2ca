"""Each GPU has one job at a time; a device that was not used is found."""

from dataclasses import replace

import pytest

from managers.deciders.scheduling.job_resources import job_devices_max
from managers.jobs.gpu.allocator import COOLDOWN_S, PROBE_S, GpuAllocator, describe_device_mismatch
from managers.machine.gpu_probe import Gpu
from ringrift_core.units import GIB
from tests.support.builders.cluster_state import A, selfplay, training


class Clock:
    now = 0.0

    def __call__(self) -> float:
        return self.now


def gpu(index: int, free_gib: float | None = 80, trouble: str = "") -> Gpu:
    free = None if free_gib is None else int(free_gib * GIB)
    return Gpu(index, "H100", f"GPU-{index}", free, free, trouble=trouble)


def grants_of(*devices: Gpu, clock: Clock | None = None) -> GpuAllocator:
    return GpuAllocator(lambda: devices, clock or Clock())


def taken(grants: GpuAllocator, *jobs: str) -> list[int | None]:
    """The device that each job gets."""
    found = [grants.try_allocate(job) for job in jobs]
    return [it[0].index if it else None for it in found]


def test_a_gpu_has_one_job_until_that_releases_it():
    grants = grants_of(gpu(0), gpu(1))
    assert taken(grants, "a", "b", "c") == [0, 1, None]
    assert (grants.usable_gpu_count, grants.unavailable_reason) == (2, "other jobs are using all GPUs")
    grants.release("b")
    assert taken(grants, "c") == [1]


@pytest.mark.parametrize(
    ("device", "words"),
    [
        (gpu(0, trouble="NVML: GPU is lost"), "check dmesg"),
        (gpu(0, 2), "less than the 3 GiB"),
        (replace(gpu(0), memory_free_bytes=0), "stop other programs"),
    ],
)
def test_a_gpu_that_fails_or_is_full_is_given_to_nobody(device, words):
    grants = grants_of(device, gpu(1, None))
    assert taken(grants, "a", "b") == [1, None]
    assert words in grants.problem


def test_the_memory_of_a_job_that_has_just_ended_does_not_delay_the_next():
    clock = Clock()
    grants = grants_of(gpu(0), clock=clock)
    taken(grants, "selfplay")
    grants.devices = lambda: (replace(gpu(0), memory_free_bytes=GIB),)
    assert grants.usable_gpu_count == 1
    grants.release("selfplay")
    assert len(grants.free_gpus) == 1
    clock.now += PROBE_S
    assert not grants.free_gpus


def test_a_training_with_large_batches_gets_all_its_cards_or_none_and_only_one_slice():
    batches = {256: 1, 2048: 2, 8192: 8}
    assert {batch: job_devices_max(training().model_copy(update={"batch": batch})) for batch in batches} == batches
    assert job_devices_max(selfplay(model=A)) == 1
    grants = grants_of(gpu(0), gpu(1), gpu(2))
    assert [it.index for it in grants.try_allocate("first", 2)] == [0, 1]
    assert grants.try_allocate("second", 2) == ()
    slices = (replace(gpu(it), uuid=f"MIG-{it}") for it in range(2))
    assert len(grants_of(*slices).try_allocate("training", 2)) == 1


@pytest.mark.parametrize(
    ("report", "rest_s"), [({"event": "device_failed"}, COOLDOWN_S), ({"event": "device", "device": "cpu"}, 3600)]
)
def test_a_device_on_which_a_job_could_not_compute_rests_for_a_while(report, rest_s):
    clock = Clock()
    grants = grants_of(gpu(0), clock=clock)
    taken(grants, "job")
    grants.check_device_report("job", report)
    grants.release("job")
    clock.now = rest_s - 1
    assert taken(grants, "job") == [None]
    clock.now = rest_s
    assert taken(grants, "job") == [0]


@pytest.mark.parametrize(
    ("granted", "device", "words"),
    [
        ("", "", ""),
        ("", "cpu", ""),
        ("GPU-a", "", ""),
        ("GPU-a", "GPU-a", ""),
        ("GPU-a,GPU-b", "GPU-b", ""),
        ("MIG-a", "GPU-of-its-card", ""),
        ("0", "GPU-a", ""),
        ("GPU-a", "cpu", "install a CUDA build of PyTorch"),
        ("MIG-a", "cpu", "is running on CPU cores"),
        ("GPU-a", "GPU-b", "was granted GPU-a but is running on GPU-b"),
        ("", "GPU-b", "which it was not granted"),
    ],
)
def test_a_job_that_computes_elsewhere_is_found(granted, device, words):
    found = describe_device_mismatch(granted, device)
    assert words in found
    assert bool(found) == bool(words)


@pytest.mark.parametrize(("report", "cooldowns"), [({"event": "done", "candidate": "net"}, 1), ({"event": "done"}, 2)])
def test_only_a_finished_run_resets_the_cooldown(report, cooldowns):
    clock = Clock()
    grants = grants_of(gpu(0), clock=clock)
    for reported in ({"event": "device_failed"}, report, {"event": "device_failed"}):
        clock.now += COOLDOWN_S
        taken(grants, "job")
        grants.check_device_report("job", reported)
        grants.release("job")
    clock.now += cooldowns * COOLDOWN_S - 1
    assert grants.usable_gpu_count == 0
    clock.now += 1
    assert grants.usable_gpu_count == 1
