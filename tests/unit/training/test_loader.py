"""Prefetching and the loaders' protocol on blocks in memory. A loader runs in a thread here, over real pipes."""

import io
import os
import subprocess
import threading
from contextlib import ExitStack, nullcontext
from dataclasses import replace
from itertools import islice
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from ringrift_core.errors import StorageError, TrainingError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.training import loader
from ringrift_core.training.loading import batch_feed, batch_stream
from ringrift_core.training.loading.batch_feed import PREFETCH_BATCHES, prefetched_batches
from ringrift_core.training.loading.batch_stream import SampleStream, ShuffledBlock, StreamCursor
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from ringrift_core.training.process_rank import Rank
from tests.support.builders.training_shards import KEY, all_samples, build_stream, games, shard
from tests.support.system.threadless_loop import InlineExecutor
from tests.support.system.waiting import DEADLINE_S
from tests.unit.training.loading.test_batch_feed import assert_same, taken

BATCH = 4


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    folder = tmp_path_factory.mktemp("data")
    shard(folder, games()[:3])
    return build_stream(folder, batch=BATCH), all_samples(folder)


@pytest.fixture
def blocks(data, monkeypatch):
    """A window of three blocks. `sizes` has their numbers of batches, or errors to raise."""
    stream, samples = data
    window = SimpleNamespace(sizes=[4, 0, 2], threads=[], open=lambda **changes: replace(stream, **changes))

    def load_block(_stream, cursor):
        window.threads.append(threading.current_thread())
        size = window.sizes[cursor.block]
        if isinstance(size, Exception):
            raise size
        draws = np.random.default_rng([cursor.epoch, cursor.block]).integers(len(samples), size=size * BATCH)
        return ShuffledBlock(samples, draws, BATCH)

    monkeypatch.setattr(batch_stream, "SEGMENT_SAMPLES", 1)
    monkeypatch.setattr(batch_stream, "BLOCK_CELLS", 1)
    monkeypatch.setattr(batch_stream, "BLOCK_BATCHES", 1)
    monkeypatch.setattr(SampleStream, "load_block", load_block)
    return window


class LoaderThread(threading.Thread):
    """Stands in for the Popen of a loader. It ends when its pipes are closed."""

    def __init__(self, command, *, stderr, **_):
        super().__init__(daemon=True)
        acks_in, acks_out = os.pipe()
        slots_in, self.slots_out = os.pipe()
        self.stdin = io.FileIO(acks_out, "w")
        self.stdout = io.FileIO(slots_in)
        inherited = [os.dup(int(descriptor)) for descriptor in command[-3:]]
        self.files = ExitStack()
        for descriptor in (*inherited, self.slots_out):
            self.files.callback(os.close, descriptor)
        self.sys = SimpleNamespace(argv=["loader", *inherited], exit=None)
        self.sys.stdin = self.files.enter_context(io.FileIO(acks_in))
        self.sys.stderr = self.files.enter_context(os.fdopen(os.dup(stderr), "w"))
        self.returncode = None
        self.start()

    def run(self):
        with self.files:
            self.returncode = loader.main()

    def kill(self):
        self.stdin.close()
        self.stdout.close()

    def wait(self, timeout=None):
        return self.returncode


class SysOfThread:
    def __getattr__(self, name):
        return getattr(threading.current_thread().sys, name)


@pytest.fixture
def loaders(monkeypatch, blocks):
    """The loaders that the test starts; each has only two slots."""
    started = []

    def start(command, **options):
        started.append(LoaderThread(command, **options))
        return started[-1]

    own_stdout = {"dup": lambda _: threading.current_thread().slots_out, "dup2": lambda *_: None}
    monkeypatch.setattr(batch_feed, "subprocess", SimpleNamespace(**vars(subprocess) | {"Popen": start}))
    monkeypatch.setattr(batch_feed, "SILENT_S", DEADLINE_S)
    monkeypatch.setattr(loader, "os", SimpleNamespace(**vars(os) | own_stdout))
    monkeypatch.setattr(loader, "sys", SysOfThread())
    monkeypatch.setattr(loader, "exit_with_parent", lambda _: None)
    monkeypatch.setattr(loader, "PREFETCH_BYTES", 1)
    yield started
    for thread in started:
        thread.join(DEADLINE_S)
        assert not thread.is_alive()


@pytest.mark.parametrize(("cursor", "rank"), [(StreamCursor(), Rank()), (StreamCursor(1, 0, 3), Rank(1, 2))])
def test_prefetching_changes_neither_the_batches_nor_the_cursors_that_a_run_saves(blocks, cursor, rank):
    count = 2 * PREFETCH_BATCHES + 1
    expected = taken(blocks.open(cursor=cursor), 0, count, rank)
    assert set(blocks.threads) == {threading.current_thread()}
    blocks.threads.clear()
    assert_same(expected, taken(blocks.open(cursor=cursor, threads=2), 0, count, rank))
    assert not any(thread.is_alive() for thread in blocks.threads)


def test_prefetching_stays_one_group_of_batches_ahead(blocks):
    blocks.sizes = [1, 1, 1]
    stream = blocks.open()
    builder = BatchTensorBuilder(ConfigKey.parse(KEY), torch.device("cpu"))
    batches = prefetched_batches(stream, builder, Rank(), 0, InlineExecutor())
    next(batches)
    assert (stream.cursor, len(blocks.threads)) == (StreamCursor(0, 0, 1), 2 * PREFETCH_BATCHES)
    list(islice(batches, PREFETCH_BATCHES))
    assert len(blocks.threads) == 3 * PREFETCH_BATCHES


def test_a_rank_gets_its_slice_of_each_batch(blocks):
    ((_, (whole, *_)),) = taken(blocks.open(), 0, 1)
    ((_, (part, *_)),) = taken(blocks.open(), 0, 1, Rank(1, 2))
    assert torch.equal(part.cells, whole.cells[1::2])


@pytest.mark.parametrize(("count", "rank"), [(1, Rank()), (4, Rank(1, 2))])
def test_loaders_take_turns_and_give_the_batches_of_one_process(blocks, loaders, count, rank):
    cursor = StreamCursor(1, 0, 1)
    assert_same(taken(blocks.open(cursor=cursor), 0, 18, rank), taken(blocks.open(cursor=cursor), count, 18, rank))
    assert len(loaders) == count


def test_a_loader_never_overwrites_a_batch_that_is_waiting(blocks, loaders):
    builder = BatchTensorBuilder(ConfigKey.parse(KEY), torch.device("cpu"))
    with batch_feed.LoaderPool(blocks.open(), builder, Rank(), 0, 1) as pool:
        next(pool.batches())
        (thread,) = loaders
        thread.stdin.close()
        thread.join(DEADLINE_S)
        assert thread.returncode == 0
        assert np.frombuffer(thread.stdout.read(), "<i8").tolist() == [1, 0], "only slot 0 was freed"


@pytest.mark.parametrize(("count", "threads"), [(0, 2), (1, 1)])
@pytest.mark.parametrize(("sizes", "message"), [([1, StorageError("gone"), 1], "^gone$"), ([0, 0, 0], "do not fill")])
def test_a_problem_with_the_data_reaches_the_training_loop(blocks, loaders, count, threads, sizes, message):
    blocks.sizes = sizes
    with pytest.raises(StorageError, match=message):
        taken(blocks.open(threads=threads), count, 2)


@pytest.mark.parametrize(("code", "log"), [(2, "no such option"), (1, "error: in a library")])
def test_any_other_exit_of_a_loader_is_not_blamed_on_the_shards(blocks, loaders, monkeypatch, code, log):
    def crash():
        loader.sys.stderr.write(log)
        return code

    monkeypatch.setattr(loader, "main", crash)
    with pytest.raises(TrainingError, match=f"exited with code {code}: {log}"):
        taken(blocks.open(), 1, 1)


def test_a_silent_loader_fails_the_run(blocks, loaders, monkeypatch):
    monkeypatch.setattr(loader, "main", lambda: len(loader.sys.stdin.read()))
    monkeypatch.setattr(batch_feed, "SILENT_S", 0)
    with pytest.raises(TrainingError, match="has sent no batches"):
        taken(blocks.open(), 1, 1)


@pytest.mark.parametrize("startable", [1, 2])
def test_no_loader_or_descriptor_outlives_the_feed_even_if_a_start_fails(blocks, monkeypatch, startable):
    processes = []
    descriptors = set()

    def open_file(_name):
        descriptor = os.open(os.devnull, os.O_WRONLY)
        descriptors.add(descriptor)
        return descriptor

    def close(descriptor):
        descriptors.remove(descriptor)
        os.close(descriptor)

    def start(*_, **__):
        if len(processes) == startable:
            raise MemoryError
        process = SimpleNamespace(stdin=io.BytesIO(), stdout=io.BytesIO(), fate=[])
        process.kill = lambda: process.fate.append("killed")
        process.wait = lambda: process.fate.append("reaped")
        processes.append(process)
        return process

    monkeypatch.setattr(batch_feed, "create_memory_file", open_file)
    monkeypatch.setattr(
        batch_feed, "os", SimpleNamespace(pipe=lambda: (open_file("in"), open_file("out")), close=close)
    )
    monkeypatch.setattr(batch_feed, "subprocess", SimpleNamespace(Popen=start, PIPE=subprocess.PIPE))
    with pytest.raises(MemoryError) if startable < 2 else nullcontext():
        taken(blocks.open(), 2, 0)
    assert not descriptors
    assert [process.fate for process in processes] == [["killed", "reaped"]] * startable
    assert all(process.stdin.closed and process.stdout.closed for process in processes)
