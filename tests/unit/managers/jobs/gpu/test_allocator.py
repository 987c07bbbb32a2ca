"""Jobs get the devices that there are, the more important ones first; a device that was not used is found."""

from dataclasses import replace

import pytest

from managers.deciders.scheduling.job_resources import job_devices_max
from managers.jobs.gpu.allocator import COOLDOWN_S, GIB, GpuAllocator, describe_device_mismatch
from managers.machine.gpu_probe import Gpu
from tests.support.builders.cluster_state import A, selfplay, training
from tests.support.system.virtual_time import run_virtual


class Clock:
    now = 0.0

    def __call__(self) -> float:
        return self.now


def gpu(index: int, free_gib: float | None = 80, trouble: str = "") -> Gpu:
    free = None if free_gib is None else int(free_gib * GIB)
    return Gpu(index, "H100", f"GPU-{index}", free, free, trouble=trouble)


def grants_of(*devices: Gpu, slots: int = 1, clock: Clock | None = None) -> GpuAllocator:
    grants = GpuAllocator(lambda _devices: slots, clock or Clock())
    grants.devices = lambda: devices
    return grants


def taken(grants: GpuAllocator, *jobs: str) -> list[int | None]:
    """The devices of jobs that are called by their kind and a number."""
    found = [grants.try_allocate(job, job.rstrip("0123456789")) for job in jobs]
    return [it[0].index if it else None for it in found]


def test_selfplay_spreads_over_the_devices_and_then_computes_on_cores():
    assert taken(grants_of(gpu(0), gpu(1)), "selfplay1", "selfplay2", "selfplay3") == [0, 1, None]
    assert taken(grants_of(gpu(0), gpu(1), slots=2), *(f"selfplay{it}" for it in range(5))) == [0, 1, 0, 1, None]


def test_a_training_shares_the_device_with_the_most_free_memory_and_two_trainings_do_not():
    grants = grants_of(gpu(0, 20), gpu(1, 40))
    assert taken(grants, "selfplay1", "selfplay2", "training1", "gauntlet1", "training2") == [1, 0, 1, 0, None]
    grants.release("selfplay1")
    assert taken(grants, "selfplay3") == [None]
    grants.release("training1")
    assert taken(grants, "selfplay3") == [1]


def test_a_device_that_fails_or_is_full_is_given_to_nobody():
    assert taken(grants_of(gpu(0, trouble="NVML: GPU is lost"), gpu(1, 0.5)), "selfplay1") == [None]
    assert taken(grants_of(gpu(0, None)), "training1") == [0]


def test_memory_is_promised_until_the_driver_sees_it():
    grants = grants_of(gpu(0, 7), slots=8)  # 3 GiB are reserved for training
    assert taken(grants, *(f"selfplay{it}" for it in range(1, 6))) == [0, 0, 0, 0, None]
    grants.check_device_report("selfplay1", {"event": "device", "device": "GPU-0"})
    assert taken(grants, "selfplay5") == [0]


def test_a_training_with_large_batches_gets_several_cards_and_no_slices():
    batches = {256: 1, 2048: 2, 8192: 8}
    assert {batch: job_devices_max(training().model_copy(update={"batch": batch})) for batch in batches} == batches
    assert job_devices_max(selfplay(model=A)) == 1
    grants = grants_of(gpu(0), gpu(1), gpu(2))
    assert [it.index for it in grants.try_allocate("training1", "training", 2)] == [0, 1]
    assert taken(grants, "gauntlet1", "gauntlet2") == [2, None]
    slices = (replace(gpu(it), uuid=f"MIG-{it}") for it in range(2))
    assert len(grants_of(*slices).try_allocate("training1", "training", 2)) == 1


def test_a_device_on_which_a_job_failed_rests_for_a_while():
    clock = Clock()
    grants = grants_of(gpu(0), clock=clock)
    assert taken(grants, "training1") == [0]
    grants.check_device_report("training1", {"event": "device_failed"})
    grants.release("training1")
    assert taken(grants, "training1") == [None]
    clock.now = COOLDOWN_S
    assert taken(grants, "training1") == [0]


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


def test_a_run_that_selfplay_has_crowded_out_does_not_start_until_selfplay_has_exited():
    grants = grants_of(gpu(0), slots=2)
    assert taken(grants, "selfplay1", "training1") == [0, 0]
    for event in ("out_of_memory", "device_failed"):
        grants.check_device_report("training1", {"event": event})
    grants.release("training1")
    assert run_virtual(grants.acquire("training1", training())) == ()
    grants.release("selfplay1")
    assert run_virtual(grants.acquire("training1", training())) == (gpu(0),)
