"""The launcher and its jobs on virtual time, with real pipes and files but simulated processes."""

import asyncio
import json
import os
from concurrent.futures import Future
from signal import SIGKILL, SIGTERM
from types import SimpleNamespace

import pytest

from managers.jobs.local import launcher as launcher_module
from managers.jobs.local import orphans
from managers.jobs.local.job_process import REAP_S
from managers.jobs.local.launcher import LocalLauncher, WatchdogAndLogSettings
from managers.jobs.local.process_group import JOB_MARK_VAR, OomKillDetector, ProcessExit, ProcessUsage
from managers.jobs.reports import REPORT_BYTES_MAX, UNREAD_MAX
from managers.state.ports import ExitCause, JobExit, JobUsage, LaunchError, LaunchRequest, LeftoverJob
from ringrift_core.errors import InvariantError, PreconditionError, StorageError
from tests.support.system.threadless_loop import InlineExecutor, loop_time, settle, threadless

SETTINGS = WatchdogAndLogSettings(hang_s=25, stop_s=3, sample_s=10, logs_max=1)


class FakeGroup:
    """A process that prints and exits as the test says, and dies of any signal that it does not ignore."""

    def __init__(self, arguments, environment, adopted):
        self.arguments = arguments
        self.environment = environment
        self.adopted = adopted
        self.pid = os.getpid()
        self.stdout, self.output = open_pipe()
        self.stderr, self.errors = open_pipe()
        self.ignored_signals = set()
        self.status = Future()
        self.is_reaped = False

    def exit(self, status):
        self.output.close()
        self.errors.close()
        self.status.set_result(status)

    def signal(self, number):
        if not self.status.done() and number not in self.ignored_signals:
            self.exit(-number)

    def wait(self):
        self.is_reaped = True
        return ProcessExit(self.status.result(timeout=0), cpu_s=2.0)

    def close(self):
        for pipe in (self.stdout, self.stderr, self.output, self.errors):
            pipe.close()


def open_pipe():
    reader, writer = os.pipe()
    return os.fdopen(reader, "rb", buffering=0), os.fdopen(writer, "wb", buffering=0)


class FakeSystem:
    """Processes, threads and the kernel's counters, as a launcher sees them."""

    def __init__(self, root):
        self.root = root
        self.group = None  # the latest
        self.usage = ProcessUsage(100, 1.0)
        self.oom_kills = 0
        self.leftovers = []
        self.executors = []
        self.can_start_threads = True
        self.can_start_processes = True

    def launcher(self, **options):
        return LocalLauncher(self.root / "jobs", self.root / "logs", SETTINGS, monotonic=loop_time, **options)

    def request(self, name="j1", folder="jobs/j1", **options):
        return LaunchRequest(name, 7, "selfplay", b'{"seed": 1}', self.root / folder, **options)

    def start_group(self, *args):
        assert list(self.root.glob("jobs/*/job.json")), "a node killed now could not find the process"
        if not self.can_start_processes:
            raise LaunchError("too many processes")
        self.group = FakeGroup(*args)
        return self.group

    def create_executor(self, *_args, **_options):
        self.executors.append(InlineExecutor())
        return self.executors[-1]

    def create_reaper(self, target, args, **_options):
        def start():
            if not self.can_start_threads:
                raise RuntimeError("can't start new thread")
            self.group.status.add_done_callback(lambda _: target(*args))

        return SimpleNamespace(start=start)

    def kill_orphans(self, folders, _grace_s):
        return [job for job in self.leftovers if self.root / "jobs" / job.name in folders]


@pytest.fixture
def system(tmp_path, monkeypatch):
    system = FakeSystem(tmp_path)
    detector = OomKillDetector(lambda: system.oom_kills, loop_time)
    monkeypatch.setattr(launcher_module, "ProcessGroup", system.start_group)
    monkeypatch.setattr(launcher_module, "ThreadPoolExecutor", system.create_executor)
    monkeypatch.setattr(launcher_module, "threading", SimpleNamespace(Thread=system.create_reaper))
    monkeypatch.setattr(launcher_module, "OomKillDetector", lambda: detector)
    monkeypatch.setattr(launcher_module, "sample_job_usage", lambda pids: dict.fromkeys(pids, system.usage))
    monkeypatch.setattr(orphans, "kill_orphaned_jobs", system.kill_orphans)
    return system


@threadless
async def test_a_job_has_a_record_while_it_runs_and_ends_with_its_launcher(system, tmp_path):
    folder = tmp_path / "jobs/j1"
    async with system.launcher(command=["play"], environment={"COLOR": "red"}) as launcher:
        job = await launcher.start(system.request())
        record = json.loads((folder / "job.json").read_text())
        assert system.group.arguments == ["play", str(folder / "spec.json")]
        assert system.group.environment["COLOR"] == "red"
        assert (folder / "spec.json").read_text() == '{"seed": 1}'
        assert (record["pid"], record["mark"]) == (job.pid, system.group.environment[JOB_MARK_VAR])

    assert await job.wait() == JobExit(ExitCause.STOPPED, None, SIGTERM, "", 2.0)
    assert not (folder / "job.json").exists()
    assert all(executor.is_shut_down for executor in system.executors)
    with pytest.raises(InvariantError, match="not running"):
        await launcher.start(system.request())
    assert system.group is job.group


@threadless
async def test_reports_reach_the_reader_and_all_output_reaches_the_log(system, tmp_path):
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs/old1.log").touch()
    (tmp_path / "logs/old2.log").touch()
    async with system.launcher() as launcher:
        job = await launcher.start(system.request())
        for _ in range(REPORT_BYTES_MAX // 8192 + 1):
            system.group.output.write(b"x" * 8192)
            await settle()
        system.group.output.write(b'\nchatter\n{"event": "done", "games": 3}')
        system.group.errors.write(b"error: no disk")
        system.group.exit(2)
        assert [report async for report in job.reports()] == [{"event": "done", "games": 3}]
        assert await job.wait() == JobExit(ExitCause.FAILED, 2, None, "no disk", 2.0)
        assert job.is_ending

    log = (tmp_path / "logs/j1.log").read_text()
    for text in ("[fence 7]\n", "x... [this line is too long]\n", "chatter\n", "done: games 3\n", "error: no disk"):
        assert text in log
    assert len(list(tmp_path.glob("logs/old*"))) == 1


@threadless
async def test_a_name_and_a_folder_belong_to_one_job_at_a_time(system):
    async with system.launcher() as launcher:
        job, twin, sweep = await asyncio.gather(
            launcher.start(system.request()), launcher.start(system.request()), launcher.sweep(), return_exceptions=True
        )
        assert isinstance(twin, PreconditionError)
        assert isinstance(sweep, PreconditionError)
        with pytest.raises(PreconditionError, match="already running"):
            await launcher.start(system.request(folder="jobs/other"))
        with pytest.raises(PreconditionError, match="another job"):
            await launcher.start(system.request(name="other"))
        with pytest.raises(PreconditionError, match="while jobs are running"):
            await launcher.sweep()
        with pytest.raises(InvariantError, match="is not in"):
            await launcher.start(system.request(name="other", folder="outside"))

        await job.stop(1)
        assert await launcher.start(system.request()) is not job


@threadless
async def test_a_job_does_not_start_beside_a_surviving_earlier_attempt(system):
    system.leftovers = [LeftoverJob("j1", 6, (41,), ended=False)]
    async with system.launcher() as launcher:
        assert await launcher.sweep() == []
        with pytest.raises(LaunchError, match="earlier attempt cannot be stopped"):
            await launcher.start(system.request())
        assert await launcher.sweep() == system.leftovers


@threadless
async def test_a_sweep_fails_if_the_jobs_folder_cannot_be_read(system, tmp_path):
    (tmp_path / "jobs").touch()
    with pytest.raises(StorageError, match="cannot be read"):
        await system.launcher().sweep()


@threadless
async def test_a_failed_start_leaves_no_process(system, tmp_path):
    system.can_start_processes = False
    system.can_start_threads = False
    async with system.launcher() as launcher:
        with pytest.raises(LaunchError, match="too many processes"):
            await launcher.start(system.request())
        assert not (tmp_path / "jobs/j1/job.json").exists()

        system.can_start_processes = True
        with pytest.raises(LaunchError, match="cannot start a thread"):
            await launcher.start(system.request())
    assert system.group.status.result(timeout=0) == -SIGKILL
    assert system.group.is_reaped
    assert system.group.stdout.closed


@threadless
async def test_a_job_that_starts_while_the_launcher_closes_is_killed(system):
    launcher = system.launcher()
    with pytest.raises(InvariantError, match="not running"):
        await launcher.start(system.request())
    async with launcher:
        starting = asyncio.create_task(launcher.start(system.request()))
        await asyncio.sleep(0)

    with pytest.raises(InvariantError, match="not running"):
        await starting
    assert system.group.status.result(timeout=0) == -SIGKILL
    assert system.group.stdout.closed


@threadless
async def test_a_cancelled_start_leaves_no_process(system, monkeypatch):
    def inline_thread(target, args, **_options):
        return SimpleNamespace(start=lambda: target(*args))

    monkeypatch.setattr(launcher_module, "threading", SimpleNamespace(Thread=inline_thread))
    async with system.launcher() as launcher:
        starting = asyncio.create_task(launcher.start(system.request()))
        await asyncio.sleep(0)
        starting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await starting
    assert system.group.is_reaped
    assert system.group.stdout.closed


@threadless
async def test_a_job_over_its_memory_limit_is_killed_without_grace(system):
    async with system.launcher() as launcher:
        job = await launcher.start(system.request(memory_bytes_max=500))
        system.usage = ProcessUsage(500, 9.0)
        await asyncio.sleep(11)
        assert job.usage() == JobUsage(500, 9.0, 11)

        system.usage = ProcessUsage(501, 4.0)
        job_exit = await job.wait()
    assert (job_exit.cause, job_exit.signal, job_exit.cpu_s, loop_time()) == (ExitCause.MEMORY, SIGKILL, 9.0, 20)


@pytest.mark.parametrize(("get_hang_s", "stopped_at"), [(None, 50), (lambda: 45, 70)])
@threadless
async def test_a_silent_job_is_stopped_then_killed_and_counts_as_hung(system, get_hang_s, stopped_at):
    async with system.launcher(get_hang_s=get_hang_s) as launcher:
        job = await launcher.start(system.request())
        system.group.ignored_signals = {SIGTERM}
        await asyncio.sleep(20)
        system.group.output.write(b'{"event": "ready"}\n')
        await asyncio.sleep(stopped_at - 19)
        await job.stop(100)
        job_exit = await job.wait()
    assert (job_exit.cause, job_exit.signal, loop_time()) == (ExitCause.HANG, SIGKILL, stopped_at + 3)


@threadless
async def test_a_job_that_waits_for_its_reader_is_not_silent_and_loses_no_report(system):
    async with system.launcher() as launcher:
        job = await launcher.start(system.request())
        system.group.output.write(b'{"event": "shard"}\n' * (UNREAD_MAX + 1))
        await asyncio.sleep(40)
        assert job.usage().silent_s == 0

        reports = job.reports()
        await anext(reports)
        await asyncio.sleep(5)
        assert job.usage().silent_s == 5

        system.group.output.write(b'{"event": "done"}\n')
        system.group.exit(0)
        await job.wait()
        assert [report["event"] async for report in reports] == ["shard"] * UNREAD_MAX + ["done"]


@pytest.mark.parametrize(
    ("oom_kills", "delay_s", "output", "status", "is_out_of_memory"),
    [
        (1, 0, b"", -SIGKILL, True),
        (0, 0, b"", -SIGKILL, False),
        (1, 24, b"", -SIGKILL, False),
        (1, 0, b"", 1, False),
        (0, 0, b'{"event": "out_of_memory"}\n', 1, True),
    ],
)
@threadless
async def test_a_job_ran_out_of_memory_if_it_says_so_or_the_kernel_just_killed_it(
    system, oom_kills, delay_s, output, status, is_out_of_memory
):
    async with system.launcher() as launcher:
        job = await launcher.start(system.request())
        system.oom_kills += oom_kills
        await asyncio.sleep(delay_s)
        system.group.output.write(output)
        system.group.exit(status)
        assert (await job.wait()).out_of_memory is is_out_of_memory


@threadless
async def test_a_launcher_closes_although_a_process_survives_sigkill(system, tmp_path, caplog):
    async with system.launcher() as launcher:
        job = await launcher.start(system.request())
        system.group.ignored_signals = {SIGTERM, SIGKILL}

    job_exit = await job.wait()
    assert (job_exit.cause, job_exit.error) == (ExitCause.STOPPED, "the node stopped before this job finished")
    assert loop_time() == 3 + REAP_S
    assert "still running after SIGKILL" in caplog.text
    assert (tmp_path / "jobs/j1/job.json").exists()


@threadless
async def test_the_fork_server_knows_of_jobs_forks_them_and_ends_with_the_launcher(system):
    history = []
    client = SimpleNamespace(
        maintain=lambda has_jobs: history.append("busy" if has_jobs else "idle"),
        fork=lambda _spec, _environment: "a fork",
        stop=lambda: history.append("stopped"),
    )
    async with system.launcher(fork_client=client) as launcher:
        await asyncio.sleep(1)
        await launcher.start(system.request())
        await asyncio.sleep(10)
    assert system.group.adopted == "a fork"
    assert history[:3] == ["idle", "busy", "stopped"]
    assert loop_time() == 11
