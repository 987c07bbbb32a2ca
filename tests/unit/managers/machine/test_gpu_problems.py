"""GPUs that cannot be used, are missing, or have jobs and idle: each fault is planted."""

from pathlib import Path

import pynvml
import pytest

from managers.machine.driver_diagnosis import loaded_driver_version
from managers.machine.gpu_probe import RETRY_S, Gpu, GpuProbe, GpuSnapshot
from managers.machine.gpu_problems import (
    FORGET_S,
    PERIOD_S,
    GpuInventory,
    GpuProblemDetector,
    describe_idle_gpus,
)
from tests.support.system.gpu_driver_files import OPEN, write_driver, write_files, write_nvml_library, write_pci_devices
from tests.unit.managers.fake_nvml import FakeGpu, FakeNvml

NO_DRIVER = pynvml.NVML_ERROR_DRIVER_NOT_LOADED
GRAPHICS, SOUND = "0x030200", "0x040300"


class Clock:
    now = 1000.0

    def __call__(self) -> float:
        return self.now


def trouble(root: Path, error: int | None, visible: str | None = None) -> str:
    return GpuProbe(Clock(), visible=visible, nvml=FakeNvml(FakeGpu(), init_error=error), root=root).look().trouble


def test_an_upgrade_without_a_restart_is_named_with_both_versions(tmp_path: Path):
    text = trouble(write_driver(tmp_path, 1), pynvml.NVML_ERROR_LIB_RM_VERSION_MISMATCH)
    assert text == (
        "the NVIDIA driver was upgraded (550.54.15 is running, 550.107.02 is installed), and the new version "
        "works only after a restart; restart the machine: until then, nets run on CPU cores"
    )


def test_an_upgrade_is_found_by_a_node_that_still_uses_the_old_library(tmp_path: Path):
    clock = Clock()
    probe = GpuProbe(clock, nvml=FakeNvml(FakeGpu()), root=write_driver(tmp_path, 1))
    assert probe.look().trouble == ""
    write_nvml_library(tmp_path, "550.107.02")
    clock.now += RETRY_S
    found = probe.look()
    assert "(550.54.15 is running, 550.107.02 is installed)" in found.trouble
    assert found.usable == 1, "a wrong guess costs no GPU"


@pytest.mark.parametrize(("text", "version"), [(OPEN, "580.65.06"), ("", ""), ("NVRM version: x\n", "")])
def test_the_version_of_the_running_driver_is_read(tmp_path: Path, text: str, version: str):
    assert loaded_driver_version(write_driver(tmp_path, 1, version=text)) == version


def test_missing_device_files_come_with_the_command_that_makes_them(tmp_path: Path):
    text = trouble(write_driver(tmp_path, 2, devices=False, restricted=True), NO_DRIVER)
    assert text.startswith("2 GPUs cannot be used, because device files in /dev are missing; create them: ")
    assert "sudo nvidia-modprobe -c 255 -c 0 -c 1 && sudo nvidia-modprobe -u -c 0." in text


@pytest.mark.parametrize(("restricted", "found"), [(True, True), (False, False)])
def test_only_a_service_needs_the_device_file_of_cuda_beforehand(tmp_path: Path, restricted: bool, found: bool):
    (write_driver(tmp_path, 1, restricted=restricted) / "dev/nvidia-uvm").unlink()
    assert ("device files in /dev are missing" in trouble(tmp_path, None)) is found


def test_a_driver_without_its_libraries_is_named(tmp_path: Path):
    text = trouble(write_driver(tmp_path, 1), pynvml.NVML_ERROR_LIBRARY_NOT_FOUND)
    assert text.startswith("the NVIDIA driver is running, but its libraries are not installed; ")


@pytest.mark.parametrize(
    ("cards", "words"),
    [
        ([("0x10de", GRAPHICS, "")], "1 GPU of this machine has no working NVIDIA driver; "),
        ([("0x10de", GRAPHICS, "nouveau")] * 2, "2 GPUs of this machine have no working NVIDIA driver; "),
        ([("0x10de", GRAPHICS, "vfio-pci")], ""),  # a virtual machine has it
        ([("0x10de", SOUND, ""), ("0x1002", GRAPHICS, "amdgpu")], ""),
        ([], ""),
    ],
)
def test_a_card_without_a_driver_is_named(tmp_path: Path, cards: list[tuple[str, str, str]], words: str):
    text = trouble(write_pci_devices(tmp_path, *cards), NO_DRIVER)
    assert (text[: len(words)], bool(text)) == (words, bool(words))
    assert trouble(tmp_path, NO_DRIVER, visible="") == "", "the user wants no GPU"


@pytest.mark.parametrize("loaded", [True, False])
def test_a_container_without_gpus_is_told_how_to_get_them(tmp_path: Path, loaded: bool):
    write_files(tmp_path, {"run/.containerenv": ""})
    text = trouble(
        write_driver(tmp_path, 1, devices=False) if loaded else write_pci_devices(tmp_path, ("0x10de", GRAPHICS, "")),
        NO_DRIVER,
    )
    assert text.startswith("this container has no access to the host's GPU; start it with --gpus all (docker)")


def test_a_gpu_that_disappears_is_reported_for_a_week(tmp_path: Path):
    path, one, two = tmp_path / "gpus.json", Gpu(0, "H100", "GPU-aaaaaaaa-1"), Gpu(1, "H100", "GPU-bbbbbbbb-1")
    assert GpuInventory(path, None).update_and_find_missing([one, two], 0.0) == ()
    clock = Clock()
    lacks = GpuProblemDetector(GpuInventory(path, None), clock, clock)  # after a restart of the node
    (lack,) = lacks.find_conditions(GpuSnapshot((one,)))
    assert lack.summary.startswith("a GPU of this machine disappeared: H100 (GPU-bbbbbbbb); check dmesg")
    assert len(GpuInventory(path, "0").update_and_find_missing([one], clock.now)) == 0, (
        "the user has hidden the other one"
    )
    assert [*lacks.find_conditions(GpuSnapshot((one, two)))] == []
    assert len([*lacks.find_conditions(GpuSnapshot((one,)))]) == 1
    clock.now += FORGET_S
    assert [*lacks.find_conditions(GpuSnapshot((one,)))] == []


def test_a_damaged_list_of_gpus_is_begun_anew(tmp_path: Path):
    (tmp_path / "gpus.json").write_text("{")
    assert GpuInventory(tmp_path / "gpus.json", None).update_and_find_missing([Gpu(0, "H100", "GPU-a")], 0.0) == ()
    assert (
        GpuInventory(tmp_path / "nowhere" / "gpus.json", None).update_and_find_missing([Gpu(0, "H100", "GPU-a")], 0.0)
        == ()
    )


def test_a_broken_gpu_is_named():
    (lack,) = GpuProblemDetector().find_conditions(GpuSnapshot((Gpu(0, trouble="NVML: GPU is lost"),)))
    assert lack.summary == "GPU 0 cannot be used (NVML: GPU is lost); check dmesg and restart the machine"


@pytest.mark.parametrize(
    ("busy", "in_use", "is_named"),
    [
        (12.0, {0}, True),
        (40.0, {0}, False),
        (0.0, set(), False),  # no job has computed there
        (None, {0}, False),  # its driver does not report the load
    ],
)
def test_a_gpu_that_idles_although_it_has_a_job_is_named_after_minutes(busy, in_use, is_named):
    clock, found = Clock(), list[str]()
    lacks, gpus = GpuProblemDetector(monotonic=clock), GpuSnapshot((Gpu(0, "H100", "GPU-a", busy_percent=busy),))
    for _ in range(11):
        assert found == []
        found = [it.summary for it in lacks.find_conditions(gpus, in_use)]
        clock.now += PERIOD_S / 10
    assert bool(found) is is_named
    assert not is_named or "GPU 0 was busy for only 12 % of the last 5 minutes; use a larger net" in found[0]


def test_idle_gpus_are_one_line():
    text = describe_idle_gpus({0: 12.4, 3: 20.0})
    assert text.startswith("2 GPUs were busy for only 12 to 20 % of the last 5 minutes; use a larger net")


def test_each_broken_gpu_has_a_condition_of_its_own():
    devices = tuple(Gpu(index, "H100", f"GPU-{index}", None, None, trouble="GPU is lost") for index in range(2))
    assert len({condition.key for condition in GpuProblemDetector().find_conditions(GpuSnapshot(devices))}) == 2


@pytest.mark.parametrize("missing", ["dev/nvidia0", "dev/nvidiactl"])
def test_one_missing_device_file_is_enough_to_be_named(tmp_path, missing):
    (write_driver(tmp_path, 1) / missing).unlink()
    assert "device files in /dev are missing" in trouble(tmp_path, NO_DRIVER)


def test_a_service_with_matching_driver_files_has_no_problem(tmp_path):
    write_nvml_library(write_driver(tmp_path, 1, restricted=True), "550.54.15")
    assert trouble(tmp_path, None) == ""


def test_an_idle_gpu_is_reported_through_the_next_period_until_its_jobs_end():
    clock = Clock()
    detector = GpuProblemDetector(monotonic=clock)

    def poll(after_s, load, jobs=1):
        clock.now += after_s
        gpus = GpuSnapshot((Gpu(0, busy_percent=load), Gpu(1, busy_percent=load + 5)))
        return [condition.value for condition in detector.find_conditions(gpus, {0, 1} if jobs else ())]

    assert [poll(0, 0), poll(PERIOD_S, 20), poll(1, 95), poll(1, 0, jobs=0), poll(1, 0)] == [[], [0.1], [0.1], [], []]


def test_a_broken_gpu_is_not_also_reported_as_missing(tmp_path):
    detector = GpuProblemDetector(GpuInventory(tmp_path / "gpus.json", None))
    assert not list(detector.find_conditions(GpuSnapshot((Gpu(0, "H100", "GPU-a"),))))
    assert [condition.subject for condition in detector.find_conditions(GpuSnapshot((Gpu(0, trouble="lost"),)))] == [
        "GPU 0"
    ]
