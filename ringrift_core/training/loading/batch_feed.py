"""Supplies the batches of a run. They do not depend on the number of threads, nor, apart from padding, on the device.

Batches are made in groups. With several threads, one prepares the next group while the present one is trained on. That
thread never uses a GPU: for one that builds its own batches, it only replays the samples and plans the group.
"""

from collections.abc import Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace

import numba
import numpy as np
from torch import Tensor

from ringrift_core.training.loading.batch_stream import SampleStream, StreamCursor
from ringrift_core.training.loading.tensors import Batch, BatchPlan, BatchTensorBuilder
from ringrift_core.training.process_rank import Rank

# A CPU builds this many batches in a row, so that its thread also works while a step is using only one core. A GPU
# builds a whole block, because it takes as long for thousands of samples as for one.
CPU_GROUP_BATCHES = 8


@dataclass(frozen=True, slots=True)
class BatchGroup:
    """Consecutive batches of one block."""

    start: StreamCursor
    plan: BatchPlan
    arrays: dict[str, Tensor] | None  # None if the GPU has yet to build them


@contextmanager
def open_batch_feed(
    stream: SampleStream, builder: BatchTensorBuilder, rank: Rank, step: int
) -> Iterator[Iterator[Batch]]:
    """Provide an endless iterator over this rank's batches, starting at the stream's cursor.

    `step` is the number of the next step. The cursor is moved past each batch before it is yielded. The iterator raises
    StorageError if a shard cannot be used.
    """
    groups = prepare_groups(stream, builder, rank, step)
    if stream.threads == 1 and not builder.builds_on_gpu:
        yield iter_batches(groups, stream, builder)
        return
    # The other cores are training, so the thread's kernels do not start more threads.
    with ThreadPoolExecutor(1, "prefetch", initializer=numba.set_num_threads, initargs=(1,)) as thread:
        yield iter_batches(prefetch_groups(groups, thread), stream, builder)


def prepare_groups(stream: SampleStream, builder: BatchTensorBuilder, rank: Rank, step: int) -> Iterator[BatchGroup]:
    """Yield this rank's groups from the stream's cursor on, without moving it."""
    for start, block in stream.iter_blocks():
        first = start.batch
        while first < len(block):
            on_gpu = builder.builds_on_gpu
            count = len(block) - first if on_gpu else min(CPU_GROUP_BATCHES, len(block) - first)
            steps = range(step, step + count)
            symmetries = np.stack([builder.draw_step_symmetries(stream.batch, stream.seed, number) for number in steps])
            draws = block.batch_draws[first : first + count, rank.batch_slice]
            plan = builder.plan_batches(block.samples, draws, symmetries[:, rank.batch_slice])
            yield BatchGroup(replace(start, batch=first), plan, None if on_gpu else builder.build_arrays(plan))
            first += count
            step += count


def prefetch_groups(groups: Iterator[BatchGroup], thread: Executor) -> Iterator[BatchGroup]:
    """Yield the groups, while `thread` prepares the next one."""
    pending = thread.submit(groups.__next__)
    while True:
        group = pending.result()
        pending = thread.submit(groups.__next__)
        yield group


def iter_batches(groups: Iterator[BatchGroup], stream: SampleStream, builder: BatchTensorBuilder) -> Iterator[Batch]:
    """Yield the batches of the groups, and move the stream's cursor past each."""
    for group in groups:
        batches = builder.split_batches(group.plan, group.arrays or builder.build_arrays(group.plan))
        for taken, batch in enumerate(batches, start=1):
            stream.cursor = replace(group.start, batch=group.start.batch + taken)
            yield batch
