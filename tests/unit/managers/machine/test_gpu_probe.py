"""GPUs: what NVML tells, what it does not, and that nothing it does stops a node."""

import inspect
import threading

import pynvml
import pytest

from managers.machine.gpu_probe import GPUS_MAX, RETRY_S, Gpu, GpuProbe, GpuProcess, GpuSnapshot, filter_visible_gpus
from tests.support.system.waiting import DEADLINE_S
from tests.unit.managers.fake_nvml import FakeGpu, FakeNvml

PROGRAMS = "nvmlDeviceGetComputeRunningProcesses"


class Clock:
    """Moved by hand."""

    now = 100.0

    def __call__(self) -> float:
        return self.now


def probe_of(nvml: FakeNvml, clock: Clock | None = None, visible: str | None = None, wait_s: float = 10.0) -> GpuProbe:
    return GpuProbe(clock or Clock(), visible=visible, nvml=nvml, wait_s=wait_s)


def cards(number: int) -> list[FakeGpu]:
    return [FakeGpu(uuid=f"GPU-{index:08d}") for index in range(number)]


def test_every_card_is_told_with_its_memory_and_how_busy_it_is():
    found = probe_of(FakeNvml(FakeGpu("H100", "GPU-a", 80, 79, busy=37), FakeGpu("A10", "GPU-b", 24, 23))).look()
    assert found == GpuSnapshot((Gpu(0, "H100", "GPU-a", 80, 79, 37.0), Gpu(1, "A10", "GPU-b", 24, 23, 0.0)))
    assert found.usable == 2


def test_a_second_look_sees_what_has_changed_and_begins_nothing_anew():
    nvml = FakeNvml(FakeGpu(busy=1))
    probe = probe_of(nvml)
    probe.look()
    nvml.cards[0].busy = 99
    assert probe.look().devices[0].busy_percent == 99
    assert nvml.inits == 1


@pytest.mark.parametrize("error", [pynvml.NVML_ERROR_LIBRARY_NOT_FOUND, pynvml.NVML_ERROR_DRIVER_NOT_LOADED])
def test_a_machine_without_a_driver_has_no_gpus_and_no_trouble(error):
    assert probe_of(FakeNvml(init_error=error)).look() == GpuSnapshot()


def test_this_machine_answers_whatever_it_has():
    found = GpuProbe(Clock()).look()
    assert found.usable <= len(found.devices)


def test_a_driver_that_fails_is_told_and_asked_again_after_a_while():
    clock, nvml = Clock(), FakeNvml(FakeGpu(), init_error=pynvml.NVML_ERROR_UNKNOWN)
    probe = probe_of(nvml, clock)
    assert probe.look() == GpuSnapshot(trouble="NVML: Unknown Error")
    nvml.init_error = None
    clock.now += RETRY_S - 1
    assert probe.look().usable == 0
    assert nvml.inits == 1
    clock.now += 1
    assert probe.look().usable == 1


def test_a_lost_card_keeps_its_place_and_is_not_usable():
    nvml = FakeNvml(*cards(3))
    nvml.cards[1].errors["nvmlDeviceGetHandleByIndex"] = pynvml.NVML_ERROR_GPU_IS_LOST
    found = probe_of(nvml).look()
    assert [gpu.index for gpu in found.devices] == [0, 1, 2]
    assert [gpu.trouble for gpu in found.devices] == ["", "NVML: GPU is lost", ""]
    assert found.usable == 2


@pytest.mark.parametrize(
    "error",
    [pynvml.NVML_ERROR_NOT_SUPPORTED, pynvml.NVML_ERROR_FUNCTION_NOT_FOUND, pynvml.NVML_ERROR_NO_PERMISSION],
)
def test_what_a_card_does_not_tell_is_none_and_the_card_is_usable(error):
    nvml = FakeNvml(FakeGpu(errors=dict.fromkeys(("nvmlDeviceGetMemoryInfo", "nvmlDeviceGetUtilizationRates"), error)))
    (gpu,) = probe_of(nvml).look().devices
    assert (gpu.memory_bytes, gpu.memory_free_bytes, gpu.busy_percent, gpu.trouble) == (None, None, None, "")


def test_a_card_in_slices_counts_as_its_slices_whose_load_nobody_may_know():
    secret = dict.fromkeys(
        ("nvmlDeviceGetMemoryInfo", "nvmlDeviceGetUtilizationRates"), pynvml.NVML_ERROR_NO_PERMISSION
    )
    cut = FakeGpu(slices=[FakeGpu("1g.10gb", "MIG-a", errors=secret), FakeGpu("2g.20gb", "MIG-b", free=7)])
    found = probe_of(FakeNvml(cut, FakeGpu(uuid="GPU-c"))).look()
    assert [(gpu.index, gpu.uuid) for gpu in found.devices] == [(0, "MIG-a"), (1, "MIG-b"), (2, "GPU-c")]
    assert (found.usable, found.devices[0].busy_percent, found.devices[1].memory_free_bytes) == (3, None, 7)
    assert [gpu.index for gpu in filter_visible_gpus(found.devices, "MIG-b,2")] == [1, 2]


def test_a_card_whose_slices_are_not_told_counts_as_one():
    function = "nvmlDeviceGetMigDeviceHandleByIndex"
    cut = FakeGpu(uuid="GPU-a", slices=[FakeGpu()], errors={function: pynvml.NVML_ERROR_NO_PERMISSION})
    assert [gpu.uuid for gpu in probe_of(FakeNvml(cut)).look().devices] == ["GPU-a"]


def test_programs_are_listed_for_those_who_ask():
    one, two = cards(2)
    one.programs, two.programs = {77: ("/usr/bin/blender", 5 << 30)}, {78: ("python", 1)}
    assert probe_of(FakeNvml(one, two)).look().programs == ()
    probe = GpuProbe(Clock(), visible="0", nvml=FakeNvml(one, two), programs=True)
    assert probe.look().programs == (GpuProcess(one.uuid, 77, "/usr/bin/blender", 5 << 30),)
    one.errors[PROGRAMS] = pynvml.NVML_ERROR_NO_PERMISSION
    assert (probe.look().programs, probe.look().usable) == ((), 1)


@pytest.mark.parametrize(
    "function", [name for name in dir(FakeNvml) if name.startswith("nvmlDevice") and name != PROGRAMS]
)
@pytest.mark.parametrize("error", [pynvml.NVML_ERROR_UNKNOWN, pynvml.NVML_ERROR_RESET_REQUIRED, 424_242])
def test_no_error_of_any_function_is_an_exception(function, error):
    nvml = FakeNvml(FakeGpu(errors={function: error}, slices=[FakeGpu(errors={function: error})]))
    if function == "nvmlDeviceGetCount":
        nvml.nvmlDeviceGetCount = lambda: (_ for _ in ()).throw(pynvml.NVMLError(error))  # type: ignore[method-assign]
    found = probe_of(nvml).look()
    assert found.usable == 0
    assert "NVML: " in (found.trouble or found.devices[0].trouble)


def test_a_driver_that_was_exchanged_is_opened_anew():
    clock, nvml = Clock(), FakeNvml(FakeGpu())
    probe = probe_of(nvml, clock)
    probe.look()
    nvml.open = 0
    assert probe.look() == GpuSnapshot(trouble="NVML: Uninitialized")
    clock.now += RETRY_S
    assert probe.look().usable == 1


def test_a_driver_that_hangs_holds_nobody_up_and_is_asked_by_one_thread():
    nvml, hangs = FakeNvml(FakeGpu()), threading.Event()
    asked: list[int] = []
    probe = probe_of(nvml)
    before = probe.look()

    def hang() -> None:
        asked.append(1)
        hangs.wait(30)

    nvml.before = hang
    probe._wait_s = 0.01
    try:
        for _ in range(3):
            found = probe.look()
            assert found.devices == before.devices
            assert found.trouble.startswith("the GPU driver is not responding")
        assert len(asked) == 1
    finally:
        hangs.set()
    assert probe._reader is not None
    probe._reader.join(DEADLINE_S)
    assert probe.look().trouble == ""


def test_a_machine_of_many_cards_is_told_to_a_bound():
    assert len(probe_of(FakeNvml(*cards(GPUS_MAX + 5))).look().devices) == GPUS_MAX


@pytest.mark.parametrize(
    ("visible", "seen"),
    [
        (None, [0, 1, 2]),
        ("", []),
        ("-1", []),
        ("0", [0]),
        ("2, 0", [2, 0]),
        ("1,7,0", [1]),
        ("1,1,0", [1]),
        ("GPU-00000002,0", [2, 0]),
        ("GPU-", []),
        ("MIG-1", []),
        ("x", []),
    ],
)
def test_a_node_sees_the_cards_that_cuda_sees(visible, seen):
    assert [gpu.index for gpu in probe_of(FakeNvml(*cards(3)), visible=visible).look().devices] == seen
    assert filter_visible_gpus((), visible) == ()


def test_a_slice_that_the_driver_does_not_list_works_with_unknown_load():
    name = "MIG-c7384736-a75d-5afc-978f-d2f1294409fd"
    found = probe_of(FakeNvml(*cards(1)), visible=name).look()
    assert found.devices == (Gpu(1, uuid=name),)
    assert (found.usable, filter_visible_gpus((), name)) == (1, ())


@pytest.mark.parametrize("name", [name for name in dir(FakeNvml) if name.startswith("nvml")])
def test_the_fake_has_the_arguments_of_the_library(name):
    real, fake = inspect.signature(getattr(pynvml, name)), inspect.signature(getattr(FakeNvml(), name))
    names = [
        it.name for it in real.parameters.values() if it.default is it.empty and it.kind is it.POSITIONAL_OR_KEYWORD
    ]
    assert list(fake.parameters) == names or "args" in real.parameters  # of a wrapped one nothing is known


def test_the_compute_mode_is_read():
    modes = (pynvml.NVML_COMPUTEMODE_EXCLUSIVE_PROCESS, pynvml.NVML_COMPUTEMODE_PROHIBITED)
    unreported = FakeGpu(errors={"nvmlDeviceGetComputeMode": pynvml.NVML_ERROR_INVALID_ARGUMENT})
    nvml = FakeNvml(*(FakeGpu(compute_mode=mode) for mode in modes), unreported)
    devices = GpuProbe(lambda: 0.0, nvml=nvml).look().devices
    assert [bool(gpu.trouble) for gpu in devices] == [False, True, False]


def test_a_library_that_lost_its_driver_is_started_anew_and_no_card_is_blamed(tmp_path):
    clock, nvml = Clock(), FakeNvml(*cards(1))
    nvml.cards[0].errors["nvmlDeviceGetHandleByIndex"] = pynvml.NVML_ERROR_UNINITIALIZED
    probe = GpuProbe(clock, visible="0", nvml=nvml, wait_s=DEADLINE_S, root=tmp_path)
    assert probe.look() == GpuSnapshot(trouble="NVML: Uninitialized")
    nvml.cards[0].errors.clear()
    clock.now += RETRY_S
    assert (probe.look().usable, nvml.inits) == (1, 2)


def test_a_list_of_visible_gpus_ends_at_a_name_that_is_repeated_ambiguous_or_unknown():
    gpus = (Gpu(0, uuid="GPU-aa"), Gpu(1, uuid="GPU-ab"))
    for name in ("1", "GPU-a", "GPU-c", "2"):
        assert filter_visible_gpus(gpus, f"GPU-ab,{name},0") == gpus[1:], name
    assert filter_visible_gpus(gpus[:1], "GP") == ()


def test_slices_that_the_driver_does_not_list_are_numbered_after_those_that_it_does():
    listed, first, second = (f"MIG-{letter * 36}" for letter in "abc")
    gpu = Gpu(0, "H100", listed)
    found = filter_visible_gpus((gpu,), f"{first},{second},{listed}")
    assert found == (Gpu(1, uuid=first), Gpu(2, uuid=second), gpu)
    assert filter_visible_gpus((), first) == ()
