"""`python -m ringrift_core.training.loader FILE RING_IN RING_OUT`: prepares batches for the training process.

The arguments are descriptors inherited from that process (loading/batch_feed.py). FILE holds the
LoaderSpec at first, and batches from then on. Several loaders take blocks in turn. The symmetries of a batch depend on
the number of its step, and so on the number of batches in all blocks before it. Each loader therefore passes the first
step after its block to the next loader through the ring of pipes, once the block's samples are drawn.

A loader writes the slot of each batch to standard output, and reads a byte from standard input for each batch that was
taken. It exits when the training process does.
"""

import os
import sys
from contextlib import suppress
from pathlib import Path

import numba
from pydantic import BaseModel, ConfigDict

from ringrift_core.errors import RingriftError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.runtime.lifecycle import exit_with_parent
from ringrift_core.training.loading.batch_encoder import AugmentedBatchEncoder, sample_offsets
from ringrift_core.training.loading.batch_stream import SampleStream, StreamCursor
from ringrift_core.training.loading.shared_batches import SharedBatchBuffer
from ringrift_core.training.replay_window.window_builder import ReplayWindow, ShardReader

PREFETCH_BYTES = 32 << 20  # memory for waiting batches; replaying takes most of the time, so more would hardly help
PREFETCH_MIN = 2  # at least this many batches may wait
NUMBER_BYTES = 8  # size of a message, which is a slot, a step, END or EMPTY_BLOCK
END = -1  # the block has no more batches
EMPTY_BLOCK = -2  # the block had no batch at all
READ_BYTES = 4096


class LoaderSpec(BaseModel):
    """Tells a loader process which batches to prepare. The loaders take the blocks from `cursor` on in turn."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    folders: tuple[Path, ...]  # where the shards are
    window: ReplayWindow
    batch: int
    seed: int
    root_share: float
    net_version: int
    cursor: StreamCursor
    rank: int  # the training process takes samples[rank::ranks] of each batch
    ranks: int
    loader: int  # this loader's index, from 0
    loaders: int

    def open_stream(self) -> SampleStream:
        """Open the sample stream at the cursor."""
        return SampleStream(ShardReader(self.folders), self.window, self.batch, self.seed, self.root_share, self.cursor)


class PipeClosedError(Exception):
    """The process that trains, or the loader before this one, has ended."""


class BatchLoader:
    """Prepares every n-th block of a stream."""

    def __init__(self, spec: LoaderSpec, file: SharedBatchBuffer, ring: tuple[int, int], reports: int) -> None:
        """Open the stream.

        `ring` has the pipes from the previous loader and to the next one. `reports` is the pipe to the trainer.
        """
        self._spec = spec
        self._file = file
        self._ring = ring
        self._reports = reports
        self._stream = spec.open_stream()
        self._encoder = AugmentedBatchEncoder(ConfigKey.parse(spec.window.config_key), spec.net_version)
        self._sent = 0  # batches written
        self._taken = 0  # batches that the trainer has acknowledged
        self._slots = PREFETCH_MIN

    def run(self) -> None:
        """Prepare blocks until the training ends."""
        cursor = self._spec.cursor
        block_number = 0
        while True:
            if block_number % self._spec.loaders == self._spec.loader:
                self._prepare_block(cursor)
            cursor = self._stream.next_block_cursor(cursor)
            block_number += 1

    def _prepare_block(self, cursor: StreamCursor) -> None:
        spec = self._spec
        block = self._stream.load_block(cursor)

        # Pass the step number on before encoding, so that the next loader need not wait for this block.
        first_step = receive_int(self._ring[0])
        with suppress(BrokenPipeError):  # a dead loader is noticed by the training, after it has used up this block
            send_int(self._ring[1], first_step + max(0, len(block) - cursor.batch))

        rank_slice = slice(spec.rank, None, spec.ranks)
        for number in range(cursor.batch, len(block)):
            symmetries = self._encoder.draw_step_symmetries(spec.batch, spec.seed, first_step + number - cursor.batch)
            arrays = self._encoder.encode(block.get_batch(number, rank_slice), symmetries[rank_slice])
            slot = self._wait_for_free_slot()
            size = self._file.write(slot, {**arrays, "starts": sample_offsets(arrays)})
            if self._sent == 0:
                self._slots = max(PREFETCH_MIN, PREFETCH_BYTES // size)
            self._sent += 1
            send_int(self._reports, slot)
        send_int(self._reports, END if len(block) else EMPTY_BLOCK)

    def _wait_for_free_slot(self) -> int:
        """Wait until the trainer has taken the batch in the next slot, and return that slot."""
        while self._sent - self._taken >= self._slots:
            acks = os.read(sys.stdin.fileno(), READ_BYTES)
            if not acks:
                raise PipeClosedError
            self._taken += len(acks)
        return self._sent % self._slots


def send_int(pipe: int, number: int) -> None:
    """Write a number to a pipe. Raises BrokenPipeError if nobody can read it."""
    os.write(pipe, number.to_bytes(NUMBER_BYTES, "little", signed=True))


def receive_int(pipe: int) -> int:
    """Read a number from a pipe. Raises PipeClosedError if no writer is left."""
    content = os.read(pipe, NUMBER_BYTES)
    if not content:
        raise PipeClosedError
    return int.from_bytes(content, "little", signed=True)


def main() -> int:
    """Prepare batches and return the exit code. If a shard cannot be used, print the error and return 2."""
    exit_with_parent(sys.exit)
    numba.set_num_threads(1)
    file, *ring = map(int, sys.argv[1:])
    reports = os.dup(1)
    os.dup2(2, 1)  # what a library prints must not look like a message

    spec = LoaderSpec.model_validate_json(os.pread(file, os.fstat(file).st_size, 0))
    os.ftruncate(file, 0)
    try:
        BatchLoader(spec, SharedBatchBuffer(file), (ring[0], ring[1]), reports).run()
    except RingriftError as error:
        print(f"error: {error}", file=sys.stderr)  # noqa: T201
        return 2
    except PipeClosedError, BrokenPipeError:
        pass
    return 0


if __name__ == "__main__":
    sys.exit(main())
