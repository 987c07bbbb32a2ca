"""The GPUs that the workers of a command take in turn."""

import os
import signal
from pathlib import Path
from typing import Any

import pytest
import torch
from pydantic import BaseModel

from ringrift_core.commands.selfplay import WorkerReportAggregator, run_selfplay_command
from ringrift_core.commands.worker_processes import WorkerProcesses, visible_gpu_names, worker_gpus
from ringrift_core.nn.autotune import inference_settings
from ringrift_core.nn.backends import cuda_devices
from tests.e2e.programs.fake_gpu_job import UUIDS
from tests.unit.commands.test_worker_processes import own_handlers
from tests.unit.registry.nets import saved_net

__all__ = ["own_handlers"]  # a fixture
TELLS = "import json, os; print(json.dumps({'it': os.environ.get('CUDA_VISIBLE_DEVICES')}))"


class Nothing(BaseModel):
    pass


@pytest.mark.parametrize(
    ("visible", "count", "names"),
    [
        (None, 0, ()),
        (None, 2, ("0", "1")),
        ("2, 3", 2, ("2", "3")),
        ("GPU-a,GPU-b", 2, ("GPU-a", "GPU-b")),
        ("3,9", 1, ("3",)),  # CUDA ignores what follows an invalid name
        ("", 0, ()),
    ],
)
def test_only_gpus_that_the_user_has_left_visible_are_used(visible: str | None, count: int, names: tuple[str, ...]):
    assert visible_gpu_names(visible, count) == names


@pytest.mark.parametrize(
    ("device", "names"), [("auto", ("4", "5", "6")), ("cuda", ("4", "5", "6")), ("cuda:1", ("5",)), ("cpu", ())]
)
def test_a_numbered_device_is_one_of_the_visible_gpus(monkeypatch: pytest.MonkeyPatch, device: str, names: tuple[str]):
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "4,5,6")
    monkeypatch.setattr(cuda_devices, "gpu_count", lambda: 3)
    assert worker_gpus(device) == names


@pytest.mark.parametrize(("gpus", "seen"), [(("a", "b"), ["a", "b", "a"]), ((), ["x", "x", "x"])])
def test_workers_take_the_gpus_in_turn(monkeypatch: pytest.MonkeyPatch, gpus: tuple[str, ...], seen: list[str]):
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "x")
    found: dict[int, Any] = {}
    WorkerProcesses([Nothing()] * 3, ["-c", TELLS], gpus).run(
        lambda number, report: found.update({number: report["it"]})
    )
    assert [found[number] for number in range(3)] == seen


def test_selfplay_computes_on_every_gpu_and_says_so(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
):
    """The jobs see two cards that do not exist (tests/e2e/programs/fake_gpu_job.py)."""
    names = [f"GPU-{uuid}" for uuid in UUIDS]
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", ",".join(names))
    monkeypatch.setenv("PYTHONPATH", os.getcwd(), prepend=os.pathsep)
    monkeypatch.setattr(cuda_devices, "gpu_count", lambda: 2)
    monkeypatch.setattr(inference_settings, "choose_device", lambda _name: torch.device("cpu"))  # of this process
    monkeypatch.setattr(WorkerProcesses.__init__, "__defaults__", (["-m", "tests.e2e.programs.fake_gpu_job"], ()))
    take, reported = WorkerReportAggregator.record_report, set()

    def until_both_have_computed(totals: WorkerReportAggregator, number: int, report: dict[str, Any]) -> None:
        take(totals, number, report)
        if report["event"] == "device":
            reported.add(number)
            if len(reported) == 2:
                signal.raise_signal(signal.SIGINT)  # a whole game takes a minute on these cards

    monkeypatch.setattr(WorkerReportAggregator, "record_report", until_both_have_computed)
    asked = {"game": "hex8_2p", "model": str(saved_net(tmp_path, 1).path), "sims": 2, "games": 2, "slots": 1}
    code = run_selfplay_command({**asked, "out": tmp_path / "out"}, seed=1, opponents=[], processes=2, as_json=False)
    assert code == 128 + signal.SIGINT
    assert capsys.readouterr().out.splitlines()[-1] == f"nets computed on {', '.join(names)}"
