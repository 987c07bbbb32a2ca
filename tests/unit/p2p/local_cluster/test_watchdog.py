"""The watchdog restarts a node that exits or falls silent, and stops it on a signal."""

import asyncio
import signal
import socket
from contextlib import nullcontext

import pytest

from p2p.local_cluster import watchdog
from p2p.local_cluster.watchdog import SETTLED_S, WatchdogTimeouts, run_with_watchdog
from p2p.node.shutdown_signals import ShutdownState
from tests.support.nodes.scripted_parts import RecordingDisplay
from tests.support.system.threadless_loop import run_threadless
from tests.unit.p2p.local_cluster.fake_processes import loop_monotonic

TIMEOUTS = WatchdogTimeouts(start_s=1000, silent_s=20, grace_s=30)


class Guard(RecordingDisplay):
    def __init__(self):
        super().__init__()
        self.stop = ShutdownState()

    def interrupt(self):
        self.stop.handle_signal(signal.SIGINT, self)

    def run(self, scenario, timeouts=TIMEOUTS):
        """Play a scenario from second 10 on, and return the watchdog's exit code."""

        async def main():
            tasks_before = asyncio.all_tasks()
            task = asyncio.create_task(run_with_watchdog(["--spot"], {"HOME": "/home"}, self, timeouts))
            await asyncio.sleep(10)
            await scenario()
            code = await asyncio.wait_for(task, 100)
            await asyncio.sleep(1)
            assert asyncio.all_tasks() == tasks_before
            return code

        return run_threadless(main())


@pytest.fixture
def guard(processes, monkeypatch):
    guard = Guard()
    monkeypatch.setattr(watchdog, "ShutdownState", lambda: guard.stop)
    monkeypatch.setattr(watchdog, "handle_stop_signals", lambda *_: nullcontext())
    monkeypatch.setattr(watchdog, "monotonic", loop_monotonic)
    return guard


def test_restarts_slow_down_until_a_node_has_run_for_long(guard, processes):
    async def scenario():
        for next_run_s in (10, 10, SETTLED_S + 10, 10):
            processes[-1].exit(3)
            await asyncio.sleep(next_run_s)
        processes[-1].exit(0)

    assert guard.run(scenario) == 0
    assert [processes[index + 1].started_at - processes[index].ended_at for index in range(4)] == [1, 2, 4, 1]
    assert guard.messages[1] == "the node exited with exit code 3; restarting it in 2 s"
    assert processes[0].command[-3:] == ("30", "p2p", "--spot")
    assert processes[0].environment.items() >= {"HOME": "/home", "WATCHDOG_USEC": "20000000"}.items()


@pytest.mark.parametrize(("report", "silence_s"), [(b"STATUS=loading", 1000), (b"READY=1", 20), (b"WATCHDOG=1", 20)])
def test_a_silent_node_is_killed_but_gets_longer_to_start(guard, processes, report, silence_s):
    async def scenario():
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as reports:
            reports.sendto(report, processes[0].environment["NOTIFY_SOCKET"])
        await asyncio.sleep(silence_s + 5)
        processes[1].exit(0)

    guard.run(scenario)
    assert processes[0].ended_at == 10 + silence_s
    assert f"not reported for {silence_s} s" in guard.messages[0]
    assert "signal SIGKILL" in guard.messages[1]


@pytest.mark.parametrize(("stop_s", "signals", "code", "ended_at"), [(2, 1, 0, 12), (99, 1, -9, 40), (99, 2, -9, 15)])
def test_a_stopping_node_is_killed_after_its_grace_or_a_second_signal(
    guard, processes, stop_s, signals, code, ended_at
):
    async def scenario():
        processes[0].stop_s = stop_s
        for _ in range(signals):
            guard.interrupt()
            await asyncio.sleep(5)

    assert guard.run(scenario) == code
    assert [process.ended_at for process in processes] == [ended_at]


def test_a_signal_between_two_runs_prevents_the_restart(guard, processes):
    async def scenario():
        processes[0].exit(3)
        await asyncio.sleep(0.5)
        guard.interrupt()

    assert guard.run(scenario, timeouts=None) == 130
    assert len(processes) == 1
