"""Jobs get the devices that there are, the more important ones first; a device that was not used is found."""

from dataclasses import replace

import pytest

from managers.deciders.scheduling.job_resources import job_devices_max
from managers.jobs.gpu.allocator import COOLDOWN_S, PREEMPTION_S, GpuAllocator, HostShare, describe_device_mismatch
from managers.jobs.memory_budget import MemoryBudget
from managers.machine.gpu_probe import Gpu
from ringrift_core.units import GIB
from tests.support.builders.cluster_state import A, canary, selfplay, training
from tests.support.builders.settings import build_settings
from tests.support.system.threadless_loop import loop_time, threadless
from tests.support.system.virtual_time import run_virtual
from tests.unit.managers.jobs.test_outcome_parser import TASKS

HOST_SHARE = HostShare(threads=16, memory=MemoryBudget(bytes_max=40 * GIB, planned_bytes=30 * GIB))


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


@pytest.mark.parametrize(
    ("slots", "granted", "threads", "games_gib", "spills"),
    [("auto", [0, 1, None, None, None], 4, 39, False), (2, [0, 1, 0, 1, None], None, 19, True)],
)
def test_each_gpu_gets_one_selfplay_process_unless_slots_are_set(slots, granted, threads, games_gib, spills):
    settings = build_settings(node={"cores": 9}, jobs={"gpu_slots_per_device": slots})
    grants = GpuAllocator.of(settings, lambda: (gpu(0), gpu(1)))
    assert taken(grants, *(f"selfplay{number}" for number in range(5))) == granted
    assert getattr(grants.host_share(), "threads", None) == threads
    assert grants.games_bytes_max("selfplay0") == games_gib * GIB
    assert grants.should_spill_to_cpu is spills


@pytest.mark.parametrize(
    ("job", "report", "spills"),
    [
        ("none", {}, True),
        ("gauntlet", {}, False),
        ("gauntlet", {"event": "device_failed"}, True),
        ("selfplay", {"event": "device_failed"}, False),
        ("selfplay", {"event": "device", "device": "cpu"}, True),
    ],
)
def test_selfplay_waits_only_for_a_gpu_that_works_for_this_node(job, report, spills):
    grants = GpuAllocator(lambda _: 1, Clock(), lambda: (gpu(0),), lambda: HOST_SHARE)
    if job != "none":
        taken(grants, job)
    grants.check_device_report(job, report)
    assert grants.should_spill_to_cpu is spills


@pytest.mark.parametrize("exclusive", [False, True])
def test_a_gauntlet_waits_only_for_its_turn_on_an_exclusive_gpu(exclusive):
    grants = grants_of(replace(gpu(0), exclusive=exclusive))
    assert not grants.must_wait_for_gpu(TASKS["gauntlet"])
    taken(grants, "training1")
    assert grants.must_wait_for_gpu(TASKS["gauntlet"]) is exclusive
    assert not grants.must_wait_for_gpu(canary(A))


@pytest.mark.parametrize(
    ("kind", "event", "cooldowns"), [("training", "done", 1), ("training", "progress", 2), ("gauntlet", "done", 2)]
)
def test_only_a_finished_run_resets_the_cooldown(kind, event, cooldowns):
    clock = Clock()
    grants = grants_of(gpu(0), clock=clock)
    for job, reported in (("training", "device_failed"), (kind, event), ("training", "device_failed")):
        clock.now += COOLDOWN_S
        taken(grants, job)
        grants.check_device_report(job, {"event": reported})
        grants.release(job)
    clock.now += cooldowns * COOLDOWN_S - 1
    assert grants.usable_gpu_count == 0
    clock.now += 1
    assert grants.usable_gpu_count == 1


@pytest.mark.parametrize("device", [replace(gpu(0), exclusive=True), replace(gpu(0), memory_free_bytes=2 * GIB)])
@threadless
async def test_a_run_gives_up_its_gpu_if_preempted_selfplay_does_not_exit(device):
    grants = grants_of(device)
    taken(grants, "selfplay1")
    assert await grants.acquire("run", training()) == ()
    assert (grants.get("run"), loop_time(), grants.usable_gpu_count) == (None, PREEMPTION_S, 1)
