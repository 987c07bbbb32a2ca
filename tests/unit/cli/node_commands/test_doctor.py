"""How `ringrift doctor` turns findings into lines and exit codes."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from p2p.doctor.check_result import fail, ok, warn

GPU = "p2p.doctor.gpu"


@pytest.fixture
def gpu_runs(stub):
    stub(f"{GPU}.benchmark.count_ringrift_jobs_on_host", 0)
    return stub(f"{GPU}.benchmark.GpuBenchmark.run", SimpleNamespace(model_dump=lambda: {"gpus": 1}))


@pytest.mark.parametrize("option", ["", "--set typo=1"])
def test_the_named_folder_is_checked_even_with_broken_settings_and_warnings_do_not_fail(cli, stub, option):
    probes = stub("p2p.doctor.diagnose.collect_facts")
    stub("p2p.doctor.diagnose.run_checks", [ok("python", "3.12"), warn("disk", "nearly full", "free some space")])
    lines = cli(f"doctor --data-dir here {option}").stdout.splitlines()
    assert lines == ["ok   python  3.12", "warn disk    nearly full; free some space"]
    assert probes[0].settings.node.data_dir == Path("here")


@pytest.mark.parametrize(("level", "has_gpu", "code"), [(warn, True, 0), (fail, True, 1), (fail, False, 2)])
def test_the_exit_code_tells_a_failed_gpu_check_from_a_missing_gpu(cli, stub, gpu_runs, level, has_gpu, code):
    stub(f"{GPU}.benchmark_verdicts.assess_gpu_benchmark", [ok("driver", "new"), level("speed", "slow")])
    stub(f"{GPU}.benchmark_verdicts.has_usable_gpu", has_gpu)
    assert cli("doctor --gpu", code).stdout.endswith("slow\n")
    report = json.loads(cli("doctor --gpu --json", code).stdout)
    assert (report["ok"], report["measured"]) == (code == 0, {"gpus": 1})


def test_no_gpu_is_measured_with_bad_options_or_beside_running_jobs(cli, stub, gpu_runs):
    assert "typo" in cli("doctor --gpu --set typo=1", 2).stderr
    cli("doctor --gpu --size colossal", 2)
    stub(f"{GPU}.benchmark.count_ringrift_jobs_on_host", 2)
    assert "running 2 jobs" in cli("doctor --gpu", 2).stderr
    assert gpu_runs == []
