"""Every fault of a GPU is planted in the measured figures, and named with what to do."""

from typing import Any

import pytest

from managers.runtime.condition import Severity
from p2p.doctor.gpu.benchmark_verdicts import assess_gpu_benchmark, has_usable_gpu
from p2p.doctor.gpu.monitors import JobMonitor
from p2p.doctor.gpu.results import GpuBenchmarkReport
from p2p.doctor.gpu.workload_meter import memory_growth_per_net_swap

GB = 10**9
HEALTHY: dict[str, Any] = {
    "index": 0, "name": "H100", "uuid": "GPU-a", "memory_bytes": 80 * GB, "memory_free_bytes": 79 * GB,
    "load_before": 0.0, "growth_per_net_bytes": 0,
    "net": {
        "computed_on": "GPU-a", "differences": {"fp32": 0.001, "bf16": 0.012}, "precision": "bf16",
        "positions_per_s": {"fp32": 200_000, "bf16": 380_000}, "samples_per_s": {"fp32": 25_000, "bf16": 47_000},
        "search": {"search_on": "cuda", "samples_per_s": 7_000, "positions_per_s": 361_000, "share": 0.95},
    },
    "selfplay": {"jobs": 1, "per_s": 370_000, "games_per_h": 1_400_000, "busy_share": 0.97, "cores_busy": 13.0},
    "training": {"jobs": 1, "per_s": 40_000, "busy_share": 0.84, "cores_busy": 1.0},
}  # fmt: skip


def found(changes: dict[str, dict[str, Any]], **machine: Any) -> GpuBenchmarkReport:
    """A machine with one GPU and 16 cores; `changes` are by part of the GPU, "" for the GPU itself."""
    gpu = {name: part | changes.get(name, {}) if isinstance(part, dict) else part for name, part in HEALTHY.items()}
    form = {"game": "hex8_2p", "size": "small", "cores": 16, "choices": "/cache/tuning", **machine}
    return GpuBenchmarkReport.model_validate({**form, "gpus": [gpu | changes.get("", {})]})


def test_a_healthy_gpu_passes():
    lines = assess_gpu_benchmark(found({}))
    assert [(it.subject, it.severity) for it in lines] == [
        (f"GPU 0 {it}", Severity.INFO) for it in ("net", "search", "selfplay", "training", "memory")
    ]
    assert lines[1].message == "runs in CUDA kernels: 7,000 samples/s, 361,000 positions/s (95% of the net alone)"
    assert lines[2].message.startswith("97% busy: 370,000 positions/s, 1,400,000 games/h")


@pytest.mark.parametrize(
    ("changes", "machine", "check", "words"),
    [
        ({"net": {"search": {"trouble": "no PTX"}}}, {}, "GPU 0 search", "on the cores: no PTX; upgrade the NVIDIA"),
        ({"selfplay": {"fallback": "failed earlier"}}, {}, "GPU 0 search", "delete the folder /cache/tuning"),
        ({"training": {"fallback": "no graph"}}, {}, "GPU 0 training", "no graph"),
    ],
)
def test_a_slower_way_of_working_is_a_warning_with_a_remedy(changes, machine, check, words):
    (line,) = (line for line in assess_gpu_benchmark(found(changes, **machine)) if line.severity != Severity.INFO)
    assert (line.subject, line.severity) == (check, Severity.WARNING)
    assert words in f"{line.message}; {line.remedy}"


@pytest.mark.parametrize(
    ("changes", "machine", "check", "text", "advice"),
    [
        (
            {"selfplay": {"search_on": "cuda", "busy_share": 0.6, "cores_busy": 1.0}}, {"size": "nano"}, "cause",
            "the core that queues the GPU's work is too slow for a nano net", "use a larger net",
        ),
        (
            {"net": {"precision": "fp32"}}, {}, "precision",
            "selfplay uses fp32 (200,000 positions/s), but bf16 is 1.9 times as fast (380,000/s)",
            "delete the folder /cache/tuning",
        ),
        (
            {}, {"precision": "fp32"}, "precision",
            "training uses fp32 (25,000 samples/s), but bf16 is 1.9 times as fast (47,000/s)",
            "set training.precision to auto",
        ),
        (
            {"": {"programs": [{"pid": 7, "name": "blender", "memory_bytes": 5 * GB}], "load_before": 0.63}}, {},
            "programs", "blender (process 7) is using 5.0 GB of GPU memory; the GPU was 63% busy before this test",
            "stop the program",
        ),
        (
            {"": {"memory_free_bytes": 60 * GB}}, {}, "programs",
            "an unidentified program is using 20.0 GB", "stop the program",
        ),
        (
            {"selfplay": {"jobs": 1, "busy_share": 0.34, "cores_busy": 15.0}}, {"size": "nano"}, "cause",
            "16 cores are not enough for this GPU: a nano net needs about 43", "use more cores per GPU",
        ),
        (
            {"selfplay": {"jobs": 1, "busy_share": 0.34, "cores_busy": 3.0}}, {}, "cause",
            "cause unclear: selfplay used only 3.0 of 16 cores while the GPU was 34% busy", "rerun the test",
        ),
        (
            {"selfplay": {"jobs": 1, "busy_share": 0.34, "cores_busy": 3.0, "machine_busy_share": 0.99}}, {}, "cause",
            "other programs are using the cores: selfplay had only 3.0 of 16 cores", "stop the other programs",
        ),
        (
            {"training": {"busy_share": 0.22, "per_s": 10_000}}, {}, "training",
            "22% busy: 10,000 samples/s (the net alone: 47,000 samples/s)",
            "at least 70% is expected: set training.threads above 1",
        ),
        (
            {"training": {"busy_share": 0.22, "cores_busy": 0.3}}, {}, "training", "22% busy",
            "at least 70% is expected: raise training.batch_size (it is 256)",
        ),
        (
            {"net": {"differences": {"fp32": 0.001, "bf16": 0.4}}}, {}, "net",
            "H100: incorrect results: they differ from the CPU's by up to 0.0010 in fp32, 0.4000 in bf16 "
            "(tolerance: 0.05 in bf16",
            "do not use this GPU",
        ),
        ({"net": {"differences": {"fp32": float("nan")}}}, {}, "net", "H100: incorrect results", "do not use this GPU"),
        (
            {"": {"heat": {"celsius": 91, "slowed_share": 0.43}}}, {}, "heat",
            "it reached 91 °C and was thermally throttled 43% of the time", "clean its fans",
        ),
        (
            {"selfplay": {"trouble": "a job ran on the wrong device: it was granted GPU-a but is running "
            "on CPU cores"}},
            {}, "selfplay", "a job ran on the wrong device", "selfplay could not be measured",
        ),
        ({"training": {"trouble": "a job "
        "ended: no memory"}}, {}, "training", "a job ended: no memory", "training could"),
    ],
)  # fmt: skip
def test_each_fault_is_named_with_its_figure_and_what_to_do(
    changes: dict[str, Any], machine: dict[str, Any], check: str, text: str, advice: str
):
    measured = found(changes, **machine)
    failed = {it.subject: it for it in assess_gpu_benchmark(measured) if it.severity is Severity.CRITICAL}
    line = failed[f"GPU 0 {check}"]
    assert (line.message[: len(text)], line.remedy[: len(advice)]) == (text, advice)
    assert failed.keys() <= {f"GPU 0 {check}", "GPU 0 selfplay"}
    assert has_usable_gpu(measured)


def test_cores_that_do_not_divide_evenly_are_rounded_down():
    one = found({"selfplay": {"busy_share": 0.5, "cores_busy": 5.0}})
    three = one.model_copy(update={"gpus": one.gpus * 3})
    assert {it.message.partition(":")[0] for it in assess_gpu_benchmark(three) if it.subject == "GPU 0 cause"} == {
        "5 cores are not enough for this GPU"
    }


def test_without_a_reported_load_the_speed_of_the_net_alone_counts():
    lines = assess_gpu_benchmark(found({"selfplay": {"busy_share": None, "per_s": 190_000, "cores_busy": 15.0}}))
    assert lines[2].message.startswith("about 50% busy, judging by its speed: 190,000 positions/s")
    assert (lines[2].severity, lines[3].subject) == (Severity.CRITICAL, "GPU 0 cause")


def test_a_net_that_does_not_compute_is_the_only_fault():
    trouble = "PyTorch 2.13.0+cpu is built without CUDA; reinstall it"
    measured = found({"net": {"trouble": trouble}})
    (line,) = assess_gpu_benchmark(measured)
    assert (line.subject, line.message) == ("GPU 0 net", f"H100: {trouble}")
    assert not has_usable_gpu(measured)


def test_a_machine_without_a_usable_gpu_says_why():
    (line,) = assess_gpu_benchmark(GpuBenchmarkReport(trouble="the NVIDIA driver was upgraded; restart the machine"))
    assert line.message == "the NVIDIA driver was upgraded; restart the machine"
    assert assess_gpu_benchmark(GpuBenchmarkReport())[0].message == "this machine has no NVIDIA GPU; see nvidia-smi"
    assert not has_usable_gpu(GpuBenchmarkReport())


@pytest.mark.parametrize(
    ("growth", "level", "words"),
    [
        (0, Severity.INFO, "grows by 0 MB per net (5 changes of net)"),
        (86_000_000, Severity.WARNING, "grows by 86 MB per net"),
        (None, Severity.WARNING, "not measured"),
    ],
)
def test_memory_growth_is_reported(growth, level, words):
    report = found({"": {"net_changes": 5, "growth_per_net_bytes": growth}})
    lines = {line.subject: line for line in assess_gpu_benchmark(report)}
    line = lines.pop("GPU 0 memory")
    assert line.severity == level
    assert words in f"{line.message}; {line.remedy}"
    assert {other.severity for other in lines.values()} == {Severity.INFO}


@pytest.mark.parametrize(
    ("free_bytes", "growth"),
    [([90, 80, 70, 60], 10), ([90, 20, 20, 20], 0), ([90, 80, 95, 70], 10), ([90, 80], None), ([None] * 4, None)],
)
def test_only_memory_that_most_nets_take_counts_as_growth(free_bytes, growth):
    assert memory_growth_per_net_swap(free_bytes) == growth


def test_memory_that_jobs_return_and_take_again_is_not_growth():
    assert memory_growth_per_net_swap([100, 340, 280, 220]) == 0
    assert memory_growth_per_net_swap([200, 100, 340, 280, 220], skipped=2) == 0
    assert memory_growth_per_net_swap([100, 90, 80, 70, 70, 70], skipped=3) == 0


@pytest.mark.parametrize(
    ("slots", "has_grown"),
    [([64, 64, 64], False), ([128, 64, 128], False), ([64, 64, 128], True), ([64, 128, 128], True)],
)
def test_a_job_that_adds_games_is_told_from_one_that_leaks(slots, has_grown):
    watch = JobMonitor("selfplay", None, reports=[(at, {"slots": count}) for at, count in enumerate(slots)])
    assert watch.has_batch_grown(since=1.5) == has_grown


UNKNOWN_MEMORY = {"memory_bytes": None, "memory_free_bytes": None, "load_before": None}


@pytest.mark.parametrize(
    ("changes", "machine", "failed"),
    [
        ({}, {"all_reduce": {"gpus": 2}}, []),
        ({}, {"all_reduce": {"gpus": 2, "error": "hung"}}, ["all-reduce"]),
        ({"net": {"trouble": "no CUDA"}}, {"all_reduce": {"gpus": 2, "error": "hung"}}, ["net"]),
        ({"selfplay": {"trouble": "crashed", "busy_share": 0}}, {}, ["selfplay"]),
        ({"training": {"trouble": "crashed"}}, {}, ["training"]),
        ({"net": {"precision": "fp32", "positions_per_s": {"fp32": 100, "bf16": 101}}}, {}, []),
        ({"": {"growth_per_net_bytes": 1_000_000}}, {}, []),
        ({"": {"programs": [{"pid": 7}], **UNKNOWN_MEMORY}}, {}, []),
        ({"": {"programs": [{"pid": 7, "memory_bytes": GB}]}}, {}, ["programs"]),
        ({"": {"load_before": 0.5}}, {}, ["programs"]),
    ],
)
def test_a_fault_fails_only_its_own_check_and_a_harmless_deviation_none(changes, machine, failed):
    results = assess_gpu_benchmark(found(changes, **machine))
    assert [result.subject.split()[-1] for result in results if result.needs_attention] == failed


@pytest.mark.parametrize(
    ("changes", "machine", "text"),
    [
        ({"selfplay": {"busy_share": 0.3, "cores_busy": 16, "machine_busy_share": 1}}, {}, "cores are not enough"),
        ({"training": {"busy_share": 0.2}}, {"threads": 4}, "raise training.batch_size"),
        ({"net": {"samples_per_s": {"fp32": 100, "bf16": 200, "fp16": 210}}}, {"precision": "fp32"}, "bf16 is 2.0"),
        ({"": {"programs": [{"pid": 7}], "load_before": 0.5}}, {}, "process 7"),
    ],
)
def test_the_advice_tells_similar_causes_apart(changes, machine, text):
    assert any(text in result.summary for result in assess_gpu_benchmark(found(changes, **machine)))
