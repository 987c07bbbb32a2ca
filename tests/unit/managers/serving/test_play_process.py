"""The process for games is started when it is needed, ended when it is idle, and replaced when it fails."""

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.serving import play_process
from managers.serving.play_process import PlayProcessClient
from ringrift_core.errors import StorageError
from tests.support.system.threadless_loop import loop_time, settle, threadless
from tests.support.system.waiting import DEADLINE_S
from tests.unit.managers.serving.fake_worker import FakeWorkers

ECHO = """
import json, os, sys, time
for line in sys.stdin.buffer:
    asked = json.loads(line)
    if asked["do"] == "die":
        os._exit(3)
    if asked["do"] == "hang":
        time.sleep(100)
    content = json.dumps([asked["do"], os.getpid(), sys.argv[1]]).encode()
    os.write(1, b"200 %d\\n%s" % (len(content), content))
"""


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(play_process, "CHECK_S", 0.1)
    monkeypatch.setattr(play_process, "END_S", 0.5)


@asynccontextmanager
async def running(logs: Path) -> AsyncIterator[PlayProcessClient]:
    play = PlayProcessClient({"node": "n1"}, logs, (sys.executable, "-c", ECHO))
    task = asyncio.ensure_future(play.service.run(lambda: None))
    try:
        yield play
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def until_ended(play: PlayProcessClient) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while play.pid is not None:  # noqa: ASYNC110 - nothing tells
            await asyncio.sleep(0.02)


def test_questions_are_answered_in_order_by_one_process(tmp_path: Path):
    async def run() -> None:
        async with running(tmp_path) as play:
            assert play.pid is None
            answers = await asyncio.gather(*(play.request(f"{number}") for number in range(20)))
            said = [json.loads(answer.content) for answer in answers]
            assert [it[0] for it in said] == [f"{number}" for number in range(20)]
            assert {it[1] for it in said} == {play.pid}
            assert json.loads(said[0][2]) == {"node": "n1"}
        assert play.pid is None

    asyncio.run(run())


def test_an_idle_process_is_ended_and_the_next_question_starts_another(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(play_process, "IDLE_S", 0.1)

    async def run() -> None:
        async with running(tmp_path) as play:
            await play.request("games")
            first = play.pid
            await until_ended(play)
            await play.request("games")
            assert play.pid not in {None, first}
            await play.request("state")  # a game in play: people take their time
            await asyncio.sleep(0.5)
            assert play.pid is not None

    asyncio.run(run())


@pytest.mark.parametrize(("what", "message"), [("die", "failed; try again"), ("hang", "hung and was restarted")])
def test_a_process_that_fails_is_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, what: str, message: str):
    async def run() -> None:
        async with running(tmp_path) as play:
            waiting = [asyncio.ensure_future(play.request(it)) for it in (what, "games")]
            await asyncio.sleep(0)  # the requests begin with the real time limit
            with monkeypatch.context() as impatient:
                if what == "hang":
                    impatient.setattr(play_process, "HANG_S", 0.1)
                errors = await asyncio.gather(*waiting, return_exceptions=True)
            for error in errors:
                assert isinstance(error, StorageError)
                assert message in str(error)
            assert (await play.request("games")).status == 200

    asyncio.run(run())


def test_who_stops_waiting_takes_no_other_answer_away(tmp_path: Path):
    async def run() -> None:
        async with running(tmp_path) as play:
            gone = asyncio.ensure_future(play.request("first"))
            await asyncio.sleep(0)
            gone.cancel()
            assert json.loads((await play.request("second")).content)[0] == "second"

    asyncio.run(run())


@pytest.fixture
def processes(monkeypatch):
    processes = FakeWorkers()
    monkeypatch.setattr(play_process, "open_socket_process", processes.open)
    monkeypatch.setattr(play_process, "time", SimpleNamespace(monotonic=lambda: 1000 + loop_time()))
    monkeypatch.setattr(play_process, "CHECK_S", 20)
    return processes


@threadless
async def test_a_process_hangs_only_if_a_single_response_takes_too_long(processes, tmp_path, monkeypatch):
    monkeypatch.setattr(play_process, "IDLE_S", 1)
    async with running(tmp_path) as play:
        requests = asyncio.gather(play.request("games"), play.request("games"))
        for _ in range(2):
            await asyncio.sleep(0.7 * play_process.HANG_S)
            processes[0].respond(b"200 2\nok")
        assert await requests == [(200, b"ok")] * 2
        with pytest.raises(StorageError, match="hung"):
            await play.request("games")


@threadless
async def test_a_game_in_progress_keeps_the_process_longer_than_the_archive_does(processes, tmp_path):
    async with running(tmp_path) as play:
        requests = asyncio.gather(play.request("state"), play.request("games"))
        await settle()
        processes[0].respond(b"200 0\n" * 2)
        await requests
        await asyncio.sleep(2 * play_process.IDLE_S)
        assert play.pid == 1


@threadless
async def test_requests_fail_at_once_without_a_process_beyond_the_limit_and_at_shutdown(
    processes, tmp_path, monkeypatch
):
    monkeypatch.setattr(play_process, "WAITING_MAX", 1)
    processes.can_start = False
    async with running(tmp_path) as play:
        with pytest.raises(StorageError, match="no memory"):
            await play.request("games")
        processes.can_start = True
        waiting = asyncio.create_task(play.request("games"))
        await settle()
        with pytest.raises(StorageError, match="too many"):
            await play.request("games")
    with pytest.raises(StorageError, match="shutting down"):
        await waiting
