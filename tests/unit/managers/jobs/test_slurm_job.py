"""What a node is told of a job that Slurm has ended; tests/e2e/jobs/test_slurm.py has a real Slurm."""

import json
import signal
from itertools import pairwise
from pathlib import Path

import pytest

from managers.jobs import slurm_job
from managers.jobs.slurm_channel import SlurmSharedFiles
from ringrift_core.registry import ModelRegistry
from tests.unit.registry.nets import saved_net


class Job:
    """A job in a state of Slurm, whose exit code becomes visible at a time, if it has one."""

    def __init__(self, monkeypatch, state: str, exit_code: int | None, visible_at: float = 0.0) -> None:
        self.state, self.exit_code, self.visible_at = state, exit_code, visible_at
        self.now, self.files, self.is_cancelled = 0.0, self, False
        monkeypatch.setattr(slurm_job, "monotonic", lambda: self.now)
        monkeypatch.setattr(slurm_job, "sleep", lambda seconds: setattr(self, "now", self.now + seconds))

    def forward_output(self) -> int | None:
        return self.exit_code if self.now >= self.visible_at else None

    def touch_keepalive(self) -> None:
        """Nobody looks."""

    def cancel(self) -> None:
        self.is_cancelled = True


@pytest.mark.parametrize(
    ("state", "exit_code", "code", "is_for_memory"),
    [
        ("OUT_OF_MEMORY", None, 2, True),
        ("OUT_OF_MEMORY", 137, 2, True),  # the kernel has ended the job, and Slurm the script around it later
        ("FAILED", 137, 137, False),  # by a person
        ("TIMEOUT", None, 2, False),
        ("COMPLETED", 0, 0, False),
    ],
)
def test_a_job_that_slurm_ended_for_lack_of_memory_says_so(monkeypatch, capsys, state, exit_code, code, is_for_memory):
    assert slurm_job.relay_output_until_exit(Job(monkeypatch, state, exit_code), []) == code
    assert ('{"event": "out_of_memory"}' in capsys.readouterr().out.splitlines()) is is_for_memory


@pytest.mark.parametrize("state", ["COMPLETED", ""])
def test_a_job_counts_whose_end_appears_two_minutes_late(monkeypatch, state):
    assert slurm_job.relay_output_until_exit(Job(monkeypatch, state, 0, visible_at=120), []) == 0


@pytest.mark.parametrize(("state", "beats"), [("SUSPENDED", True), ("STOPPED", True), ("RUNNING", False)])
def test_a_suspended_job_does_not_count_as_hung(monkeypatch, capsys, state, beats):
    assert slurm_job.relay_output_until_exit(Job(monkeypatch, state, 0, visible_at=1000), []) == 0
    assert (len(set(capsys.readouterr().out.splitlines())) > 30) is beats


@pytest.mark.parametrize("state", ["REQUEUE_HOLD", slurm_job.NOT_LAUNCHED])
def test_a_job_that_slurm_has_requeued_fails_and_leaves_the_queue(monkeypatch, state):
    job = Job(monkeypatch, state, None)
    assert (slurm_job.relay_output_until_exit(job, []), job.is_cancelled) == (2, True)


def test_options_are_those_of_old_versions_and_never_allow_a_requeue(monkeypatch, tmp_path: Path):
    calls = []
    monkeypatch.setattr(slurm_job, "run_slurm_command", lambda *words: calls.append(words) or "7")
    (tmp_path / "spec.json").write_text("{}")
    slurm_job.SlurmJob(tmp_path / "spec.json", ["--requeue"]).submit()
    assert "--me" not in calls[0]
    assert calls[1][-3:-1] == ("--requeue", "--no-requeue")


def test_a_machine_without_slurm_says_so(monkeypatch, tmp_path: Path):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert slurm_job.slurm_unavailable_reason().startswith("Slurm is not installed here")


def test_a_job_has_ended_when_all_it_left_is_visible_and_its_net_is_registered_here(tmp_path: Path, capfd):
    (tmp_path / "spec.json").write_text(json.dumps({"game": "hex8_2p", "registry": str(tmp_path / "models")}))
    files, net, candidate = (
        SlurmSharedFiles(tmp_path / "spec.json", {}),
        saved_net(tmp_path, 1),
        tmp_path / "candidate.pth",
    )
    output, end, spec = (next(tmp_path.glob(f"slurm-*.{it}")) for it in ("output", "end", "json"))
    assert "registry" not in spec.read_text()
    done = json.dumps({"event": "done", "candidate": str(candidate)}) + "\n"
    for step in (
        lambda: end.write_text(f"0 {len(done)} 0\n"),
        lambda: output.write_text(done),
        lambda: net.path.rename(candidate),
    ):
        assert files.forward_output() is None
        step()
    assert (files.forward_output(), capfd.readouterr().out) == (0, done)
    files.register_candidate()
    assert ModelRegistry(tmp_path / "models").find(net.sha256).version == 1


def test_a_failing_cancellation_is_retried_with_backoff(monkeypatch):
    job = Job(monkeypatch, "RUNNING", 0, visible_at=100)
    attempted_at = []

    def cancel() -> None:
        attempted_at.append(job.now)
        raise slurm_job.SlurmError("the controller is down")

    job.cancel = cancel
    slurm_job.relay_output_until_exit(job, [signal.SIGTERM])
    assert [later - earlier for earlier, later in pairwise(attempted_at)] == [1, 2, 4, 8, 16, 30, 30]
