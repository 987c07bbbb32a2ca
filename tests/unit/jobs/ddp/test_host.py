"""How the host of a run forms and repairs its group, with scripted ranks and helpers in virtual time."""

import os
from contextlib import nullcontext
from itertools import chain, count

import pytest
from torch.distributed import HashStore

from ringrift_core.jobs.ddp import heartbeat_membership, host
from ringrift_core.jobs.ddp.group_messages import HelperHeartbeat
from ringrift_core.jobs.ddp.trusted_interface import NetworkInterface
from ringrift_core.jobs.runtime.lifecycle import JobControl
from ringrift_core.jobs.spec import read_spec
from tests.support.builders.training_shards import spec

STEPS = 200
STARTUP_S = 10


def serve_in_memory(descriptor):
    os.close(descriptor)
    return HashStore()


class World:
    """Also plays each Launch. A machine makes one step per second; `fault` may replace the reports of a group."""

    port, failure_reason, was_interrupted = 4000, "", False

    def __init__(self, folder, monkeypatch, only_if_faster=True):
        self.launched_at = []
        self.now, self.step, self.sizes, self.reports = 1.0, 0, [], []
        self.alive, self.ready_at, self.status, self.fault = {"1", "2"}, 30, {}, lambda: None
        for module in (host, heartbeat_membership):
            monkeypatch.setattr(module, "monotonic", lambda: self.now)
        monkeypatch.setattr(host, "sleep", lambda _: self.tick())
        monkeypatch.setattr(host, "TorchrunProcess", self.launch)
        monkeypatch.setattr(heartbeat_membership, "serve_tcp_store", serve_in_memory)
        group = {"network": "127.0.0.0/8", "folder": folder / "job", "only_if_faster": only_if_faster}
        run = spec(folder, folder, group=group, rounds=folder)
        self.control = JobControl(lambda: 0.0)
        self.control.emit = self.reports.append
        self.host = host.DdpHostSupervisor(folder, run, run.group, 1, self.control)
        self.host._membership._store.add(heartbeat_membership.REGISTRATIONS, 2)

    def run(self):
        """The size of each launch, and the helpers that were dropped."""
        assert self.host.run() == 0
        events = [report["event"] for report in self.reports]
        assert (events.count("pace"), events[-1]) == (1, "done")
        assert not {"stopped", "device_failed"} & {*events}
        return self.sizes, [report["job"] for report in self.reports if report["event"] == "helper_dropped"]

    def reported(self, event, field):
        return [report[field] for report in self.reports if report["event"] == event]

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
        self.launched_at.append(self.now)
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


def test_ready_helpers_join_with_one_restart(world, tmp_path):
    assert world.run() == ([1, 3], [])
    assert world.launched_at[1] == world.ready_at
    assert world.reported("group", "machines") == [3]
    generation = world.host._membership.generation
    assert (generation.helpers, generation.port) == (("1", "2"), world.port)
    assert read_spec(tmp_path / "job" / host.RANK_SPEC).rounds is None, "a DDP group has no DiLoCo rounds"
    assert all(report["event"] != "slow_group" for report in world.reports)


def test_a_helper_that_never_starts_is_not_waited_for(world):
    world.alive = {"1"}
    assert world.run() == ([1, 2], [])
    assert world.launched_at[1] == world.ready_at + host.GATHER_S + 1


def test_a_run_that_is_about_to_end_does_not_restart(world):
    world.ready_at = STEPS
    assert world.run() == ([1], [])
    assert world.control.beats > STEPS, "working ranks keep the job's heartbeat going"


@pytest.mark.parametrize("hangs", [True, False])
def test_the_rest_continue_without_a_silent_helper(world, hangs):
    def fault():
        world.alive, world.fault = {"2"}, lambda: None
        return world.hang() if hangs else [{"event": "device_failed"}]

    world.fault = fault
    assert world.run() == ([1, 3, 2], ["1"])
    assert "has not responded" in world.reported("helper_dropped", "reason")[0]
    assert world.reported("group_failed", "reason") == [
        "a machine was lost" if hangs else "a training process ended unexpectedly"
    ]
    assert world.launched_at[2] - world.launched_at[1] < STARTUP_S + host.LOST_S + 5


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
    assert world.reported("helper_dropped", "reason") == ["a batch of 16 is too small for 101 processes"]


def test_a_slow_group_is_reported(world):
    world.fault = lambda: world.train(1, seconds=4.0)
    world.run()
    assert {"event": "slow_group", "relative_speed": 0.25} in world.reports
    assert len(world.reported("slow_group", "relative_speed")) == 22, "one for every 8 of the group's 181 steps"


def test_a_requested_group_forms_even_if_it_saves_no_time(tmp_path, monkeypatch):
    world = World(tmp_path, monkeypatch, only_if_faster=False)
    world.ready_at = STEPS
    assert world.run() == ([1, 3], [])


@pytest.mark.parametrize("status", [{"size": "micro"}, {"has_left": True}])
def test_a_helper_for_another_net_or_one_that_has_left_is_not_admitted(world, status):
    world.status["2"] = status
    assert world.run() == ([1, 2], [])


def test_a_run_on_a_gpu_takes_only_helpers_with_gpus(world):
    poll_reports = world.poll_reports
    world.poll_reports = lambda: chain([{"event": "device", "device": "GPU-1"}], poll_reports())
    world.status["2"] = {"on_gpu": True}
    assert world.run() == ([1, 2], ["1"])


@pytest.mark.parametrize(("step", "sizes"), [(100, [1, 2, 3]), (150, [1, 2])])
def test_a_late_helper_joins_if_it_saves_more_than_the_restart_costs(world, monkeypatch, step, sizes):
    """A third machine saves a third of the remaining 50 or 25 seconds."""

    def train_with_newcomer():
        world.fault = lambda: None
        for report in world.train(2):
            if world.step >= step:
                world.alive = {"1", "2"}
            yield report

    monkeypatch.setattr(host, "FAILURES_MAX", 1)
    world.alive = {"1"}
    world.fault = train_with_newcomer
    assert world.run() == (sizes, [])
    assert world.reported("group_failed", "reason") == []


@pytest.mark.parametrize(("stop_at", "sizes"), [(20, [1]), (50, [1, 3])])
def test_a_stop_of_the_job_is_the_only_one_that_is_reported(world, stop_at, sizes):
    tick = world.tick

    def tick_until_stop():
        tick()
        world.control.stop_requested = world.now >= stop_at

    world.tick = tick_until_stop
    assert world.host.run() == 0
    assert (world.sizes, world.now) == (sizes, stop_at)
    assert world.reports.index({"event": "stopped"}) == len(world.reports) - 1


@pytest.mark.parametrize(("has_left", "dropped", "wait_s"), [(False, ["1"], 2 * host.LOST_S), (True, [], 0)])
def test_a_stuck_or_departed_member_does_not_count_against_the_rest(world, monkeypatch, has_left, dropped, wait_s):
    def fail():
        world.status["1"] = {"generation": 0, "has_left": has_left}
        world.tick()
        world.alive = {"2"} if has_left else {"1", "2"}
        world.failure_reason = "timed out"
        world.fault = lambda: setattr(world, "failure_reason", "")
        return [{}]

    monkeypatch.setattr(host, "FAILURES_MAX", 1)
    world.fault = fail
    assert world.run() == ([1, 3, 2], dropped)
    assert world.reported("group_failed", "reason") == ["timed out"]
    assert world.launched_at[2] - world.launched_at[1] == pytest.approx(STARTUP_S + wait_s, abs=2)


def test_a_host_whose_address_has_changed_launches_no_group(world, monkeypatch):
    monkeypatch.setattr(host, "require_interface", lambda *_: NetworkInterface("lo", "127.0.0.2"))
    assert world.run() == ([1, 1], ["1", "2"])
    assert "no longer has the address" in world.reported("group_failed", "reason")[0]


def test_a_member_that_leaves_does_not_interrupt_the_last_save(world):
    def leave():
        world.status["1"] = {"has_left": True}
        world.fault = lambda: None
        world.tick()
        return [{}, {"event": "saved"}, {"event": "stopped"}]

    world.fault = leave
    assert world.run() == ([1, 3, 2], [])
    assert {"event": "saved"} in world.reports
