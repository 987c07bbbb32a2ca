"""The pool of workers for moves, with a child process that only echoes."""

import asyncio
import sys
from collections.abc import Awaitable, Callable

import pytest

from managers.serving import move_workers
from managers.serving.move_workers import RETRIES_MAX, ChampionCheckpoint, MoveWorkerPool
from managers.state.ports import BusyError
from ringrift_core.errors import StorageError
from tests.support.system.threadless_loop import loop_time, settle, threadless
from tests.unit.managers.serving.fake_worker import FakeWorkers

ECHO = r"""
import os, sys
read, write, nets = sys.stdin.buffer, sys.stdout.buffer, []
write.write(b"0 200 0\n"), write.flush()
for line in read:
    number, task, size = line.split()
    content = read.read(int(size))
    if content == b"crash":
        sys.exit(1)
    if content.startswith(b"/") and os.path.exists(content):  # crash once
        os.remove(content)
        sys.exit(1)
    if content == b"freeze":
        read.read()
    if task == b"cancel":
        nets.append(b"cancelled " + number)
    if task == b"net":
        nets.append(content.split()[1])
    if content != b"hang":
        told = sys.argv[3].encode() if content == b"index" else b" ".join(nets)
        write.write(b"%s 200 %d\n%s" % (number, len(told), told)), write.flush()
"""
OLD, NEW = (ChampionCheckpoint("hex8_2p", name, name.encode()) for name in ("old", "new"))


def with_worker(use: Callable[[MoveWorkerPool], Awaitable[None]], count: int = 1, *, on_demand: bool = False) -> None:
    async def run() -> None:
        workers = MoveWorkerPool(count, on_demand=on_demand, command=(sys.executable, "-S", "-c", ECHO))
        running = asyncio.ensure_future(workers.service.run(lambda: None))
        try:
            await use(workers)
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)

    asyncio.run(run())


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(move_workers, "PAUSE_S", 0.0)


def test_a_restarted_worker_keeps_the_index_that_selects_its_gpu():
    async def use(workers: MoveWorkerPool) -> None:
        for _ in range(3):
            async with asyncio.timeout(60):
                while len(workers.pids) < 2:  # noqa: ASYNC110 - no event says that all have started
                    await asyncio.sleep(0.01)
            assert {(await workers.request("move", b"index", game=game)).content for game in (0, 1)} == {b"0", b"1"}
            with pytest.raises(StorageError):
                await workers.request("move", b"crash")

    with_worker(use, 2)


def test_a_worker_is_sent_each_champion_once_and_again_after_it_has_failed():
    async def use(workers: MoveWorkerPool) -> None:
        told = [(await workers.request("move", b"", it)).content for it in (OLD, OLD, NEW, NEW)]
        assert told == [b"old", b"old", b"old new", b"old new"]
        with pytest.raises(StorageError, match="has stopped"):
            await workers.request("move", b"crash")
        assert ((await workers.request("move", b"", NEW)).content, workers.failures) == (b"new", 1 + RETRIES_MAX)

    with_worker(use)


def test_a_request_survives_its_worker(tmp_path):
    crash = tmp_path / "crash"
    crash.touch()

    async def use(workers: MoveWorkerPool) -> None:
        response = await workers.request("move", bytes(crash), NEW)
        assert (response.status, response.content, workers.failures) == (200, b"new", 1)

    with_worker(use)


def test_requests_beyond_the_limit_are_refused_and_a_worker_that_hangs_is_replaced(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(move_workers, "PENDING_MAX", 1)

    async def use(workers: MoveWorkerPool) -> None:
        with monkeypatch.context() as impatient:
            impatient.setattr(move_workers, "HANG_S", 0.1)
            impatient.setattr(move_workers, "RETRY_S", 0.1)
            hung, refused = await asyncio.gather(
                *(workers.request("move", b"hang") for _ in "ab"), return_exceptions=True
            )
        assert ("hung" in str(hung), type(refused)) == (True, BusyError)
        assert ((await workers.request("move", b"")).status, workers.failures) == (200, 1)

    with_worker(use)


def test_a_game_keeps_its_worker_unless_that_is_much_busier():
    async def use(workers: MoveWorkerPool) -> None:
        while len(workers.pids) < 2:  # noqa: ASYNC110 - the pool has no event for it
            await asyncio.sleep(0.01)
        await workers.request("move", b"", OLD, game=1)
        assert [(await workers.request("move", b"", game=it)).content for it in (0, 1, 2, 3)] == [b"", b"old"] * 2
        both = await asyncio.gather(*(workers.request("move", b"", game=1) for _ in "ab"))
        assert [it.content for it in both] == [b"old", b""]

    with_worker(use, 2)


def test_the_worker_of_a_node_runs_only_while_it_is_needed(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(move_workers, "IDLE_S", 0.05)

    async def use(workers: MoveWorkerPool) -> None:
        for champion in (OLD, NEW):
            assert (await workers.request("move", b"", champion)).content == champion.content
            while workers.pids:  # noqa: ASYNC110 - the pool has no event for it
                await asyncio.sleep(0.01)
        assert workers.failures == 0

    with_worker(use, on_demand=True)


def test_a_cancelled_request_is_cancelled_in_its_worker():
    async def use(workers: MoveWorkerPool) -> None:
        await workers.wait_until_ready()
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(workers.request("move", b"hang"), 0.01)
        assert (workers.open_requests, (await workers.request("move", b"")).content) == (0, b"cancelled 1")

    with_worker(use)


def test_a_hung_worker_is_replaced_even_if_every_caller_leaves(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(move_workers, "HANG_S", 0.1)

    async def use(workers: MoveWorkerPool) -> None:
        await workers.wait_until_ready()
        request = asyncio.create_task(workers.request("move", b"freeze"))
        await asyncio.sleep(0)
        request.cancel()
        async with asyncio.timeout(60):
            while not workers.failures:  # noqa: ASYNC110 - the pool has no event for it
                await asyncio.sleep(0.01)

    with_worker(use)


READY = b"0 200 0\n"


@pytest.fixture
def processes(monkeypatch):
    processes = FakeWorkers()
    monkeypatch.setattr(move_workers, "open_socket_process", processes.open)
    return processes


@threadless
async def test_a_nodes_worker_starts_on_request_without_a_gpu_and_ends_only_when_idle(processes, monkeypatch):
    monkeypatch.setattr(move_workers, "IDLE_S", 2 * move_workers.HANG_S)
    pool = MoveWorkerPool(1, on_demand=True, command=())
    service = asyncio.create_task(pool.service.run(lambda: None))
    await settle()
    assert not processes
    with pytest.raises(StorageError, match="still starting"):
        await pool.request("move", b"")
    (worker,) = processes
    assert worker.command == ("cpu", str(move_workers.NODE_NICE), "0")
    assert worker.variables == {"CUDA_VISIBLE_DEVICES": ""}

    request = asyncio.create_task(pool.request("move", b""))
    for response in (READY, b"1 200 2\nok"):
        await settle()
        worker.respond(response)
    assert await request == (200, b"ok")
    await asyncio.sleep(move_workers.HANG_S + 1)
    assert pool.pids == [1]
    await asyncio.sleep(move_workers.HANG_S)
    assert (pool.pids, len(processes), pool.failures) == ([], 1, 0)
    assert pool.service.stop_timeout_s > move_workers.END_S
    service.cancel()


@threadless
async def test_a_failed_worker_is_logged_with_its_log_file_and_restarted_after_a_pause(processes, monkeypatch, caplog):
    monkeypatch.setattr(move_workers, "PAUSE_S", 5)
    service = asyncio.create_task(MoveWorkerPool(1, log="moves.log").service.run(lambda: None))
    await settle()
    processes[0].abort()
    await asyncio.sleep(4)
    assert len(processes) == 1
    await asyncio.sleep(2)
    assert len(processes) == 2
    assert "worker 1 has failed; see moves.log" in caplog.text
    service.cancel()


@threadless
async def test_each_worker_adds_to_the_limit_of_waiting_requests(monkeypatch):
    monkeypatch.setattr(move_workers, "PENDING_MAX", 2)
    pool = MoveWorkerPool(2)
    errors = await asyncio.gather(*(pool.request("move", b"") for _ in range(5)), return_exceptions=True)
    assert [type(error) for error in errors] == [StorageError] * 4 + [BusyError]
    assert loop_time() == move_workers.WAIT_S
