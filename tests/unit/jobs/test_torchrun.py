"""How many processes a training has, what they are told, and when they stop."""

import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from ringrift_core.jobs import torchrun
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.jobs.torchrun import build_torchrun_command, choose_process_count, rank_environment
from tests.support.builders.training_shards import spec

SUPERVISOR_OF_STUCK_RANK = """
from ringrift_core.jobs import torchrun

rank = 'echo "$0"; echo "error: NCCL error" >&2; sleep 200'
torchrun.build_torchrun_command = lambda *_: ["sh", "-c", rank, '{"event": "device_failed"}']
torchrun.run_local_ranks("spec.json", 2, torchrun.JobControl())
"""
VOTER = """
import sys
import torch.distributed as dist
from ringrift_core.jobs.ddp.process_group import CollectiveStopVote
from ringrift_core.training.process_rank import Rank

number = int(sys.argv[1])
dist.init_process_group("gloo", init_method=f"file://{sys.argv[2]}", rank=number, world_size=2)
vote = CollectiveStopVote(Rank(number, 2))
print(next(step for step in range(1, 100) if vote(number == 1 and step >= 3)))
dist.destroy_process_group()
"""


@pytest.mark.parametrize(
    ("gpus", "batch", "processes"), [(0, 16, 1), (1, 16, 1), (2, 16, 2), (3, 16, 2), (3, 18, 3), (8, 7, 7), (4, 17, 1)]
)
def test_a_training_has_a_process_on_each_of_as_many_gpus_as_divide_its_batch(
    tmp_path, monkeypatch, gpus, batch, processes
):
    monkeypatch.setattr(torchrun, "count_visible_gpus", lambda: gpus)
    for device in ("auto", "cuda"):
        assert choose_process_count(spec(tmp_path, tmp_path, batch=batch, device=device)) == processes
    assert choose_process_count(spec(tmp_path, tmp_path, batch=batch, device="cpu")) == 1


def test_only_a_training_has_several_processes_and_its_ranks_start_no_more(tmp_path, monkeypatch):
    monkeypatch.setattr(torchrun, "count_visible_gpus", lambda: 4)
    training = spec(tmp_path, tmp_path, device="auto")
    assert (
        choose_process_count(training, 2) == choose_process_count(training.model_copy(update={"device": "cpu"}), 2) == 2
    )
    assert choose_process_count(SelfplaySpec(game="hex8_2p", model="random", out=tmp_path, seed=1), 2) == 1
    monkeypatch.setenv("TORCHELASTIC_RUN_ID", "1")
    assert choose_process_count(training) == choose_process_count(training, 2) == 1


def test_ranks_import_nothing_from_the_folder_they_are_started_in():
    arguments = build_torchrun_command(Path("job.json"), 3)
    assert "--nproc-per-node=3" in arguments
    assert arguments[:2] == [sys.executable, "-P"]
    assert arguments[-6:] == ["--no-python", sys.executable, "-P", "-m", "ringrift_core.jobs", "job.json"]


def test_nccl_chooses_its_own_transport_even_with_little_shared_memory(monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=64 << 20))
    monkeypatch.setattr(torchrun, "copy_environment", dict)
    assert rank_environment() == {"NCCL_DEBUG": "WARN"}
    monkeypatch.setattr(torchrun, "copy_environment", lambda: {"NCCL_DEBUG": "INFO"})
    assert rank_environment() == {"NCCL_DEBUG": "INFO"}


def test_a_rank_that_hangs_after_its_error_ends_the_job_with_that_error():
    command = [sys.executable, "-c", SUPERVISOR_OF_STUCK_RANK]
    job = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert job.stdout == '{"event": "device_failed"}\n'
    assert job.stderr.endswith("TrainingError: NCCL error\n")


def test_all_ranks_stop_at_the_same_step_when_one_is_asked_to(tmp_path):
    """One step after the question."""
    voters = [
        subprocess.Popen([sys.executable, "-c", VOTER, str(it), tmp_path / "store"], stdout=subprocess.PIPE, text=True)
        for it in range(2)
    ]
    assert [voter.communicate(timeout=120)[0].strip() for voter in voters] == ["4", "4"]
