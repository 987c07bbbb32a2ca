"""LocalLauncher with real processes: reports, endings, limits, floods, and what is left after a kill -9 of the node."""

import asyncio
import logging
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Coroutine
from concurrent.futures import Executor, Future
from pathlib import Path
from typing import Any

import psutil
import pytest

from managers.jobs.local.job_process import LocalJobProcess
from managers.jobs.local.launcher import LocalLauncher, WatchdogAndLogSettings
from managers.jobs.local.orphans import RECORD_FILE, SPEC_FILE
from managers.jobs.local.process_group import OomKillDetector
from managers.state.ports import ExitCause, JobExit, JobMessage, JobProcess, Launcher, LaunchError, LaunchRequest
from ringrift_core.errors import InvariantError, RulesError, StorageError
from tests.killer import killed
from tests.support.system.waiting import DEADLINE_S, until, wait_until
from tests.tidy import ROOT

PYTHON = (sys.executable, "-I", "-S", "-c")
HANG_S = 100.0
DATED = len("2026-01-31 12:00:00 ")
HEAD = """
import json, os, signal, subprocess, sys, time
def say(event, **fields): print(json.dumps({"event": event, **fields}), flush=True)
def on_term(do): signal.signal(signal.SIGTERM, do)
"""
SLEEPING = "say('up'); time.sleep(600)"


class Node:
    """A launcher in a folder, and jobs that are small programs."""

    def __init__(self, folder: Path, program: str = SLEEPING, settings: WatchdogAndLogSettings | None = None) -> None:
        self.jobs, self.logs = folder / "jobs", folder / "logs"
        quick = WatchdogAndLogSettings(stop_s=0.2, sample_s=0.05)
        self.now = 0.0  # the launcher's clock, which only `advance_clock` moves
        self._checked = asyncio.Event()
        self.launcher = LocalLauncher(
            self.jobs,
            self.logs,
            settings or quick,
            command=(*PYTHON, HEAD + program),
            environment={"PATH": "/bin"},
            monotonic=lambda: self.now,
            get_hang_s=self._get_hang_s,
        )

    def _get_hang_s(self) -> float:
        self._checked.set()
        return HANG_S

    async def advance_clock(self, seconds: float) -> None:
        """Let time pass, and wait until the watchdog has checked a job."""
        self.now += seconds
        self._checked.clear()
        await self._checked.wait()

    async def start(
        self, name: str = "job", spec: bytes = b"{}", memory_bytes_max: int | None = None
    ) -> LocalJobProcess:
        order = LaunchRequest(name, 1, "selfplay", spec, self.jobs / name, memory_bytes_max=memory_bytes_max)
        return await self.launcher.start(order)


def run(work: Coroutine[Any, Any, Any]) -> Any:
    """To the end, within a deadline."""

    async def bounded() -> Any:
        async with asyncio.timeout(DEADLINE_S):
            return await work

    return asyncio.run(bounded())


async def read(child: JobProcess) -> list[JobMessage]:
    return [report async for report in child.reports()]


async def first(child: JobProcess) -> JobMessage:
    return await anext(child.reports())


def lived(
    folder: Path, program: str, settings: WatchdogAndLogSettings | None = None
) -> tuple[list[JobMessage], JobExit]:
    """The reports and the ending of one job."""

    async def work() -> tuple[list[JobMessage], JobExit]:
        node = Node(folder, program, settings)
        async with node.launcher:
            child = await node.start()
            return await read(child), await child.wait()

    found: tuple[list[JobMessage], JobExit] = run(work())
    return found


def gone(pid: int) -> bool:
    """No such process is alive; a zombie that its parent, the first process, has yet to reap is not."""
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE and psutil.Process(pid).ppid() != os.getpid()
    except psutil.NoSuchProcess:
        return True


def typed(launcher: LocalLauncher, child: LocalJobProcess) -> tuple[Launcher, JobProcess]:
    """mypy checks that the classes fit their protocols."""
    return launcher, child


def test_reports_arrive_in_order_and_other_lines_go_to_the_log(tmp_path: Path):
    program = """
print("library 2.0")
for number in range(100):
    say("shard", n=number)
print("warning", file=sys.stderr)
say("done", spec=json.load(open(sys.argv[1])), marked=len(os.environ["RINGRIFT_JOB_MARK"]))
sys.stdout.write('{"event": "cut')
"""
    reports, ending = lived(tmp_path, program)
    assert [report.get("n") for report in reports[:-1]] == list(range(100))
    assert reports[-1] == {"event": "done", "spec": {}, "marked": 32}
    assert (ending.cause, ending.code, ending.error) == (ExitCause.DONE, 0, "")
    assert ending.cpu_s > 0
    log = (tmp_path / "logs" / "job.log").read_text().splitlines()
    told = [line[DATED:] for line in log if line[:DATED].startswith("20")]
    assert told == [*(f"shard: n {number}" for number in range(100)), "done: marked 32"]
    printed = [line for line in log if not line.startswith("20")]
    assert sorted(printed) == sorted(["[fence 1]", "library 2.0", "warning", '{"event": "cut'])
    assert [path.name for path in (tmp_path / "jobs" / "job").iterdir()] == [SPEC_FILE]


@pytest.mark.parametrize(
    ("program", "cause", "code", "number", "error"),
    [
        ("sys.exit('noise\\nerror: no disk\\nnoise')", ExitCause.FAILED, 1, None, "no disk"),
        ("sys.exit(3)", ExitCause.FAILED, 3, None, "the process exited with code 3"),
        ("os.kill(os.getpid(), 11)", ExitCause.FAILED, None, 11, "the process crashed (SIGSEGV)"),
        ("os.kill(os.getpid(), 15)", ExitCause.KILLED, None, 15, "the process was killed with SIGTERM"),
        ("os.kill(os.getpid(), 9)", ExitCause.KILLED, None, 9, "the process was killed with SIGKILL"),
    ],
)
def test_how_a_job_ended(tmp_path: Path, program, cause, code, number, error):
    reports, ending = lived(tmp_path, program)
    assert reports == []
    assert (ending.cause, ending.code, ending.signal, ending.error) == (cause, code, number, error)


def test_a_job_that_the_kernel_ended_for_lack_of_memory_is_told_from_one_that_a_person_killed(tmp_path: Path):
    """The kernel's count is a file here: it raises the count, then it kills."""
    count = tmp_path / "oom_kill"
    count.write_text("0")

    async def work() -> JobExit:
        node = Node(tmp_path, f"open({str(count)!r}, 'w').write('1'); os.kill(os.getpid(), 9)")
        node.launcher._oom_detector = OomKillDetector(lambda: int(count.read_text() or 0))
        async with node.launcher:
            return await (await node.start()).wait()

    ending = run(work())
    assert ending.cause is ExitCause.KILLED
    assert ending.out_of_memory


@pytest.mark.parametrize(
    ("program", "out_of_memory"),
    [
        ("say('out_of_memory'); say('device_failed'); sys.exit(2)", True),
        ("sys.exit('error: out of memory: only words')", False),
        ("os.kill(os.getpid(), 9)", False),
    ],
)
def test_a_job_reports_a_lack_of_memory_by_an_event(tmp_path: Path, program, out_of_memory):
    assert lived(tmp_path, program)[1].out_of_memory is out_of_memory


def test_a_job_that_is_stopped_may_say_its_last_words(tmp_path: Path):
    async def work() -> tuple[list[JobMessage], JobExit]:
        node = Node(tmp_path, "signal.pthread_sigmask(0, [15]); say('up'); signal.sigwait([15]); say('stopped')")
        async with node.launcher:
            child = await node.start()
            assert await first(child) == {"event": "up"}
            await child.stop(10)
            return await read(child), await child.wait()

    reports, ending = run(work())
    assert reports == [{"event": "stopped"}]
    assert (ending.cause, ending.code) == (ExitCause.STOPPED, 0)


FAMILY = """
on_term(signal.SIG_IGN)
sleep = [sys.executable, "-I", "-S", "-c", "import signal, time; signal.signal(15, 1); print(1); time.sleep(600)"]
pids = [subprocess.Popen(sleep, env={}).pid, subprocess.Popen(sleep, start_new_session=True).pid]
say("up", pids=pids)
"""


@pytest.mark.parametrize(
    ("rest", "grace_s", "cause"),
    [
        ("time.sleep(600)", 0.2, ExitCause.STOPPED),
        ("time.sleep(600)", 0.0, ExitCause.STOPPED),
        ("", None, ExitCause.DONE),
    ],
)
def test_nothing_of_a_job_is_left_when_it_has_ended(tmp_path: Path, rest, grace_s, cause):
    """Neither of one that ignores SIGTERM nor of one that ends before its children."""

    async def work() -> None:
        node = Node(tmp_path, FAMILY + rest)
        async with node.launcher:
            child = await node.start()
            pids = (await first(child))["pids"]
            assert isinstance(pids, list)
            if grace_s is not None:
                assert not any(gone(pid) for pid in pids)
                await child.stop(grace_s)
            assert (await child.wait()).cause is cause
            await until(lambda: all(map(gone, [child.pid, *pids])))  # a killed process needs a core to exit

    run(work())


def test_leaving_the_launcher_ends_its_jobs(tmp_path: Path):
    async def work() -> list[LocalJobProcess]:
        node = Node(tmp_path)
        async with node.launcher:
            children = [await node.start(f"job-{number}") for number in range(3)]
            await first(children[0])
        with pytest.raises(InvariantError, match="not running"):
            await node.start()
        assert {(await child.wait()).cause for child in children} == {ExitCause.STOPPED}
        return children

    assert all(gone(child.pid) for child in run(work()))


class Sampled(Executor):
    """Answers at once."""

    def submit(self, *_given: Any, **_named: Any) -> Future[Any]:  # type: ignore[override]
        answer: Future[Any] = Future()
        answer.set_result({})
        return answer


@pytest.mark.parametrize("steps", range(6))
def test_a_launcher_that_is_left_while_a_sample_arrives_stops_watching(tmp_path: Path, monkeypatch, steps):
    async def work() -> None:
        node = Node(tmp_path, settings=WatchdogAndLogSettings(stop_s=0.2, sample_s=0.0))
        async with node.launcher:
            child = await node.start()
            monkeypatch.setattr(node.launcher, "_sampler", Sampled())
            sampling = asyncio.create_task(node.launcher._sample_usage([child.pid]))
            for _ in range(steps):
                await asyncio.sleep(0)
            if sampling.cancel():
                with pytest.raises(asyncio.CancelledError):
                    await sampling

    run(work())


def test_a_job_over_its_memory_is_ended_and_the_others_go_on(tmp_path: Path):
    program = """
say("up")
if b"eat" in open(sys.argv[1], "rb").read():
    eaten = b"x" * (64 << 20)
time.sleep(600)
"""

    async def work() -> None:
        node = Node(tmp_path, program)
        async with node.launcher:
            other = await node.start("other", memory_bytes_max=50 << 20)
            eater = await node.start("eater", b'["eat"]', 50 << 20)
            ending = await eater.wait()
            assert ending.cause is ExitCause.MEMORY
            assert "more than the 0.05 GB that jobs.memory_gb_max.selfplay allows" in ending.error
            assert 0 < other.usage().rss_bytes < 50 << 20
            assert not gone(other.pid)

    run(work())


@pytest.mark.parametrize("beats", ["0", "number"])
def test_a_job_without_a_sign_of_work_is_hanging(tmp_path: Path, beats):
    program = f"""
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
for number in range(4):
    say("alive", beats={beats})
    signal.sigwait([signal.SIGUSR1])
"""

    async def work() -> JobExit:
        node = Node(tmp_path, program)
        async with node.launcher:
            child = await node.start()
            async for _ in child.reports():
                if child.is_ending:
                    break
                await node.advance_clock(0.4 * HANG_S)
                child.group.signal(signal.SIGUSR1)
            return await child.wait()

    ending = run(work())
    if beats == "0":
        assert (ending.cause, ending.error) == (
            ExitCause.HANG,
            "the job showed no activity for 100 seconds (jobs.hang_seconds)",
        )
    else:
        assert ending.cause is ExitCause.DONE


def test_a_job_whose_reader_is_slow_waits_and_is_not_hanging(tmp_path: Path):
    async def work() -> None:
        node = Node(tmp_path, "for number in range(4000): say('shard', n=number, text='x' * 100)")
        async with node.launcher:
            child = await node.start()
            await until(lambda: child._activity._waiting)
            await node.advance_clock(2 * HANG_S)
            assert not child.exited.done()
            assert [report["n"] for report in await read(child)] == list(range(4000))
            assert (await child.wait()).cause is ExitCause.DONE

    run(work())


def test_floods_fill_neither_the_memory_nor_the_disk(tmp_path: Path):
    program = """
import threading
def flood(): [sys.stderr.write("e" * 99 + "\\n") for _ in range(30000)]
thread = threading.Thread(target=flood); thread.start()
for number in range(20000): print('{"event": "progress", "n": %d}' % number)
print("x" * 3000000)
say("shard")
thread.join()
sys.exit("error: too much")
"""

    async def work() -> tuple[list[JobMessage], JobExit]:
        node = Node(tmp_path, program, WatchdogAndLogSettings(log_bytes_max=200_000))
        async with node.launcher:
            child = await node.start()
            ending = await child.wait()
            assert len(child._queue._reports) == 2
            return await read(child), ending

    reports, ending = run(work())
    assert reports == [{"event": "progress", "n": 19999}, {"event": "shard"}]
    assert (ending.cause, ending.error) == (ExitCause.FAILED, "too much")
    assert sum(path.stat().st_size for path in (tmp_path / "logs").iterdir()) <= 200_000 + (64 << 10)


def test_a_full_disk_costs_the_log_and_not_the_job(tmp_path: Path, caplog):
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs" / "job.log").symlink_to("/dev/full")
    with caplog.at_level(logging.WARNING):
        reports, ending = lived(tmp_path, "for _ in range(100): print('noise', flush=True)\nsay('done')")
    assert reports == [{"event": "done"}]
    assert ending.cause is ExitCause.DONE
    assert [record.getMessage() for record in caplog.records] == [
        f"{tmp_path / 'logs' / 'job.log'}: No space left on device; the job continues, but its log has a gap"
    ]


def test_a_job_that_cannot_be_started_is_an_error_and_leaves_no_record(tmp_path: Path):
    async def work() -> None:
        node = Node(tmp_path)
        async with LocalLauncher(node.jobs, node.logs, command=["/nowhere/python"]) as launcher:
            with pytest.raises(LaunchError, match="/nowhere/python: cannot be started"):
                await launcher.start(LaunchRequest("job", 1, "selfplay", b"", node.jobs / "job"))
            assert not (node.jobs / "job" / RECORD_FILE).exists()
        node.jobs.rename(tmp_path / "old")
        node.jobs.write_text("a file stands here")
        async with node.launcher:
            with pytest.raises(StorageError, match="cannot be written"):
                await node.start()
            with pytest.raises(InvariantError, match="is not in"):
                await node.launcher.start(LaunchRequest("job", 1, "selfplay", b"", tmp_path))

    run(work())


def test_a_job_runs_once_at_a_time(tmp_path: Path):
    async def work() -> None:
        node = Node(tmp_path)
        async with node.launcher:
            child = await node.start()
            with pytest.raises(RulesError, match="is already running here"):
                await node.start()
            with pytest.raises(RulesError, match="sweep before"):
                await node.launcher.sweep()
            await child.stop(0)
            await (await node.start()).stop(0)
            assert await node.launcher.sweep() == []

    run(work())


def test_a_start_that_is_cancelled_leaves_no_process(tmp_path: Path, monkeypatch):
    popen, begun, go_on = subprocess.Popen, threading.Event(), threading.Event()
    started: list[int] = []

    def slow(*given: Any, **named: Any) -> Any:
        begun.set()
        assert go_on.wait(DEADLINE_S)
        process = popen(*given, **named)
        started.append(process.pid)
        return process

    async def work() -> None:
        node = Node(tmp_path)
        async with node.launcher:
            monkeypatch.setattr(subprocess, "Popen", slow)
            starting = asyncio.create_task(node.start())
            await asyncio.to_thread(begun.wait, DEADLINE_S)
            starting.cancel()
            with pytest.raises(asyncio.CancelledError):
                await starting
            go_on.set()
            monkeypatch.undo()
            await (await node.start("other")).stop(0)

    run(work())
    assert len(started) == 1
    wait_until(lambda: gone(started[0]))
    wait_until(lambda: not any(thread.name == "launcher-abandon" for thread in threading.enumerate()))


def test_the_event_loop_starts_nothing_waits_for_nothing_and_writes_nothing(tmp_path: Path, monkeypatch):
    calls: set[str] = set()

    def elsewhere(module: Any, name: str) -> None:
        do = getattr(module, name)

        def watched(*given: Any, **named: Any) -> Any:
            assert threading.current_thread() is not threading.main_thread(), name
            calls.add(name)
            return do(*given, **named)

        monkeypatch.setattr(module, name, watched)

    async def work() -> None:
        node = Node(tmp_path, "print('noise'); " + SLEEPING)
        async with node.launcher:
            for module, name in ((os, "fsync"), (os, "waitid"), (os, "wait4"), (os, "waitpid"), (Path, "open")):
                elsewhere(module, name)
            elsewhere(subprocess, "Popen")
            elsewhere(psutil, "pids")
            child = await node.start()
            await first(child)
            await child.stop(0.1)
            assert (await child.wait()).cause is ExitCause.STOPPED
            await node.launcher.sweep()

    run(work())
    assert calls == {"fsync", "waitid", "wait4", "open", "Popen", "pids"}


def test_whenever_a_node_is_killed_the_next_one_finds_what_its_job_left(tmp_path: Path):
    lives, end = killed("launcher", tmp_path)
    assert end["faults"] == []
    assert len([life for life in lives if life["before"]]) >= 4  # the others die at a time, too early on a busy machine


def test_a_sweep_that_knows_only_written_numbers_is_noticed(tmp_path: Path):
    _, end = killed("launcher", tmp_path, "--planted", "numbers")
    assert any("processes are left after the sweep" in fault for fault in end["faults"])


def test_a_job_takes_the_place_of_what_an_earlier_attempt_left(tmp_path: Path):
    """A node that was killed and has not swept: the record is not overwritten before its process is gone."""
    script = (
        "import asyncio, os, sys; from pathlib import Path; from tests.e2e.jobs.test_launcher import Node\n"
        "async def work():\n    node = Node(Path(sys.argv[1]), 'on_term(signal.SIG_IGN); time.sleep(600)')\n"
        "    async with node.launcher:\n        print((await node.start()).pid, flush=True); os.kill(os.getpid(), 9)\n"
        "asyncio.run(work())"
    )
    done = subprocess.run(
        [sys.executable, "-c", script, str(tmp_path)], cwd=ROOT, stdout=subprocess.PIPE, timeout=DEADLINE_S, check=False
    )
    assert done.returncode == -signal.SIGKILL
    assert not gone(int(done.stdout))

    async def work() -> None:
        node = Node(tmp_path)
        async with node.launcher:
            await node.start()
            assert gone(int(done.stdout))

    run(work())


def test_a_real_job_says_what_is_wrong_with_its_spec(tmp_path: Path):
    async def work() -> JobExit:
        async with LocalLauncher(tmp_path / "jobs", tmp_path / "logs") as launcher:
            order = LaunchRequest("real", 7, "selfplay", b'{"game": "chess_2p"}', tmp_path / "jobs" / "real")
            return await (await launcher.start(order)).wait()

    ending = run(work())
    assert (ending.cause, ending.code) == (ExitCause.FAILED, 2)
    assert ending.error.startswith("unknown game 'chess_2p'; choose one of ")
