"""Yields the batches of a training run; their order is a pure function of window, seed and batch size.

A pass goes through the window's segments (a few games of one shard each) in random order, one block of segments at a
time. The samples of a block are replayed into memory, repeated by their weights, shuffled and cut into batches.
So a batch mixes games of the whole window while memory holds only one block, and a cursor of three numbers is enough to
resume a run.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from itertools import groupby
from operator import itemgetter

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import StorageError
from ringrift_core.game.batch import Int16Array, RaggedIds
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.architecture_presets import FINISH_ROUNDS
from ringrift_core.selfplay.samples import Int8Array, Samples
from ringrift_core.training.replay_window.window_builder import ReplayWindow, ShardReader, WindowShard

IntArray = npt.NDArray[np.int64]
Float32Array = npt.NDArray[np.float32]

SEGMENT_SAMPLES = 2_048  # about this many samples are replayed at a time
BLOCK_CELLS = 1 << 22  # samples of a block times cells of the board: 65,536 on the smallest, 9,000 on the largest
BLOCK_BATCHES = 4  # a block has samples for at least this many batches, or is the whole window
VALIDATION_PARTS = 20  # one game in 20, chosen by its id, is kept for validation
VALIDATION_SAMPLES = 4_096
WEIGHT_EVEN = 0.5  # part of the weight that is equal for all samples; the rest is proportional to surprise (KataGo)
WEIGHT_MAX = 4.0
ALL = slice(None)
REPEATS_MAX = 8  # a position that is in more samples of a block, as in openings, has the weight of only this many


@dataclass(frozen=True, slots=True)
class StreamCursor:
    """The position of a run in its stream: numbers of the next batch, its block, and its pass."""

    epoch: int = 0
    block: int = 0
    batch: int = 0


@dataclass(frozen=True, slots=True)
class ShardGameRange:
    """Games first .. last - 1 of a shard."""

    shard: WindowShard
    first: int
    last: int


@dataclass(frozen=True, slots=True)
class TrainingSamples:
    """R training samples in memory: positions with their targets."""

    states: Int16Array  # [R, words]
    legal: RaggedIds
    policy: Float32Array  # [legal ids]
    value: Float32Array  # [R, players] target, relative to the mover
    ownership: Int8Array  # [R, cells]
    score: Float32Array  # [R, players, 2]
    finish: Float32Array  # [R, players, FINISH_ROUNDS]
    surprise: Float32Array  # [R]
    position: IntArray  # [R] hash of the position

    def __len__(self) -> int:
        return len(self.states)

    def select(self, which: IntArray) -> "TrainingSamples":
        """Some of the samples, which may repeat."""
        sizes = np.diff(self.legal.offsets)[which]
        offsets = np.concatenate([[0], np.cumsum(sizes)])
        entries = np.repeat(self.legal.offsets[which] - offsets[:-1], sizes) + np.arange(offsets[-1])
        return TrainingSamples(
            self.states[which],
            RaggedIds(self.legal.ids[entries], offsets),
            self.policy[entries],
            self.value[which],
            self.ownership[which],
            self.score[which],
            self.finish[which],
            self.surprise[which],
            self.position[which],
        )


@dataclass(frozen=True, slots=True)
class ShuffledBlock:
    """The samples of a block in memory, and the order in which they are drawn."""

    samples: TrainingSamples
    draws: IntArray  # sample numbers, which may repeat
    batch: int

    def __len__(self) -> int:
        """The number of full batches."""
        return len(self.draws) // self.batch

    def get_batch(self, number: int, which: slice = ALL) -> TrainingSamples:
        """The samples of a batch, or some of them."""
        return self.samples.select(self.draws[number * self.batch : (number + 1) * self.batch][which])


@dataclass(slots=True)
class SampleStream:
    """The stream of batches from a window; continues at `cursor`."""

    store: ShardReader
    window: ReplayWindow
    batch: int
    seed: int
    root_share: float
    cursor: StreamCursor = field(default_factory=StreamCursor)
    blocks: int = field(init=False)  # in a pass
    _segments: list[ShardGameRange] = field(init=False)

    def __post_init__(self) -> None:
        key = ConfigKey.parse(self.window.config_key)
        self._segments = [segment for shard in self.window.shards for segment in split_into_segments(shard)]
        block_size = max(BLOCK_CELLS // Board.of(key.board_type).cell_count, BLOCK_BATCHES * self.batch)
        self.blocks = max(1, min(len(self._segments), self.window.sample_count // block_size))

    def batches(self) -> Iterator[TrainingSamples]:
        """Yield batches from the cursor on, without end; the cursor is moved past each batch before it is yielded.

        StorageError when a shard is not what the window names, or the window has fewer samples than a batch.
        """
        empty = 0  # consecutive blocks without a full batch
        while empty < self.blocks:
            start = self.cursor
            block = self.load_block(start)
            empty = 0 if len(block) else empty + 1
            for number in range(start.batch, len(block)):
                self.cursor = replace(start, batch=number + 1)
                yield block.get_batch(number)
            self.cursor = self.next_block_cursor(start)
        raise self.too_few_samples_error()

    def load_block(self, at: StreamCursor) -> "ShuffledBlock":
        """Replay the block of a cursor and draw its samples; StorageError when a shard is not what the window names."""
        samples = self._load_training_samples(self._block_segments(at.epoch, at.block))
        rng = self._make_rng(at.epoch, at.block + 1)
        return ShuffledBlock(samples, draw_weighted_indices(samples, rng), self.batch)

    def next_block_cursor(self, at: StreamCursor) -> StreamCursor:
        """The beginning of the next block."""
        return StreamCursor(at.epoch, at.block + 1) if at.block + 1 < self.blocks else StreamCursor(at.epoch + 1)

    def too_few_samples_error(self) -> StorageError:
        """The error for a window in which no block fills a batch."""
        return StorageError(
            f"the window's {self.window.sample_count} rows, without duplicates and validation games, do not fill a "
            f"batch of {self.batch}: play more games, or choose a smaller batch"
        )

    def _block_segments(self, epoch: int, block: int) -> list[ShardGameRange]:
        """The segments of one block of a pass; all blocks have about the same number of them."""
        order = self._make_rng(epoch, 0).permutation(len(self._segments))
        return [self._segments[number] for number in np.array_split(order, self.blocks)[block]]

    def validation_samples(self) -> TrainingSamples:
        """Samples of games that are never trained on, the newest segments first."""
        parts: list[TrainingSamples] = []
        for samples in self._replay_segments(self._segments, validation=True):
            parts.append(samples)
            if sum(map(len, parts)) >= VALIDATION_SAMPLES:
                break
        return concatenate_samples(parts)

    def _load_training_samples(self, segments: list[ShardGameRange]) -> TrainingSamples:
        """The samples for training in some segments, in their order; each shard is read once and then forgotten."""
        order = sorted(range(len(segments)), key=lambda number: segments[number].shard.sha256)
        replayed = zip(order, self._replay_segments([segments[it] for it in order], validation=False), strict=True)
        return concatenate_samples([samples for _, samples in sorted(replayed, key=itemgetter(0))])

    def _replay_segments(self, segments: Iterable[ShardGameRange], *, validation: bool) -> Iterator[TrainingSamples]:
        """Yield the samples of each segment; a shard is read once for all of its segments that follow each other."""
        for _, group in groupby(segments, key=lambda it: it.shard.sha256):
            same = list(group)
            named = same[0].shard
            shard = self.store.read(named)
            is_held_out = np.array([int(game, 16) % VALIDATION_PARTS == 0 for game in shard.game_ids()])
            is_held_out[list(named.duplicates)] = not validation
            for segment in same:
                samples = shard.samples(segment.first, segment.last)
                wanted = np.flatnonzero(is_held_out[samples.row_of[:, 0]] == validation)
                yield add_training_targets(samples, self.root_share if named.searched_by_net else 0.0).select(wanted)

    def _make_rng(self, epoch: int, block: int) -> np.random.Generator:
        return np.random.Generator(np.random.Philox(key=philox_key(self.seed, epoch << 32 | block)))


def philox_key(seed: int, counter: int) -> npt.NDArray[np.uint64]:
    """The key of the random generator for a seed and a counter, both below 2^64."""
    return np.array([seed, counter], np.uint64)


def split_into_segments(shard: WindowShard) -> list[ShardGameRange]:
    """Cut a shard's games into segments of about SEGMENT_SAMPLES samples."""
    games = max(1, shard.games * SEGMENT_SAMPLES // max(1, shard.samples))
    return [ShardGameRange(shard, first, min(first + games, shard.games)) for first in range(0, shard.games, games)]


def add_training_targets(samples: Samples, root_share: float) -> TrainingSamples:
    """Add the training targets to a shard's samples; `root_share` as for `td_value_targets`."""
    return TrainingSamples(
        samples.states,
        samples.legal,
        samples.policy,
        td_value_targets(samples, root_share),
        samples.ownership,
        samples.score,
        win_within_rounds_targets(samples),
        samples.surprise,
        samples.states.astype(np.int64) @ hash_multipliers(samples.states.shape[1]),
    )


def win_within_rounds_targets(samples: Samples) -> Float32Array:
    """1 where a seat has won within so many rounds, counted from this turn; [R, players, FINISH_ROUNDS]."""
    turns = samples.win.shape[1] * np.array(FINISH_ROUNDS)
    targets: Float32Array = samples.win[:, :, None] * (samples.turns_left[:, None, None] < turns)
    return targets


def td_value_targets(samples: Samples, root_share: float) -> Float32Array:
    """Temporal-difference targets, [R, players]: `root_share` of a sample's root value, the rest the next one's target.

    The winner follows the last sample of a game. So a position is evaluated by what the search found in the decisions
    after it, and less by the end of the game, which says little about the positions long before.
    """
    if root_share == 0 or not len(samples):
        return samples.win
    values = np.zeros_like(samples.win)  # by agent, because the mover changes from sample to sample
    after = np.zeros_like(samples.win)
    np.put_along_axis(values, samples.agents, samples.root_value, axis=1)
    np.put_along_axis(after, samples.agents, samples.win, axis=1)
    game = samples.row_of[:, 0]
    indices = np.flatnonzero(np.append(game[1:] != game[:-1], [True]))  # the last one of each game
    following = after[indices]
    while len(indices):
        values[indices] = following = root_share * values[indices] + (1 - root_share) * following
        has_previous = (indices > 0) & (game[indices - 1] == game[indices])
        indices = indices[has_previous] - 1
        following = following[has_previous]
    targets: Float32Array = np.take_along_axis(values, samples.agents, axis=1)
    return targets


def hash_multipliers(words: int) -> IntArray:
    """Random odd factors, [words]; the sum of their products with the words of a state is its hash."""
    return np.random.Generator(np.random.Philox(key=words)).integers(0, 1 << 62, words) * 2 + 1


def concatenate_samples(parts: list[TrainingSamples]) -> TrainingSamples:
    """Concatenate samples."""
    starts = np.cumsum([0, *(len(part.legal.ids) for part in parts)])
    offsets = [part.legal.offsets[:-1] + start for part, start in zip(parts, starts, strict=False)]
    return TrainingSamples(
        np.concatenate([part.states for part in parts]),
        RaggedIds(np.concatenate([part.legal.ids for part in parts]), np.concatenate([*offsets, starts[-1:]])),
        np.concatenate([part.policy for part in parts]),
        np.concatenate([part.value for part in parts]),
        np.concatenate([part.ownership for part in parts]),
        np.concatenate([part.score for part in parts]),
        np.concatenate([part.finish for part in parts]),
        np.concatenate([part.surprise for part in parts]),
        np.concatenate([part.position for part in parts]),
    )


def sampling_weights(samples: TrainingSamples) -> Float32Array:
    """The expected number of times that each sample is drawn, [R]: more with surprise, less for repeated positions."""
    if not len(samples):
        return np.zeros(0, np.float32)
    mean = float(samples.surprise.mean())
    surprise = samples.surprise / mean if mean > 0 else np.ones(len(samples), np.float32)
    weights = np.minimum(WEIGHT_EVEN + (1 - WEIGHT_EVEN) * surprise, WEIGHT_MAX)
    _, position, counts = np.unique(samples.position, return_inverse=True, return_counts=True)
    capped: Float32Array = (weights * np.minimum(1.0, REPEATS_MAX / counts[position])).astype(np.float32)
    return capped


def draw_weighted_indices(samples: TrainingSamples, rng: np.random.Generator) -> IntArray:
    """Sample numbers in random order, repeated by weight: 2.3 means twice, and a third time with probability 0.3."""
    weights = sampling_weights(samples)
    times = np.floor(weights).astype(np.int64)
    times += rng.random(len(weights)) < weights - times
    numbers: IntArray = rng.permutation(np.repeat(np.arange(len(weights)), times))
    return numbers
