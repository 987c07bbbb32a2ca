"""Selfplay and matches yield their GPU to a training run, but only while it computes."""

from contextlib import closing
from itertools import islice, repeat
from random import Random

import pytest

from ringrift_core.config.environment import BACKGROUND_JOB, GPU_LEASES
from ringrift_core.jobs.runtime import gpu_priority
from ringrift_core.jobs.runtime.gpu_priority import (
    LEASE_MAX_S,
    GpuPriorityLease,
    GpuYieldThrottle,
    SelfplayPauser,
    pause_other_gpu_jobs,
)
from ringrift_core.jobs.runtime.selfplay_quota import WINDOW_STEPS, SelfplayProcessQuota


class Clock:
    now = 1e9

    def __call__(self):
        return self.now

    def sleep(self, seconds):
        self.now += max(seconds, 1e-4)


@pytest.fixture(autouse=True)
def clock(monkeypatch, tmp_path):
    clock = Clock()
    for name, fake in {"time": clock, "monotonic": clock, "perf_counter": clock, "sleep": clock.sleep}.items():
        monkeypatch.setattr(gpu_priority, name, fake)
    monkeypatch.setenv(GPU_LEASES, str(tmp_path))
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "GPU-a")
    return clock


def test_selfplay_pauses_while_a_run_makes_steps_and_resumes_when_it_ends(clock):
    lease, pause = GpuPriorityLease(), SelfplayPauser()
    ticks = pause.iter_ticks_with_pauses(repeat(["game"]))
    assert next(ticks) == next(ticks) == ["game"]
    assert not any(next(ticks) for _ in lease.renew_per_batch(range(500)))
    lease.release()
    assert (next(ticks), pause.is_paused, round(clock.now - pause.unpaused_time_s())) == (["game"], False, 10)


def test_the_lease_covers_slow_steps_and_lapses_when_the_run_hangs_or_the_clock_is_set_back(clock):
    lease = GpuPriorityLease()
    for _ in lease.renew_per_batch(range(3)):
        clock.sleep(10)
    assert GpuPriorityLease().is_held()
    clock.sleep(LEASE_MAX_S)
    assert not GpuPriorityLease().is_held()
    clock.now -= 3600
    assert not GpuPriorityLease().is_held()


def test_a_background_job_neither_takes_nor_ends_the_lease(monkeypatch):
    run = GpuPriorityLease()
    monkeypatch.setenv(BACKGROUND_JOB, "1")
    background = GpuPriorityLease()
    background.renew()
    assert not run.is_held()
    run.renew()
    background.release()
    assert background.is_held()


def test_a_rank_leases_only_its_own_gpu(monkeypatch):
    first = GpuPriorityLease()
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "MIG-GPU-b/1/0")
    second = GpuPriorityLease()
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "GPU-a,MIG-GPU-b/1/0")
    monkeypatch.setenv("LOCAL_RANK", "1")
    GpuPriorityLease().renew()
    assert (first.is_held(), second.is_held()) == (False, True)


@pytest.mark.parametrize(("training", "share"), [(False, 1.0), (True, 0.2)])
def test_matches_compute_for_a_fifth_of_the_time_beside_a_run(clock, training, share):
    started = clock.now
    with closing(GpuYieldThrottle(lambda: bool(training and GpuPriorityLease().renew()))) as throttle:
        for _ in range(50):
            assert not throttle()
            clock.sleep(0.5)
    assert 25 / (clock.now - started) == pytest.approx(share, abs=0.01)


def test_a_match_rests_after_the_work_during_which_a_run_began(clock):
    with closing(GpuYieldThrottle(lambda: False)) as throttle:
        throttle()
        clock.sleep(0.5)
        GpuPriorityLease().set_expiry_after(LEASE_MAX_S)
        began = clock.now
        throttle()
    assert clock.now - began == pytest.approx(2, abs=0.1)


def stop_after(polls):
    return iter([False] * polls + [True]).__next__


def test_matches_take_turns_beside_a_run_and_can_stop_while_they_wait():
    GpuPriorityLease().set_expiry_after(LEASE_MAX_S)
    with closing(GpuYieldThrottle(stop_after(9))) as first:
        assert not first()
        assert GpuYieldThrottle(stop_after(9))()


def test_a_measurement_pauses_selfplay_and_matches():
    with pause_other_gpu_jobs():
        assert list(islice(SelfplayPauser().iter_ticks_with_pauses(repeat(["game"])), 3)) == [["game"], None, None]
        assert GpuYieldThrottle(stop_after(9))()
    assert not GpuYieldThrottle(stop_after(9))()


def test_a_lease_that_cannot_be_written_is_logged_once(monkeypatch, tmp_path, caplog, clock):
    monkeypatch.setenv(GPU_LEASES, str(tmp_path / "missing"))
    for _ in GpuPriorityLease().renew_per_batch(range(3)):
        clock.sleep(1)
    assert caplog.text.count("will not yield") == 1


def test_only_the_processes_within_the_quota_continue(clock):
    players = [SelfplayPauser().iter_ticks_with_pauses(repeat(["game"])) for _ in range(3)]
    assert all(next(player) for player in players)
    for _ in GpuPriorityLease().renew_per_batch(range(55), shared=True):
        clock.sleep(0.03)
    assert [bool(next(player)) for player in players] == [True, True, False]


class LaggingLoad:
    """The load as a driver reports it: that of the last whole period. Without a period, it reports none."""

    def __init__(self, period_s):
        self.period_s, self.busy_s, self.total_s = period_s, 0.0, 0.0
        self.percent = None if period_s is None else 100

    def add(self, seconds, busy_s):
        self.busy_s += busy_s
        self.total_s += seconds
        if self.period_s is not None and self.total_s >= self.period_s:
            self.percent, self.busy_s, self.total_s = 100 * self.busy_s / self.total_s, 0.0, 0.0


@pytest.mark.parametrize("period_s", [None, 1 / 6, 1])
@pytest.mark.parametrize("gpu_ms", [1, 3, 9, 500])
def test_the_quota_keeps_a_run_fast_and_its_gpu_busy(gpu_ms, period_s):
    """A step takes its core 8 ms, and each of 12 selfplay processes always has work for the GPU."""
    meter, noise, now, idle_s, steps = LaggingLoad(period_s), Random(1), 0.0, 0.0, 4000
    quota = SelfplayProcessQuota(lambda: meter.percent)
    for _ in range(steps):
        quota.record_training_step(now)
        step_s = max(noise.uniform(6, 10), gpu_ms * (1 + min(12, quota.processes))) / 1000
        step_idle_s = 0 if quota.processes else step_s - gpu_ms / 1000
        meter.add(step_s, step_s - step_idle_s)
        now += step_s
        idle_s += step_idle_s
    assert steps * max(8, gpu_ms) / 1000 / now >= 0.85
    assert idle_s / now <= 0.1


@pytest.mark.parametrize(("busy_percent", "is_paused"), [(45, False), (100, True), (None, True)])
def test_a_run_whose_core_varies_in_speed_pauses_others_only_on_a_busy_gpu(clock, busy_percent, is_paused):
    """On a shared host, a step takes between 13 and 21 ms for seconds on end, whatever the GPU does."""
    noise, pauses = Random(1), []
    lease = GpuPriorityLease(read_busy_percent=lambda: busy_percent)
    for step in lease.renew_per_batch(range(3000), shared=True):
        if step % 100 == 0:
            step_s = noise.uniform(0.013, 0.021)
        clock.sleep(step_s)
        if step > 300 and step % 30 == 0:
            pauses.append((lease.should_pause_slot(15), lease.is_held()))
    assert [any(kind) for kind in zip(*pauses, strict=True)] == [is_paused, is_paused]


def test_the_lease_of_a_fast_run_lapses_soon_also_after_a_long_break(clock):
    lease = GpuPriorityLease()
    for _ in lease.renew_per_batch(range(3)):
        clock.sleep(0.1)
    clock.sleep(1)
    assert not lease.is_held()
    lease.renew()
    lease.release()
    lease.renew()
    assert lease.is_held()
    lease.release()
    clock.sleep(100)
    lease.renew()
    clock.sleep(2)
    assert not lease.is_held()


def test_even_a_background_job_measures_only_after_the_others_have_paused(monkeypatch, clock):
    monkeypatch.setenv(BACKGROUND_JOB, "1")
    began = clock.now
    pauser = SelfplayPauser()
    with pause_other_gpu_jobs():
        assert clock.now - began == gpu_priority.DRAIN_S
        list(islice(pauser.iter_ticks_with_pauses(repeat([])), 2))
        assert pauser.is_paused


def test_a_match_gives_up_its_turn_without_resting_once_the_run_has_ended(clock):
    run = GpuPriorityLease()
    run.set_expiry_after(1)
    with closing(GpuYieldThrottle(lambda: False)) as first, closing(GpuYieldThrottle(stop_after(9))) as second:
        first()
        clock.sleep(2)
        began = clock.now
        first()
        first()
        assert clock.now - began == pytest.approx(gpu_priority.POLL_S, abs=1e-4)
        run.set_expiry_after(1)
        assert not second()


def test_a_match_that_cannot_take_turns_computes_anyway(caplog):
    GpuPriorityLease().set_expiry_after(LEASE_MAX_S)
    gpu_priority.gpu_lease_path(gpu_priority.TURN).mkdir()
    assert not GpuYieldThrottle(stop_after(9))()
    assert caplog.text.count("will not yield") == 1


def test_the_quota_grows_ever_faster_and_falls_by_one_until_its_credit_is_used_up(clock):
    quota = SelfplayProcessQuota()
    quota.record_training_step(clock.now)
    history = []
    for window_s in (9, 1, 1, 1, 1, 1, 1, 1.2, 3):
        for _ in range(WINDOW_STEPS):
            clock.sleep(window_s / WINDOW_STEPS)
            quota.record_training_step(clock.now)
        history.append(quota.processes)
    assert history == [0, 1, 2, 3, 5, 7, 10, 9, 6]
