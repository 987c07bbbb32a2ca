"""The batches of a run and their cursors are those of its stream, however they are grouped and prefetched."""

import threading
from dataclasses import fields
from itertools import count, islice
from pathlib import Path

import pytest
import torch

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.training.loading import batch_feed, batch_stream
from ringrift_core.training.loading.batch_feed import open_batch_feed, prefetch_groups
from ringrift_core.training.loading.batch_stream import SampleStream, StreamCursor
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from ringrift_core.training.process_rank import Rank
from tests.support.builders.training_shards import KEY, build_stream, games, shard
from tests.support.system.threadless_loop import InlineExecutor

STEP = 7  # of the first batch
ALONE = Rank()


@pytest.fixture(scope="module")
def shards(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("data")
    for seed in (1, 2):
        shard(folder, games(count=6, seed=seed), hour=seed)
    return folder


@pytest.fixture
def data(shards, monkeypatch) -> Path:
    """A window of two blocks, each with more than one group."""
    monkeypatch.setattr(batch_stream, "SEGMENT_SAMPLES", 50)
    monkeypatch.setattr(batch_stream, "BLOCK_CELLS", 61 * 100)
    monkeypatch.setattr(batch_feed, "CPU_GROUP_BATCHES", 2)
    return shards


def new_builder() -> BatchTensorBuilder:
    return BatchTensorBuilder(ConfigKey.parse(KEY), torch.device("cpu"))


def taken(stream: SampleStream, number: int, rank: Rank = ALONE, builder: BatchTensorBuilder | None = None):
    """The inputs and targets of some batches, each with the cursor after it."""
    with open_batch_feed(stream, builder or new_builder(), rank, STEP) as batches:
        return [(stream.cursor, inputs, targets) for inputs, targets, _ in islice(batches, number)]


def built_one_by_one(stream: SampleStream, number: int):
    builder = new_builder()
    return [
        (stream.cursor, *builder.build_tensors(samples, builder.draw_step_symmetries(len(samples), stream.seed, step)))
        for step, samples in enumerate(islice(stream.batches(), number), start=STEP)
    ]


def assert_same(one, other) -> None:
    for (cursor, *records), (other_cursor, *other_records) in zip(one, other, strict=True):
        assert cursor == other_cursor
        for record, other_record in zip(records, other_records, strict=True):
            for field in fields(record):
                assert torch.equal(getattr(record, field.name), getattr(other_record, field.name)), field.name


@pytest.mark.parametrize(("cursor", "threads"), [(StreamCursor(), 1), (StreamCursor(0, 1, 1), 3)])
def test_threads_change_neither_the_batches_nor_their_cursors(data, cursor, threads):
    expected = built_one_by_one(build_stream(data, cursor=cursor), 12)
    assert expected[-1][0].epoch > 0
    assert_same(expected, taken(build_stream(data, cursor=cursor, threads=threads), 12))
    assert not any(thread.name.startswith("prefetch") for thread in threading.enumerate())


def test_a_gpu_builds_whole_blocks_and_only_on_the_thread_that_trains(data, monkeypatch):
    builder = new_builder()
    builder.builds_on_gpu = builder._is_checked = True
    builds = []
    build = builder.build_arrays
    monkeypatch.setattr(builder, "build_arrays", lambda plan: builds.append(threading.current_thread()) or build(plan))
    found = taken(build_stream(data), 12, builder=builder)
    assert_same(built_one_by_one(build_stream(data), 12), found)
    blocks = {(cursor.epoch, cursor.block) for cursor, *_ in found}
    assert builds == [threading.current_thread()] * len(blocks)


def test_prefetching_stays_one_group_ahead():
    groups = count()
    assert list(islice(prefetch_groups(groups, InlineExecutor()), 2)) == [0, 1]
    assert next(groups) == 3


def test_a_run_that_stopped_at_the_end_of_its_only_block_goes_on(shards):
    """The rest of the block is empty then, and the window is not too small."""
    stream = build_stream(shards)
    stream.cursor = StreamCursor(0, 0, len(stream.load_block(StreamCursor())))
    ((cursor, *_),) = taken(stream, 1)
    assert cursor == StreamCursor(1, 0, 1)


def test_the_ranks_share_each_batch_even_if_it_does_not_divide(data):
    whole = taken(build_stream(data), 5)
    for rank in range(3):
        parts = taken(build_stream(data), 5, Rank(rank, 3))
        for (cursor, inputs, targets), (own_cursor, own_inputs, own_targets) in zip(whole, parts, strict=True):
            assert own_cursor == cursor
            assert torch.equal(own_inputs.cells, inputs.cells[rank::3])
            assert torch.equal(own_targets.value, targets.value[rank::3])


@pytest.mark.parametrize("threads", [1, 2])
def test_a_problem_with_the_data_reaches_the_training_loop(tmp_path, threads):
    path = shard(tmp_path, games(count=4))
    with pytest.raises(StorageError, match="do not fill a batch of 200"):
        taken(build_stream(tmp_path, batch=200, threads=threads), 1)
    stream = build_stream(tmp_path, threads=threads)
    path.unlink()
    with pytest.raises(StorageError, match=rf"^{path.name} is part .* not found in .*run$"):
        taken(stream, 1)
