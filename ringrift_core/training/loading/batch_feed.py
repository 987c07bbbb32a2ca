"""Supplies the batches of a run, prepared in its own process or by loader processes, with identical results.

PyTorch's DataLoader is not suitable: its workers take turns by batch, so each would replay all blocks, and they pass
tensors through /dev/shm, which is limited to 64 MB in many containers.
"""

import os
import selectors
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from itertools import islice
from typing import Self

import numba
import numpy as np
import torch

from ringrift_core.errors import RingriftError, StorageError, TrainingError
from ringrift_core.training.loader import EMPTY_BLOCK, LoaderSpec, PipeClosedError, receive_int, send_int
from ringrift_core.training.loading.batch_encoder import sample_offsets
from ringrift_core.training.loading.batch_stream import SampleStream, StreamCursor
from ringrift_core.training.loading.shared_batches import SharedBatchBuffer, create_memory_file
from ringrift_core.training.loading.tensors import Batch, BatchTensorBuilder
from ringrift_core.training.process_rank import Rank

LOADER_COMMAND = ("-m", "ringrift_core.training.loader")
SILENT_S = 600.0  # a loader that sends nothing for this long while it is waited for counts as stuck
END_S = 10.0  # how long to wait for a loader to exit after it has closed its pipe
ERROR_BYTES_MAX = 1 << 16
# Replaying takes three times as long as encoding, and only one loader at a time encodes the next batches.
LOADERS_MAX = 4
# A thread prepares this many batches in a row, so that it also works while a step is using only one core.
PREFETCH_BATCHES = 8


class LoaderPool:
    """Loader processes for one run; `with` starts and stops them."""

    def __init__(self, stream: SampleStream, builder: BatchTensorBuilder, rank: Rank, step: int, count: int) -> None:
        """Configure `count` loaders to start at the stream's cursor. `step` is the number of the next step."""
        self._stream = stream
        self._builder = builder
        self._rank = rank
        self._step = step
        self._count = count
        self._loaders: list[LoaderProcessHandle] = []
        self._running = ExitStack()

    def __enter__(self) -> Self:
        # Loader n reads the first step of its block from pipe n, and writes that of the next block to pipe n + 1.
        ring = [os.pipe() for _ in range(self._count)]
        try:
            send_int(ring[0][1], self._step)
            for number in range(self._count):
                pipes = ring[number][0], ring[(number + 1) % self._count][1]
                loader = LoaderProcessHandle(self._build_loader_spec(number), pipes)
                self._running.callback(loader.kill)
                self._loaders.append(loader)
        except BaseException:
            self._running.close()
            raise
        finally:
            for read_end, write_end in ring:
                os.close(read_end)
                os.close(write_end)
        return self

    def __exit__(self, *_: object) -> None:
        """Stop the processes, whatever they are doing."""
        self._running.close()

    def batches(self) -> Iterator[Batch]:
        """Yield the batches of `SampleStream.batches`, moving the cursor of the stream in the same way."""
        stream = self._stream
        turn = 0
        empty_blocks = 0
        while empty_blocks < stream.blocks:
            loader = self._loaders[turn % self._count]
            start = stream.cursor
            batch_number = start.batch
            while (slot := loader.wait_for_batch()) >= 0:
                batch_number += 1
                stream.cursor = replace(start, batch=batch_number)
                yield loader.read_batch(slot, self._builder)
            empty_blocks = empty_blocks + 1 if slot == EMPTY_BLOCK else 0
            stream.cursor = stream.next_block_cursor(start)
            turn += 1
        raise stream.too_few_samples_error()

    def _build_loader_spec(self, number: int) -> LoaderSpec:
        stream = self._stream
        rank = self._rank
        return LoaderSpec(
            folders=stream.store.folders,
            window=stream.window,
            batch=stream.batch,
            seed=stream.seed,
            root_share=stream.root_share,
            net_version=self._builder.net_version,
            cursor=stream.cursor,
            rank=rank.number,
            ranks=rank.world_size,
            loader=number,
            loaders=self._count,
        )


class LoaderProcessHandle:
    """The training process's handle on one loader process."""

    def __init__(self, spec: LoaderSpec, ring: tuple[int, int]) -> None:
        """Start the loader.

        It gets its own process group, because a signal to the job's group makes the job save, which needs batches.
        """
        self._descriptor = create_memory_file("ringrift-batches")
        self._errors = create_memory_file("ringrift-errors")
        try:
            with open(self._descriptor, "wb", closefd=False) as file:
                file.write(spec.model_dump_json().encode())
            descriptors = (self._descriptor, *ring)
            self._process = subprocess.Popen(  # noqa: S603, TID251 - our own module; the parent is not a node
                [sys.executable, "-P", *LOADER_COMMAND, *map(str, descriptors)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=self._errors,
                bufsize=0,
                pass_fds=descriptors,
                process_group=0,
            )
        except BaseException:
            os.close(self._descriptor)
            os.close(self._errors)
            raise
        assert self._process.stdin is not None and self._process.stdout is not None  # noqa: PT018
        self._acks = self._process.stdin
        self._slots = self._process.stdout
        self._file = SharedBatchBuffer(self._descriptor)

    def wait_for_batch(self) -> int:
        """Wait for the next batch and return its slot, END or EMPTY_BLOCK. Raises if the loader is dead or stuck."""
        with selectors.DefaultSelector() as selector:
            selector.register(self._slots, selectors.EVENT_READ)
            ready = selector.select(SILENT_S)
        if not ready:
            raise TrainingError(
                f"the batch loader has sent no batches for {SILENT_S:.0f} s; check the disk that holds the shards"
            )
        try:
            return receive_int(self._slots.fileno())
        except PipeClosedError:
            raise self._exit_error() from None

    def read_batch(self, slot: int, builder: BatchTensorBuilder) -> Batch:
        """Copy the batch in a slot to the device, and free the slot."""
        layout = self._file.read_layout(slot)
        block = builder.allocate_buffer(layout)
        self._file.read(slot, block.numpy())
        with suppress(BrokenPipeError):  # a dead loader is noticed when its next batch is waited for
            self._acks.write(b"+")
        return (*builder.copy_to_device(block, layout), layout.array_views(block.numpy())["starts"])

    def kill(self) -> None:
        """Stop the process; it has nothing to save."""
        self._process.kill()
        self._process.wait()
        self._acks.close()
        self._slots.close()
        os.close(self._descriptor)
        os.close(self._errors)

    def _exit_error(self) -> RingriftError:
        """Build the error that explains why the loader has closed its pipe."""
        try:
            code = self._process.wait(END_S)
        except subprocess.TimeoutExpired:
            return TrainingError("the batch loader has closed its pipe but is still running")
        stderr = os.pread(self._errors, ERROR_BYTES_MAX, 0).decode(errors="replace").strip()
        if code == 2 and "error: " in stderr:
            return StorageError(stderr.rpartition("error: ")[2])
        if code < 0:
            name = signal.Signals(-code).name
            memory_hint = "; the system does this when memory runs out" if -code == signal.SIGKILL else ""
            return TrainingError(f"the batch loader was killed by {name}{memory_hint}")
        last_line = stderr.rpartition("\n")[2]
        return TrainingError(f"the batch loader exited with code {code}: {last_line}")


def choose_loader_count(device: torch.device, cores: int) -> int:
    """The number of loaders for a process that trains with these cores.

    A GPU waits while its process prepares batches. On a CPU the same cores do both, so loaders gain nothing.
    """
    return min(cores - 1, LOADERS_MAX) if device.type == "cuda" else 0


@contextmanager
def open_batch_feed(
    stream: SampleStream, builder: BatchTensorBuilder, rank: Rank, step: int, loaders: int
) -> Iterator[Iterator[Batch]]:
    """Provide an endless iterator over this rank's batches, starting at the stream's cursor.

    `step` is the number of the next step. The cursor is moved past each batch before it is yielded. The iterator raises
    StorageError if a shard cannot be used.
    """
    if loaders > 0:
        with LoaderPool(stream, builder, rank, step, loaders) as pool:
            yield pool.batches()
    elif stream.threads > 1:
        # The other cores are training, so the thread's kernels do not start more threads.
        with ThreadPoolExecutor(1, "prefetch", initializer=numba.set_num_threads, initargs=(1,)) as thread:
            yield prefetched_batches(stream, builder, rank, step, thread)
    else:
        yield in_process_batches(stream, builder, rank, step)


def prefetched_batches(
    stream: SampleStream, builder: BatchTensorBuilder, rank: Rank, step: int, thread: Executor
) -> Iterator[Batch]:
    """Yield the batches of `in_process_batches`, while `thread` uses the builder to prepare the next ones."""
    stream_ahead = replace(stream)
    batches = in_process_batches(stream_ahead, builder, rank, step)

    def prepare() -> list[tuple[Batch, StreamCursor]]:
        return [(batch, stream_ahead.cursor) for batch in islice(batches, PREFETCH_BATCHES)]

    pending = thread.submit(prepare)
    while True:
        ready = pending.result()
        pending = thread.submit(prepare)
        for batch, cursor in ready:
            stream.cursor = cursor
            yield batch


def in_process_batches(stream: SampleStream, builder: BatchTensorBuilder, rank: Rank, step: int) -> Iterator[Batch]:
    """Yield this rank's batches, preparing them in this process."""
    for step_number, samples in enumerate(stream.batches(), start=step):
        symmetries = builder.draw_step_symmetries(len(samples), stream.seed, step_number)
        rank_samples = samples if rank.world_size == 1 else samples.select(np.arange(len(samples))[rank.batch_slice])
        arrays = builder.encode(rank_samples, symmetries[rank.batch_slice])
        yield (*builder.to_device(arrays), sample_offsets(arrays))
