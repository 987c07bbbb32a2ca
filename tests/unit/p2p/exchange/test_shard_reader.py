"""The process that reads shards is reused, and ended when it fails or is idle."""

import asyncio
from pathlib import Path

import pytest

from p2p.exchange import shard_reader
from p2p.exchange.shard_reader import IDLE_S, ShardReaderProcess
from ringrift_core.audit.reader_messages import ShardCheckRequest
from ringrift_core.errors import StorageError
from ringrift_core.storage import UnreadableError
from tests.support.system.virtual_time import run_virtual

QUERY = ShardCheckRequest(shard=Path("shard.npz"))


class FakeProcess:
    def __init__(self):
        self.stdin = self
        self.stdout = asyncio.StreamReader()
        self.response = b'{"games": 2}\n'
        self.is_running = True

    def write(self, line):
        assert ShardCheckRequest.model_validate_json(line) == QUERY

    async def drain(self):
        self.stdout.feed_data(self.response)

    async def kill(self):
        self.is_running = False


@pytest.fixture
def processes(monkeypatch):
    started = []

    async def start(*_, **_options):
        started.append(FakeProcess())
        return started[-1]

    monkeypatch.setattr(shard_reader, "start_child_async", start)
    monkeypatch.setattr(shard_reader, "kill_child", FakeProcess.kill)
    return started


def test_the_process_ends_when_it_is_idle_and_with_its_service(processes):
    async def scenario():
        reader = ShardReaderProcess()
        service = asyncio.create_task(reader.service.run(None))
        for pause_s in (IDLE_S - 1, IDLE_S - 1, IDLE_S + 1, 1):
            assert (await reader.query(QUERY)).games == 2
            await asyncio.sleep(pause_s)
        assert [process.is_running for process in processes] == [False, True]
        service.cancel()
        await asyncio.wait([service])
        assert not processes[1].is_running

    run_virtual(scenario())


@pytest.mark.parametrize(
    ("response", "patience_s", "error", "message"),
    [
        (b"garbage\n", None, StorageError, "Invalid JSON"),
        (b"", None, StorageError, "no answer"),
        (b"", 1, TimeoutError, None),
        (b'{"is_unreadable": true, "problem": "bad disk"}\n', None, UnreadableError, "bad disk"),
    ],
)
def test_a_query_without_a_valid_response_ends_the_process(processes, response, patience_s, error, message):
    async def scenario():
        reader = ShardReaderProcess()
        await reader.query(QUERY)
        processes[0].response = response
        with pytest.raises(error, match=message):
            await asyncio.wait_for(reader.query(QUERY), patience_s)

    run_virtual(scenario())
    assert processes[0].is_running == (error is UnreadableError)
