"""How the host of a run forms and repairs its group, with scripted ranks and helpers in virtual time."""

from contextlib import nullcontext
from itertools import count

import pytest

from ringrift_core.jobs.ddp import heartbeat_membership, host
from ringrift_core.jobs.ddp.group_messages import HelperHeartbeat
from ringrift_core.jobs.runtime.lifecycle import JobControl
from tests.support.builders.training_shards import spec

STEPS = 200
STARTUP_S = 10


class World:
    """Also plays each Launch. A machine makes one step per second; `fault` may replace the reports of a group."""

    port, failure_reason, was_interrupted = 4000, "", False

    def __init__(self, folder, monkeypatch):
        self.now, self.step, self.sizes, self.reports = 1.0, 0, [], []
        self.alive, self.ready_at, self.status, self.fault = {"1", "2"}, 30, {}, lambda: None
        for module in (host, heartbeat_membership):
            monkeypatch.setattr(module, "monotonic", lambda: self.now)
        monkeypatch.setattr(host, "sleep", lambda _: self.tick())
        monkeypatch.setattr(host, "TorchrunProcess", self.launch)
        run = spec(folder, folder, group={"network": "127.0.0.0/8", "folder": folder, "only_if_faster": True})
        control = JobControl(lambda: 0.0)
        control.emit = self.reports.append
        self.host = host.DdpHostSupervisor(folder, run, run.group, 1, control)
        self.host._membership._store.add(heartbeat_membership.REGISTRATIONS, 2)

    def run(self):
        """The size of each launch, and the helpers that were dropped."""
        assert self.host.run() == 0
        events = [report["event"] for report in self.reports]
        assert (events.count("pace"), events[-1]) == (1, "done")
        assert not {"stopped", "device_failed"} & {*events}
        return self.sizes, [report["job"] for report in self.reports if report["event"] == "helper_dropped"]

    def tick(self):
        self.now += 1
        assert self.now < 10 * STEPS
        group = self.host._membership
        for key in self.alive if self.now >= self.ready_at else ():
            fields = {"size": "nano", "processes": 1, "on_gpu": False, "generation": group.generation.number}
            status = HelperHeartbeat(job=key, machines=3, beat=self.now, **fields | self.status.get(key, {}))
            group._store.set(key, status.model_dump_json())

    def launch(self, _path, _processes, _interface, rendezvous=None):
        self.sizes.append(rendezvous.machines if rendezvous else 1)
        self.stop_reason = False
        return nullcontext(self)

    def request_stop(self):
        self.stop_reason = True

    def exit_code(self):
        return 0

    def poll_reports(self):
        for _ in range(STARTUP_S):
            self.tick()
        if self.sizes[-1] == 1:
            yield {"event": "pace", "size": "nano"}
        elif (reports := self.fault()) is not None:
            yield from reports
            return
        yield from self.train(self.sizes[-1])

    def train(self, steps, seconds=1.0):
        while self.step < STEPS and not self.stop_reason:
            self.tick()
            self.step += steps
            yield {"event": "speed", "timed_steps": steps, "seconds": seconds, "remaining_steps": STEPS - self.step}
        yield {"event": "stopped" if self.stop_reason else "done"}

    def hang(self):
        for _ in count():
            self.tick()
            yield {}


@pytest.fixture
def world(tmp_path, monkeypatch):
    return World(tmp_path, monkeypatch)


def test_ready_helpers_join_with_one_restart(world):
    assert world.run() == ([1, 3], [])
    assert all(report["event"] != "slow_group" for report in world.reports)


def test_a_helper_that_never_starts_is_not_waited_for(world):
    world.alive = {"1"}
    assert world.run() == ([1, 2], [])


def test_a_run_that_is_about_to_end_does_not_restart(world):
    world.ready_at = STEPS
    assert world.run() == ([1], [])


@pytest.mark.parametrize("hangs", [True, False])
def test_the_rest_continue_without_a_silent_helper(world, hangs):
    def fault():
        world.alive, world.fault = {"2"}, lambda: None
        return world.hang() if hangs else [{"event": "device_failed"}]

    world.fault = fault
    assert world.run() == ([1, 3, 2], ["1"])


def test_a_group_that_keeps_hanging_is_dissolved(world):
    world.fault = world.hang
    assert world.run() == ([1, 3, 3, 1], ["1", "2"])


@pytest.mark.parametrize("status", [{"on_gpu": True}, {"processes": 15}])
def test_a_helper_that_does_not_fit_is_dropped(world, status):
    world.status["2"] = status
    assert world.run() == ([1, 2], ["2"])


def test_the_processes_of_a_dropped_helper_do_not_count_against_the_next_one(world):
    world.status["1"] = {"processes": 100}
    assert world.run() == ([1, 2], ["1"])


def test_a_slow_group_is_reported(world):
    world.fault = lambda: world.train(1, seconds=4.0)
    world.run()
    assert {"event": "slow_group", "relative_speed": 0.25} in world.reports
