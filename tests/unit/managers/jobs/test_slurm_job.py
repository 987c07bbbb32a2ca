"""What a node is told of a job that Slurm has ended; tests/e2e/jobs/test_slurm.py has a real Slurm."""

import json
import os
import signal
from itertools import pairwise
from pathlib import Path
from subprocess import CompletedProcess
from types import SimpleNamespace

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


class FakeSlurm:
    """Slurm's commands and the clock, for one run of the program."""

    def __init__(self, folder):
        self.folder = folder
        self.now = 1000.0
        self.state = "RUNNING None"
        self.errors = {}  # by command
        self.submission = ()
        self.cancellations = 0
        self.queries = 0
        self.stop_handlers = {}
        self.on_submit = lambda: None

    def file(self, suffix):
        return next(self.folder.glob(f"slurm-*.{suffix}"))

    def sleep(self, seconds):
        self.now += seconds

    def run(self, args, _timeout_s):
        if args[0] in self.errors:
            return CompletedProcess(args, 1, "", self.errors[args[0]])
        if args[0] == "sbatch":
            self.submission = args
            self.on_submit()
            return CompletedProcess(args, 0, "7;cluster\n", "")
        if args == ("scancel", "7"):
            self.cancellations += 1
            self.state = "CANCELLED None"
        self.queries += args[0] == "squeue"
        return CompletedProcess(args, 0, self.state, "")


@pytest.fixture
def slurm(tmp_path, monkeypatch):
    slurm = FakeSlurm(tmp_path)
    (tmp_path / "spec.json").write_text('{"seed": 1}')
    signals = SimpleNamespace(SIGTERM=signal.SIGTERM, SIGINT=signal.SIGINT, signal=slurm.stop_handlers.__setitem__)
    environment = {"OMP_NUM_THREADS": "6", "PYTHONPATH": "/code", "DISPLAY": ":0"}
    monkeypatch.setattr("sys.argv", ["slurm_job", "--mem=4G", str(tmp_path / "spec.json")])
    monkeypatch.setattr(slurm_job, "signal", signals)
    monkeypatch.setattr(slurm_job, "exit_with_parent", lambda stop: slurm.stop_handlers.update(node=lambda *_: stop()))
    monkeypatch.setattr(slurm_job, "copy_environment", lambda: environment)
    monkeypatch.setattr(slurm_job, "run_child", slurm.run)
    monkeypatch.setattr(slurm_job, "monotonic", lambda: slurm.now)
    monkeypatch.setattr(slurm_job, "sleep", slurm.sleep)
    monkeypatch.setattr(slurm_job, "POLL_S", 5)
    return slurm


def test_a_job_gets_its_spec_and_variables_and_its_output_is_relayed(slurm, tmp_path, capfd):
    def run_job():
        exports = [line for line in slurm.file("sh").read_text().splitlines() if line.startswith("export")]
        assert exports == ["export OMP_NUM_THREADS=6", "export PYTHONPATH=/code"]
        assert json.loads(slurm.file("json").read_text()) == {"seed": 1}
        slurm.file("output").write_text('noise\n{"event": "done"}\n')
        slurm.file("errors").write_text("warning\n")
        slurm.file("end").write_text("0 24 8\n")

    slurm.on_submit = run_job
    assert slurm_job.main() == 0
    assert capfd.readouterr() == ('noise\n{"event": "done"}\n', "warning\n")
    assert {"--mem=4G", "--cpus-per-task=6"} <= set(slurm.submission)
    assert [path.name for path in tmp_path.iterdir()] == ["spec.json"]


@pytest.mark.parametrize(("exit_code", "expected"), [(0, 2), (5, 5)])
def test_only_a_successful_run_registers_its_candidate_and_fails_if_that_is_damaged(
    slurm, tmp_path, exit_code, expected
):
    (tmp_path / "spec.json").write_text(json.dumps({"game": "hex8_2p", "registry": str(tmp_path / "models")}))
    (tmp_path / "candidate.pth").write_text("not a net")

    def run_job():
        done = json.dumps({"event": "done", "candidate": str(tmp_path / "candidate.pth")})
        slurm.file("output").write_text('{"event": "progress"}\n' + done + "\n")
        slurm.file("end").write_text(f"{exit_code} 1 0\n")

    slurm.on_submit = run_job
    assert slurm_job.main() == expected


@pytest.mark.parametrize("cause", [signal.SIGTERM, signal.SIGINT, "node"])
def test_a_signal_or_the_end_of_the_node_cancels_the_job(slurm, cause):
    slurm.on_submit = lambda: slurm.stop_handlers[cause](cause, None)
    assert slurm_job.main() == 0
    assert (slurm.state, slurm.now) == ("CANCELLED None", 1010)
    assert slurm.cancellations <= 2


@pytest.mark.parametrize(
    ("state", "errors", "message", "waited_s"),
    [
        ("TIMEOUT TimeLimit", {}, "Slurm ended the job: TIMEOUT", slurm_job.KILL_LAG_S),
        ("OUT_OF_MEMORY None", {}, "request more memory", slurm_job.KILL_LAG_S),
        ("PENDING launch_failed_requeued_held", {}, "launch failed", slurm_job.KILL_LAG_S),
        ("", {"squeue": "Invalid job id specified"}, "no result was found", slurm_job.LAG_S),
        ("", {"sbatch": "invalid partition"}, "error: sbatch: invalid partition", 0),
    ],
)
def test_a_job_without_a_result_fails_with_slurms_reason(slurm, capsys, state, errors, message, waited_s):
    slurm.state = state
    slurm.errors = errors
    assert slurm_job.main() == 2
    assert message in capsys.readouterr().err
    assert waited_s <= slurm.now - 1000 <= waited_s + 10
    assert slurm.queries <= 1


def test_a_job_is_kept_alive_while_the_controller_is_down(slurm, tmp_path, monkeypatch, capsys):
    job = slurm_job.SlurmJob(tmp_path / "spec.json", [])
    slurm.errors = {"squeue": "no controller"}
    os.utime(slurm.file("alive"), (0, 0))
    slurm.file("end").write_text("0 0 4\n")

    def sleep(seconds):
        slurm.sleep(seconds)
        if slurm.now > 1000 + 1.5 * slurm_job.QUERY_S:
            slurm.file("errors").write_text("late")

    monkeypatch.setattr(slurm_job, "sleep", sleep)
    assert slurm_job.relay_output_until_exit(job, []) == 0
    assert capsys.readouterr().err.count("squeue: no controller") == 2
    assert slurm.file("alive").stat().st_mtime > 0


@pytest.mark.parametrize(
    ("errors", "reason"), [({}, ""), ({"sbatch": ""}, "sbatch: 1"), ({"squeue": "down"}, "squeue: down")]
)
def test_slurm_is_available_if_its_commands_work_and_the_controller_responds(slurm, errors, reason):
    slurm.errors = errors
    assert slurm_job.slurm_unavailable_reason() == reason


def test_the_wait_for_a_final_state_has_a_deadline(slurm, tmp_path):
    assert slurm_job.wait_for_final_state(slurm_job.SlurmJob(tmp_path / "spec.json", [])) == ""
    assert slurm.now == 1000 + slurm_job.KILL_LAG_S
