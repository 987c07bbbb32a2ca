"""The supervision of torchrun, on a fake process table: no process is started or signalled."""

import io
import signal
import subprocess
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from ringrift_core.errors import TrainingError
from ringrift_core.jobs import torchrun
from ringrift_core.jobs.ddp.trusted_interface import NetworkInterface
from ringrift_core.jobs.runtime.lifecycle import JobControl
from ringrift_core.jobs.torchrun import ENDED_EARLY, KILLED, Rendezvous, TorchrunProcess, run_local_ranks
from tests.support.system.module_clock import ModuleClock
from tests.support.system.waiting import DEADLINE_S

SPEC = Path("job.json")
INTERFACE = NetworkInterface("lo", "127.0.0.1")


class FakeProcess:
    def __init__(self, *children):
        self.signals = []
        self._children = children

    def children(self, recursive=False):
        descendants = list(self._children)
        for child in self._children if recursive else ():
            descendants += child.children(recursive)
        return [process for process in descendants if "kill" not in process.signals]

    def terminate(self):
        self.signals.append("terminate")

    def kill(self):
        self.signals.append("kill")


class FakeTorchrun:
    """Stands in for the Popen of torchrun. It exits with `exit_code` after `runtime_s`; each poll takes a second."""

    pid = "launcher"

    def __init__(self, monkeypatch):
        self.clock = ModuleClock(monkeypatch, torchrun)
        self.rank = FakeProcess()
        self.launcher = FakeProcess(self.rank)
        self.stdout = io.StringIO()
        self.stderr = io.StringIO()
        self.runtime_s = 5
        self.exit_code = 0
        self.returncode = None
        self.closed = []
        self.is_subreaper = False
        table = SimpleNamespace(Process=self.find, Error=psutil.Error, wait_procs=lambda *_, **__: self.clock.sleep(1))
        monkeypatch.setattr(torchrun, "psutil", table)
        monkeypatch.setattr(torchrun, "subprocess", SimpleNamespace(Popen=self.start, PIPE=subprocess.PIPE))
        monkeypatch.setattr(torchrun, "os", SimpleNamespace(close=self.closed.append))
        monkeypatch.setattr(torchrun, "become_subreaper", lambda: setattr(self, "is_subreaper", True))
        monkeypatch.setattr(torchrun, "POLL_S", 0)
        monkeypatch.setattr(torchrun, "END_S", DEADLINE_S)  # also bounds the real wait for the reading threads
        monkeypatch.setattr(NetworkInterface, "listen_on_free_port", lambda _: (77, 4000))

    def find(self, pid=None):
        return self.launcher if pid == self.pid else FakeProcess(self.launcher)

    def start(self, command, **options):
        self.command = command
        self.options = options
        return self

    def poll(self):
        self.clock.sleep(1)
        if self.clock.elapsed_s >= self.runtime_s:
            self.returncode = self.exit_code
        return self.returncode

    def wait(self):
        if self.returncode is None:
            self.returncode = -signal.SIGKILL


@pytest.fixture
def fake(monkeypatch):
    return FakeTorchrun(monkeypatch)


def test_the_first_machine_hands_its_socket_to_torchrun(fake):
    with TorchrunProcess(SPEC, 2, INTERFACE, Rendezvous(machines=3)) as launch:
        assert launch.port == 4000
    assert {"--listen-fd=77", "--rdzv-endpoint=127.0.0.1:4000", "--nnodes=3", "--node-rank=0"} <= {*fake.command}
    assert list(fake.options["pass_fds"]) == fake.closed == [77]
    assert fake.options["env"]["GLOO_SOCKET_IFNAME"] == "lo"


def test_another_machine_opens_no_socket(fake):
    with TorchrunProcess(SPEC, 2, INTERFACE, Rendezvous("::1", 5000, machines=3, node_rank=2)):
        assert {"--rdzv-endpoint=[::1]:5000", "--node-rank=2"} <= {*fake.command}
    assert "--listen-fd" not in " ".join(fake.command)
    assert list(fake.options["pass_fds"]) == fake.closed == []


def test_no_process_outlives_the_launch(fake):
    with TorchrunProcess(SPEC, 2, INTERFACE):
        assert fake.is_subreaper
    assert fake.launcher.signals == fake.rank.signals == ["kill"]
    assert fake.returncode == -signal.SIGKILL


def test_a_process_that_cannot_be_killed_is_not_waited_for_forever(fake):
    fake.rank.kill = lambda: None
    torchrun.kill_descendants()
    assert fake.clock.elapsed_s == torchrun.END_S


@pytest.mark.parametrize("runtime_s", [0, 5])
def test_reports_are_forwarded_and_other_output_is_logged(fake, capsys, runtime_s):
    noise = 'NCCL version 2\n["event"]\n{"rank": 1}\n'
    fake.runtime_s = runtime_s
    fake.stdout = io.StringIO('{"event": "saved"}\n' + noise + '{"event": "done"}\n')
    reports = []
    assert run_local_ranks(SPEC, 2, JobControl(), reports.append) == 0
    assert reports == [{"event": "saved"}, {"event": "done"}]
    assert capsys.readouterr().err == noise
    assert "terminate" not in fake.rank.signals


def test_the_first_error_of_a_rank_is_that_of_the_job(fake, capsys):
    fake.stdout = io.StringIO('{"event": "device_failed"}\n')
    fake.stderr = io.StringIO("a warning\nerror: the GPU failed\nerror: a peer is gone\nChildFailedError\n")
    with pytest.raises(TrainingError, match=r"^the GPU failed$"):
        run_local_ranks(SPEC, 2, JobControl())
    assert capsys.readouterr() == ('{"event": "device_failed"}\n', "a warning\n")


def test_a_rank_that_hangs_after_its_error_is_killed_at_once(fake):
    fake.stderr = io.StringIO("error: NCCL error\n")
    with TorchrunProcess(SPEC, 2, INTERFACE) as launch:
        launch._errors.join()
        assert list(launch.poll_reports()) == []
        assert fake.rank.signals == ["kill"]


@pytest.mark.parametrize(
    ("is_stopped", "exit_code", "log", "expected"),
    [
        (False, 1, "", 1),
        (False, -signal.SIGTERM, "", 1),
        (True, 0, "", 0),
        (True, 1, "Traceback", 1),
        (True, -signal.SIGTERM, "", 0),
        (True, 1, f"Signal 15 {ENDED_EARLY} 5\nlast line", 0),
    ],
)
def test_only_a_requested_termination_counts_as_success(fake, is_stopped, exit_code, log, expected):
    fake.exit_code = exit_code
    fake.stderr = io.StringIO(log)
    control = JobControl()
    control.stop_requested = is_stopped
    assert run_local_ranks(SPEC, 2, control) == expected


@pytest.mark.parametrize(("log", "was_killed"), [(f"Signal 9 {KILLED} 5\nlast line", True), ("Traceback", False)])
def test_a_killed_rank_is_recognised_in_the_log(fake, log, was_killed):
    fake.stderr = io.StringIO(log)
    with TorchrunProcess(SPEC, 2, INTERFACE) as launch:
        pass
    assert launch.was_killed == was_killed


def test_ranks_are_asked_once_to_stop_and_are_killed_after_the_deadline(fake):
    fake.runtime_s = 10 * torchrun.STOP_S
    control = JobControl()
    control.request_stop()
    with pytest.raises(TrainingError, match="still running"):
        run_local_ranks(SPEC, 2, control)
    assert torchrun.STOP_S < fake.clock.elapsed_s < torchrun.STOP_S + 5
    assert (fake.rank.signals, fake.launcher.signals) == (["terminate", "kill"], ["kill"])


@pytest.mark.parametrize(("returncode", "signals"), [(None, ["terminate"]), (0, [])])
def test_a_launcher_without_ranks_is_signalled_unless_it_has_exited(fake, returncode, signals):
    fake.launcher = FakeProcess()
    fake.returncode = returncode
    with TorchrunProcess(SPEC, 2, INTERFACE) as launch:
        launch.request_stop()
        assert fake.launcher.signals == signals
