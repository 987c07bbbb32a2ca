"""Each check of the machine can be ok, and can fail."""

from typing import Any

import pytest

from managers.runtime.condition import Severity
from p2p.doctor.facts import (
    ClockFacts,
    CpuCoreFacts,
    DiskFacts,
    GpuFacts,
    LibraryFacts,
    MemoryFacts,
    OpenFileLimitFacts,
    RunningNodeFacts,
)
from p2p.doctor.machine_checks import (
    check_clock,
    check_cores,
    check_disk,
    check_memory,
    check_numba_kernels,
    check_open_file_limit,
    check_python,
    check_slurm,
    check_torch,
    check_torch_can_use_gpus,
    parse_major_minor,
    report_cluster_gpu_use,
)

OK, WARN, FAIL = Severity.INFO, Severity.WARNING, Severity.CRITICAL
GB = 10**9
LEARNER = LibraryFacts(
    python=(3, 14, 2), ringrift="0.1.0", torch="2.14.0", numba="0.62.0", kernels_kept=True, kernels_compiled=True
)
DISK = DiskFacts(folder="/node", exists=True, free_bytes=50 * GB, floor_bytes=2 * GB, inodes=1000, inodes_free=900)
MEMORY = MemoryFacts(total_bytes=100 * GB, free_bytes=50 * GB)


def changed(facts: Any, change: dict[str, object]) -> Any:
    return type(facts).model_validate(facts.model_dump() | change)


@pytest.mark.parametrize(
    ("facts", "level"),
    [
        ({"synchronised": True}, OK),
        ({"synchronised": None}, OK),
        ({"synchronised": False}, WARN),
        ({"synchronised": True, "ahead_of_node_s": -4.9}, OK),
        ({"synchronised": True, "ahead_of_node_s": 5.0}, WARN),
        ({"synchronised": True, "ahead_of_node_s": -61.0}, FAIL),
    ],
)
def test_the_clock_is_kept_and_is_that_of_the_node(facts: dict[str, object], level: Severity):
    assert check_clock(ClockFacts.model_validate(facts)).severity is level


@pytest.mark.parametrize(
    ("change", "level", "words"),
    [
        ({}, OK, "50.0 GB free"),
        ({"exists": False}, OK, "will be created"),
        ({"write_trouble": "/node: cannot be written"}, FAIL, "cannot be written"),
        ({"free_bytes": 2 * GB - 1}, FAIL, "but jobs need at least 2"),
        ({"free_bytes": 3 * GB}, WARN, "but jobs need at least 2"),
        ({"inodes_free": 9}, FAIL, "9 inodes"),
        ({"inodes_free": 40}, WARN, "40 inodes"),
        ({"inodes": 0, "inodes_free": 0}, OK, "free"),
        ({"sync_ms": 3.2}, OK, "sync takes 3 ms"),
        ({"sync_ms": 101.0}, WARN, "takes 101 ms"),
    ],
)
def test_the_disk_has_room_and_is_quick(change: dict[str, object], level: Severity, words: str):
    found = check_disk(changed(DISK, change))
    assert (found.severity, words in found.message) == (level, True), found


@pytest.mark.parametrize(("chosen", "level"), [(None, OK), (2, OK), (8, OK), (9, WARN)])
def test_no_more_cores_are_chosen_than_there_are(chosen: int | None, level: Severity):
    assert check_cores(CpuCoreFacts(usable=8, chosen=chosen)).severity is level


@pytest.mark.parametrize(
    ("change", "level"),
    [
        ({}, OK),
        ({"free_bytes": 9 * GB}, WARN),
        ({"free_bytes": 2 * GB}, FAIL),
        ({"refusal": "this machine has 100 GB of memory, the profile wants 128"}, FAIL),
        ({"total_bytes": 0, "free_bytes": 0}, FAIL),
    ],
)
def test_memory_is_free_for_jobs(change: dict[str, object], level: Severity):
    assert check_memory(changed(MEMORY, change)).severity is level


def test_memory_of_a_container_is_said_to_be_one():
    assert "in this container" in check_memory(changed(MEMORY, {"limited": True})).message


@pytest.mark.parametrize(("soft", "level"), [(1024, OK), (1023, WARN), (255, FAIL)])
def test_a_process_may_have_enough_files_open(soft: int, level: Severity):
    assert check_open_file_limit(OpenFileLimitFacts(soft=soft, hard=4096)).severity is level


@pytest.mark.parametrize(
    ("change", "level"),
    [
        ({}, OK),
        ({"python": (3, 14, 0)}, OK),
        ({"python": (3, 13, 9)}, FAIL),
        ({"python": (3, 15, 0)}, WARN),
        ({"trouble": "did not start"}, FAIL),
    ],
)
def test_python_is_new_enough_and_starts(change: dict[str, object], level: Severity):
    assert check_python(changed(LEARNER, change)).severity is level


@pytest.mark.parametrize(
    ("torch", "level"),
    [
        ("2.14.0", OK),
        ("2.16.0+cpu", OK),
        ("3.0", OK),
        ("2.13.0", FAIL),
        ("2.9.1", FAIL),
        ("1.13.1", FAIL),
        ("nightly", FAIL),
        (None, FAIL),
    ],
)
def test_torch_can_be_loaded_and_is_new_enough(torch: str | None, level: Severity):
    assert check_torch(changed(LEARNER, {"torch": torch})).severity is level


def test_the_cause_goes_before_what_the_driver_says():
    found = check_torch_can_use_gpus(
        GpuFacts(driver=True, trouble="exit 18", cause="the driver was upgraded; restart"), LEARNER
    )
    assert (found.severity, found.message) == (WARN, "the driver was upgraded; restart")


def test_versions_are_compared_as_numbers():
    assert parse_major_minor("2.13.0+cpu") > parse_major_minor("2.9.1")
    assert parse_major_minor("x") == parse_major_minor("2") == (0, 0)


@pytest.mark.parametrize(
    ("change", "level"),
    [
        ({}, OK),
        ({"kernels_compiled": False}, WARN),
        ({"kernels_kept": False}, WARN),
        ({"numba": None, "numba_trouble": "ImportError: no"}, FAIL),
    ],
)
def test_kernels_are_compiled_and_kept(change: dict[str, object], level: Severity):
    assert check_numba_kernels(changed(LEARNER, change)).severity is level


def test_a_running_node_tells_what_its_gpus_do_and_which_idle():
    assert report_cluster_gpu_use(None) == []
    facts = RunningNodeFacts(
        gpus={"g": ("GPU 0 H100: 37 % busy", "GPU 1 H100: load unknown")},
        gpu_conditions=("GPU 1 of g idles while x waits; do this",),
    )
    shown, warned = report_cluster_gpu_use(facts)
    assert (shown.subject, shown.severity, shown.message) == (
        "gpus of g",
        OK,
        "GPU 0 H100: 37 % busy; GPU 1 H100: load unknown",
    )
    assert (warned.severity, warned.message) == (WARN, "GPU 1 of g idles while x waits; do this")


@pytest.mark.parametrize(
    ("gpus", "cuda", "level"),
    [
        ({}, False, OK),
        ({"driver": True, "devices": ("H100",)}, True, OK),
        ({"driver": True, "devices": ("H100",)}, False, WARN),
        ({"driver": True}, True, WARN),
        ({"driver": True, "trouble": "does not answer"}, True, WARN),
    ],
)
def test_torch_can_use_the_gpus_that_there_are(gpus: dict[str, object], cuda: bool, level: Severity):
    assert check_torch_can_use_gpus(GpuFacts.model_validate(gpus), changed(LEARNER, {"cuda": cuda})).severity is level


@pytest.mark.parametrize(("problem", "severities"), [(None, []), ("", [Severity.INFO]), ("down", [Severity.CRITICAL])])
def test_slurm_is_checked_only_where_it_is_used(problem, severities):
    assert [result.severity for result in check_slurm(problem)] == severities


@pytest.mark.parametrize("version", ["2.dev", "dev.2"])
def test_a_version_without_two_numbers_counts_as_the_oldest(version):
    assert parse_major_minor(version) == (0, 0)
