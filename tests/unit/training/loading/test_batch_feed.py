"""Loaders: the batches of one process, however many there are; how they end, and what a dead one is said to be."""

import fcntl
import gc
import os
import signal
import subprocess
import sys
import termios
import time
from array import array
from dataclasses import fields, replace
from itertools import islice
from pathlib import Path

import numpy as np
import psutil
import pytest
import torch

from ringrift_core.errors import StorageError, TrainingError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.training.loader import NUMBER_BYTES, PREFETCH_MIN
from ringrift_core.training.loading import batch_feed, shared_batches
from ringrift_core.training.loading import batch_stream as module
from ringrift_core.training.loading.batch_feed import LoaderPool, choose_loader_count, open_batch_feed
from ringrift_core.training.loading.batch_stream import SampleStream, StreamCursor
from ringrift_core.training.loading.tensors import Batch, BatchTensorBuilder
from ringrift_core.training.process_rank import Rank
from tests.support.builders.training_shards import KEY, build_stream, games, shard
from tests.support.system.waiting import DEADLINE_S

STEP = 7  # of the first batch
ALONE = Rank()
SMALL_BLOCKS = """
import sys
from ringrift_core.training import loader
from ringrift_core.training.loading import batch_stream
batch_stream.SEGMENT_SAMPLES, batch_stream.BLOCK_CELLS = 80, 61 * 240
loader.PREFETCH_BYTES = 1 << 19  # or it prepares hundreds of batches that no test takes
sys.exit(loader.main())
"""
TRAINING = """
import sys, time
from pathlib import Path
import torch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from ringrift_core.training.loading.batch_feed import LoaderPool
from ringrift_core.training.process_rank import Rank
from tests.support.builders.training_shards import KEY, build_stream

builder = BatchTensorBuilder(ConfigKey.parse(KEY), torch.device("cpu"))
with LoaderPool(build_stream(Path(sys.argv[1])), builder, Rank(), 0, 2) as pool:
    next(pool.batches())
    print(*(it._process.pid for it in pool._loaders), flush=True)
    time.sleep(60)
"""


@pytest.fixture
def data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Three shards in three blocks, for this process and for loaders."""
    monkeypatch.setattr(module, "SEGMENT_SAMPLES", 80)
    monkeypatch.setattr(module, "BLOCK_CELLS", 61 * 240)
    monkeypatch.setattr(batch_feed, "LOADER_COMMAND", ("-c", SMALL_BLOCKS))
    for seed in (1, 2, 3):
        shard(tmp_path / "data", games(count=16, seed=seed), hour=seed)
    return tmp_path / "data"


@pytest.fixture
def children():
    """Lists the child processes that began during the test; earlier tests may have left others."""
    earlier = psutil.Process().children()
    return lambda: [it for it in psutil.Process().children() if it not in earlier]


def taken(stream: SampleStream, loaders: int, count: int, rank: Rank = ALONE) -> list[tuple[StreamCursor, Batch]]:
    """Batches, each with the cursor after it."""
    builder = BatchTensorBuilder(ConfigKey.parse(KEY), torch.device("cpu"))
    with open_batch_feed(stream, builder, rank, STEP, loaders) as batches:
        return [(stream.cursor, it) for it in islice(batches, count)]


def assert_same(one: list[tuple[StreamCursor, Batch]], other: list[tuple[StreamCursor, Batch]]) -> None:
    for (cursor, (inputs, targets, starts)), (another, (*tensors, more)) in zip(one, other, strict=True):
        assert cursor == another
        np.testing.assert_array_equal(starts, more)
        for mine, yours in zip((inputs, targets), tensors, strict=True):
            for it in fields(mine):
                first, second = getattr(mine, it.name), getattr(yours, it.name)
                assert first.dtype == second.dtype
                assert torch.equal(first, second), it.name


@pytest.mark.parametrize(("loaders", "threads"), [(1, 1), (2, 1), (5, 1), (0, 3)])
def test_any_number_of_loaders_gives_the_batches_of_one_process(data, loaders, threads):
    """Over more than two passes; five loaders are more than there are blocks."""
    own = taken(build_stream(data), 0, 70)
    assert own[-1][0].epoch == 2
    assert_same(own, taken(replace(build_stream(data), threads=threads), loaders, 70))


@pytest.mark.parametrize("cursor", [StreamCursor(0, 1, 3), StreamCursor(1, 2, 0)])
def test_loaders_go_on_from_a_cursor(data, cursor):
    streams = build_stream(data), build_stream(data)
    for stream in streams:
        stream.cursor = cursor
    assert_same(taken(streams[0], 0, 20), taken(streams[1], 2, 20))


def test_a_run_that_stopped_at_the_end_of_its_only_block_goes_on(tmp_path):
    """The rest of the block is empty then, and the window is not too small."""
    shard(tmp_path)
    stream = build_stream(tmp_path)
    batches = len(stream.load_block(StreamCursor()))
    stream.cursor = StreamCursor(0, 0, batches)
    ((cursor, _),) = taken(stream, 1, 1)
    assert cursor == StreamCursor(1, 0, 1)


@pytest.mark.parametrize("loaders", [0, 2])
@pytest.mark.parametrize("ranks", [2, 4])
def test_the_ranks_share_each_batch_whatever_their_number(data, ranks, loaders):
    whole = taken(build_stream(data), 0, 12)
    parts = [taken(build_stream(data), loaders, 12, Rank(number, ranks)) for number in range(ranks)]
    for number, (cursor, (inputs, targets, _)) in enumerate(whole):
        for rank, part in enumerate(parts):
            assert part[number][0] == cursor
            mine, aims, _ = part[number][1]
            assert torch.equal(mine.cells, inputs.cells[rank::ranks])
            assert torch.equal(aims.value, targets.value[rank::ranks])


@pytest.mark.parametrize("libc_has_memfd", [True, False] if sys.platform == "linux" else [False])
def test_loaders_work_in_a_python_without_optional_calls(data, monkeypatch, caplog, libc_has_memfd):
    expected = taken(build_stream(data), 0, 5)
    for name in ("memfd_create", "preadv"):
        monkeypatch.delattr(os, name, raising=False)
    if not libc_has_memfd:
        monkeypatch.setattr(shared_batches.ctypes, "CDLL", lambda *_, **__: object())
    assert_same(expected, taken(build_stream(data), 1, 5))
    assert ("using a temporary file" in caplog.text) != libc_has_memfd


def test_a_window_that_does_not_fill_a_batch_is_refused(tmp_path):
    shard(tmp_path, games(count=4))
    with pytest.raises(StorageError, match="do not fill a batch of 200"):
        taken(build_stream(tmp_path, batch=200), 2, 1)


def test_a_shard_that_vanished_is_named_in_one_line(data):
    stream = build_stream(data)
    (data / stream.window.shards[1].file_name).unlink()
    with pytest.raises(StorageError, match=rf"^{stream.window.shards[1].file_name} is part .* not found in .*run$"):
        taken(stream, 2, 70)
    with pytest.raises(StorageError, match="was not found"):
        taken(replace(stream, threads=3), 0, 70)


@pytest.mark.parametrize(
    ("program", "message"),
    [
        (
            "import os; os.kill(os.getpid(), 9)",
            "batch loader was killed by SIGKILL; the system does this when memory runs",
        ),
        ("import os; os.kill(os.getpid(), 11)", "batch loader was killed by SIGSEGV$"),
        ("raise KeyError('x')", "batch loader exited with code 1: KeyError: 'x'"),
    ],
)
def test_a_loader_that_dies_is_an_error_with_its_cause(tmp_path, monkeypatch, program, message):
    shard(tmp_path)
    monkeypatch.setattr(batch_feed, "LOADER_COMMAND", ("-c", program))
    with pytest.raises(TrainingError, match=message):
        taken(build_stream(tmp_path), 2, 1)


def test_a_loader_that_is_killed_on_the_way_is_noticed(data, children):
    stream, builder = build_stream(data), BatchTensorBuilder(ConfigKey.parse(KEY), torch.device("cpu"))
    with open_batch_feed(stream, builder, ALONE, STEP, 2) as batches:
        next(batches)
        for it in children():
            it.kill()
        with pytest.raises(TrainingError, match="killed by SIGKILL"):
            list(islice(batches, 2000))


def test_no_loader_and_no_descriptor_is_left(data, children):
    gc.collect()  # or files of earlier tests may be closed during this one
    before = len(os.listdir("/proc/self/fd"))
    taken(build_stream(data), 3, 2)
    assert children() == []
    assert len(os.listdir("/proc/self/fd")) == before


def test_loaders_end_with_a_training_that_is_killed(tmp_path):
    shard(tmp_path)
    with subprocess.Popen([sys.executable, "-c", TRAINING, tmp_path], stdout=subprocess.PIPE, text=True) as run:
        assert run.stdout is not None
        loaders = [psutil.Process(int(pid)) for pid in run.stdout.readline().split()]
        assert len(loaders) == 2
        for process in (psutil.Process(run.pid), *loaders):
            assert [it.path for it in (*process.memory_maps(), *process.open_files()) if "/dev/shm" in it.path] == []
        run.send_signal(signal.SIGKILL)
    _, alive = psutil.wait_procs(loaders, timeout=DEADLINE_S)
    assert [it for it in alive if it.status() != psutil.STATUS_ZOMBIE] == []


def test_loaders_are_small_and_get_no_signal_for_the_group_of_the_training(data, children):
    """Such a signal asks the training to save, for which it finishes a step. Importing torch takes 200 MB and more."""
    builder = BatchTensorBuilder(ConfigKey.parse(KEY), torch.device("cpu"))
    with open_batch_feed(build_stream(data), builder, ALONE, STEP, 1) as batches:
        next(batches)
        (loader,) = children()
        assert os.getpgid(loader.pid) != os.getpgid(0)
        assert not any("libtorch" in it.path for it in loader.memory_maps())


def test_a_loader_is_a_bounded_number_of_batches_ahead(data, monkeypatch):
    monkeypatch.setattr(
        batch_feed,
        "LOADER_COMMAND",
        ("-c", SMALL_BLOCKS.replace("sys.exit", "loader.PREFETCH_BYTES = 1\nsys.exit")),
    )
    builder = BatchTensorBuilder(ConfigKey.parse(KEY), torch.device("cpu"))
    with LoaderPool(build_stream(data), builder, ALONE, STEP, 1) as pool:
        batches = pool.batches()
        next(batches)
        (loader,) = pool._loaders
        time.sleep(0.5)  # in which it could prepare a hundred batches
        waiting = array("i", [0])
        fcntl.ioctl(loader._slots, termios.FIONREAD, waiting)
        assert waiting[0] <= PREFETCH_MIN * NUMBER_BYTES


def test_a_gpu_gets_loaders_for_the_other_cores():
    gpu, cpu = torch.device("cuda"), torch.device("cpu")
    assert [choose_loader_count(gpu, cores) for cores in (1, 2, 4, 64)] == [0, 1, 3, 4]
    assert choose_loader_count(cpu, 64) == 0
