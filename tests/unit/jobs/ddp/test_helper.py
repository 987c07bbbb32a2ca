"""When a helper runs its ranks and which failures are its own, with a scripted host and ranks in virtual time."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from ringrift_core.errors import StorageError, TrainingError
from ringrift_core.jobs.ddp import helper, trusted_interface
from ringrift_core.jobs.ddp.group_messages import (
    ENDPOINT_FILE,
    PEER_LOST,
    GroupEndpoint,
    GroupGeneration,
    HelperHeartbeat,
)
from ringrift_core.jobs.ddp.heartbeat_membership import LOST_S
from ringrift_core.jobs.runtime.lifecycle import JobControl
from ringrift_core.jobs.torchrun import Rendezvous
from tests.support.builders.training_shards import spec
from tests.support.system.module_clock import ModuleClock

ENDPOINT = GroupEndpoint(address="127.0.0.1", port=4000)
FIRST = GroupGeneration(number=1, helpers=("4", "7"), port=5001)
SECOND = GroupGeneration(number=2, helpers=("7",), port=5002)


class ScriptedGroup:
    """The surroundings of helper 7, which is stopped after a minute. `script` yields a launch's reports."""

    def __init__(self, folder, monkeypatch):
        self.folder = folder
        self.clock = ModuleClock(monkeypatch, helper)
        self.clock.on_sleep = self.stop_if_due
        self.reports = []
        self.control = JobControl(lambda: 0.0)
        self.control.emit = self.reports.append
        self.connections = []
        self.departures = []
        self.launches = []
        self.device = "cpu"
        self.trial_exit_code = 0
        self.script = self.train
        self.host = SimpleNamespace(key="7", generation=FIRST, seen_generation=-1, silent_s=0.0)
        self.host.leave = lambda: self.departures.append(self.clock.elapsed_s)
        monkeypatch.setattr(helper, "run_local_ranks", self.make_trial_step)
        monkeypatch.setattr(helper, "HelperHeartbeatThread", self.connect)
        monkeypatch.setattr(helper, "TorchrunProcess", self.launch)
        (folder / ENDPOINT_FILE).write_text(ENDPOINT.model_dump_json())

    @property
    def events(self):
        return [report["event"] for report in self.reports]

    def run(self):
        group = {"network": "127.0.0.0/8", "folder": self.folder, "helper": "helper-1", "machines": 3}
        run = spec(self.folder, self.folder, group=group, seed=11)
        return helper.DdpHelperSupervisor(self.folder, run, run.group, 2, self.control).run()

    def stop_if_due(self):
        if self.clock.elapsed_s >= 60:
            self.control.request_stop()

    def make_trial_step(self, _path, _processes, _control, emit):
        emit({"event": "window"})
        emit({"event": "device", "device": self.device})
        return self.trial_exit_code

    def connect(self, *arguments):
        self.connections.append(arguments)
        return self.host

    def launch(self, _path, _processes, _interface, rendezvous):
        assert len(self.launches) < 2, "a generation is launched only once"
        launch = SimpleNamespace(rendezvous=rendezvous, failure_reason="", was_killed=False, stopping=False, seconds=0)
        launch.request_stop = lambda: setattr(launch, "stopping", True)
        launch.poll_reports = lambda: self.script(launch)
        self.launches.append(launch)
        return nullcontext(launch)

    def train(self, launch):
        while not launch.stopping:
            self.clock.sleep(1)
            launch.seconds += 1
            yield {}
            yield {"event": "speed"}
        yield {"event": "saved"}
        yield {"event": "stopped"}

    def fail_first_launch(self, **failure):
        """Let the ranks of the first generation fail and hang, while the host begins the second one."""

        def script(launch):
            vars(launch).update(failure)
            self.host.generation = SECOND
            self.script = self.train
            return self.train(launch)

        self.script = script


@pytest.fixture
def group(tmp_path, monkeypatch):
    return ScriptedGroup(tmp_path, monkeypatch)


@pytest.mark.parametrize(("device", "on_gpu"), [("cpu", False), ("GPU-1", True)])
def test_a_helper_registers_after_its_trial_step_and_trains_until_it_is_stopped(group, device, on_gpu):
    group.device = device
    assert group.run() == 0
    status = HelperHeartbeat(job="helper-1", size="nano", processes=2, on_gpu=on_gpu, machines=3)
    assert group.connections == [(ENDPOINT, 11, status)]
    assert [launch.rendezvous for launch in group.launches] == [Rendezvous("127.0.0.1", 5001, machines=3, node_rank=2)]
    assert group.events == ["window", "device", "ready", "saved", "stopped"]
    assert group.departures == [60]


@pytest.mark.parametrize(("exit_code", "is_stopped"), [(1, False), (0, True)])
def test_a_failed_or_stopped_trial_step_never_interrupts_the_host(group, exit_code, is_stopped):
    group.trial_exit_code = exit_code
    group.control.stop_requested = is_stopped
    assert group.run() == exit_code
    assert group.connections == []


def test_a_generation_without_this_helper_is_only_acknowledged(group):
    group.host.generation = GroupGeneration(number=5, helpers=("4",))
    group.run()
    assert group.launches == []
    assert group.host.seen_generation == 5


def test_a_lost_peer_ends_the_ranks_at_once_and_the_helper_joins_the_next_generation(group):
    group.fail_first_launch(failure_reason=f"{PEER_LOST}: Connection reset")
    assert group.run() == 0
    first, second = group.launches
    assert first.seconds == 1
    assert second.rendezvous == Rendezvous("127.0.0.1", 5002, machines=2, node_rank=1)
    assert group.events.count("ready") == 1


@pytest.mark.parametrize(
    ("failure", "message"),
    [
        ({"failure_reason": "the GPU failed"}, "^the GPU failed$"),
        ({"was_killed": True}, "killed by SIGKILL"),
        ({"was_killed": True, "failure_reason": PEER_LOST}, "killed by SIGKILL"),
    ],
)
def test_a_fault_of_this_machine_fails_the_job_and_notifies_the_host(group, failure, message):
    group.fail_first_launch(**failure)
    with pytest.raises(TrainingError, match=message):
        group.run()
    assert len(group.launches) == len(group.departures) == 1


def test_the_ranks_of_an_ended_generation_get_a_moment_to_report_their_fault(group):
    group.fail_first_launch()
    group.run()
    assert helper.DIAGNOSIS_S < group.launches[0].seconds <= helper.DIAGNOSIS_S + 1


def test_a_silent_host_ends_the_ranks_long_before_it_fails_the_job(group):
    group.host.silent_s = max(LOST_S, helper.CONNECT_S) + 1
    assert group.run() == 0
    assert [launch.seconds for launch in group.launches] == [1]


def test_a_helper_is_not_ready_before_the_host_has_responded(group):
    group.host.generation = None
    assert group.run() == 0
    assert "ready" not in group.events


@pytest.mark.parametrize(("generation", "limit_s"), [(None, helper.CONNECT_S), (FIRST, helper.ORPHAN_S)])
def test_an_unreachable_host_fails_the_job(group, generation, limit_s):
    group.host.generation = generation
    group.host.silent_s = limit_s + 1
    with pytest.raises(TrainingError, match=r"not responding at 127\.0\.0\.1, port 4000"):
        group.run()


@pytest.mark.parametrize(
    ("content", "error", "message"),
    [("{}", StorageError, "not the endpoint"), ('{"address": "::1", "port": 4000}', TrainingError, "refusing to join")],
)
def test_an_invalid_or_untrusted_endpoint_is_refused(group, content, error, message):
    (group.folder / ENDPOINT_FILE).write_text(content)
    with pytest.raises(error, match=message):
        group.run()
    assert group.connections == []


def test_a_machine_outside_the_trusted_network_makes_no_trial_step(group, monkeypatch):
    monkeypatch.setattr(trusted_interface, "find_interface", lambda *_: None)
    with pytest.raises(TrainingError, match="this machine has none"):
        group.run()
    assert group.reports == []
