"""Yields the batches of a training run; their order is a pure function of window, seed and batch size.

A pass goes through the window's segments (a few games of one shard each) in random order, one block of segments at a
time. The samples of a block are replayed into memory, repeated by their weights, shuffled and cut into batches.
So a batch mixes games of the whole window while memory holds only one block, and a cursor of three numbers is enough to
resume a run.

The stream keeps the shards that it has inflated, as far as its cache allows, because each block takes only a small part
of a shard. If the whole window fits in the cache when it is replayed, each segment is replayed only once.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import StorageError
from ringrift_core.game.batch import Int16Array, RaggedIds
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.architecture_presets import FINISH_ROUNDS
from ringrift_core.selfplay.samples import Int8Array, Samples
from ringrift_core.selfplay.shard_io import Shard
from ringrift_core.system.worker_threads import map_in_threads
from ringrift_core.training.loading.window_cache import WindowCache, count_array_bytes
from ringrift_core.training.replay_window.window_builder import ReplayWindow, ShardReader, WindowShard

IntArray = npt.NDArray[np.int64]
Float32Array = npt.NDArray[np.float32]

SEGMENT_SAMPLES = 2_048  # about this many samples are replayed at a time
# A block has this many cells in all its samples: 65,536 samples on the smallest board, 9,000 on the largest.
BLOCK_CELLS = 1 << 22
BLOCK_BATCHES = 4  # a block has samples for at least this many batches, or is the whole window
VALIDATION_PARTS = 20  # one game in 20, chosen by its id, is kept for validation
VALIDATION_SAMPLES = 4_096
# The share of the sampling weight that is equal for all samples. The rest is proportional to surprise, as in KataGo.
WEIGHT_EVEN = 0.5
WEIGHT_MAX = 4.0
# Host memory for the window. On the small boards, a sample takes about 60 bytes inflated and 1,300 replayed. Replaying
# is a twentieth of the work of a CPU, but would hold up a GPU.
CPU_CACHE_BYTES = 128 << 20
GPU_CACHE_BYTES = 1 << 30
REPLAYED_CACHE_SHARE = 0.85  # the rest is for the shards
GPU_THREADS_MAX = 4  # more would mostly wait for the GIL, and take it from the thread that launches the steps
REPEATS_MAX = 8  # all copies of a position in a block, as in openings, together weigh at most this many samples


@dataclass(frozen=True, slots=True)
class StreamCursor:
    """The position of a run in its stream: the pass over the window, the block in it, and the next batch."""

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
        """Return the samples at the indices `which`. An index may occur more than once."""
        # Legal ids and policy are ragged. Shift each entry of the result back to its index in the source.
        sizes = np.diff(self.legal.offsets)[which]
        offsets = np.concatenate([[0], np.cumsum(sizes)])
        entries = np.repeat(self.legal.offsets[which] - offsets[:-1], sizes) + np.arange(offsets[-1])
        return TrainingSamples(
            states=self.states[which],
            legal=RaggedIds(self.legal.ids[entries], offsets),
            policy=self.policy[entries],
            value=self.value[which],
            ownership=self.ownership[which],
            score=self.score[which],
            finish=self.finish[which],
            surprise=self.surprise[which],
            position=self.position[which],
        )


@dataclass(frozen=True, slots=True)
class ShuffledBlock:
    """The samples of a block in memory, and the order in which they are drawn."""

    samples: TrainingSamples
    draws: IntArray  # sample numbers, which may repeat
    batch: int  # samples per batch

    def __len__(self) -> int:
        """The number of full batches."""
        return len(self.draws) // self.batch

    @property
    def batch_draws(self) -> IntArray:
        """The sample numbers of each full batch, [batches, batch]."""
        return self.draws[: len(self) * self.batch].reshape(len(self), self.batch)


@dataclass(frozen=True, slots=True)
class InflatedShard:
    """A shard in memory, and which of its games serve which purpose. Duplicate games serve neither."""

    shard: Shard
    is_for_training: npt.NDArray[np.bool_]  # [games]
    is_for_validation: npt.NDArray[np.bool_]  # [games]


StreamCache = WindowCache[str | tuple[str, int], InflatedShard | TrainingSamples]  # by digest; by digest and first game


@dataclass(slots=True)
class SampleStream:
    """The stream of batches from a window; continues at `cursor`."""

    store: ShardReader
    window: ReplayWindow
    batch: int  # samples per batch
    seed: int
    root_share: float  # weight of the search's value in the value target; see `td_value_targets`
    cursor: StreamCursor = field(default_factory=StreamCursor)
    threads: int = 1  # threads that may prepare batches; the batches do not depend on it
    # Only streams with the same window and `root_share` may share a cache.
    cache: StreamCache = field(default_factory=lambda: cache_for_device("cpu"))
    blocks: int = field(init=False)  # number of blocks in one pass
    _segments: list[ShardGameRange] = field(init=False)

    def __post_init__(self) -> None:
        key = ConfigKey.parse(self.window.config_key)
        self._segments = [segment for shard in self.window.shards for segment in split_into_segments(shard)]
        block_size = max(BLOCK_CELLS // Board.of(key.board_type).cell_count, BLOCK_BATCHES * self.batch)
        self.blocks = max(1, min(len(self._segments), self.window.sample_count // block_size))

    def batches(self) -> Iterator[TrainingSamples]:
        """Yield the batches of `iter_blocks`; the cursor is moved past each batch before it is yielded."""
        for start, block in self.iter_blocks():
            for number in range(start.batch, len(block)):
                self.cursor = replace(start, batch=number + 1)
                yield block.samples.select(block.batch_draws[number])

    def iter_blocks(self) -> Iterator[tuple[StreamCursor, ShuffledBlock]]:
        """Yield blocks from the cursor on, without end, each with the position of its first batch that is still due.

        Raises StorageError if a shard differs from the one that the window lists, or if no block fills a batch.
        """
        at = self.cursor
        empty_blocks = 0  # consecutive blocks without a full batch
        while empty_blocks < self.blocks:
            block = self.load_block(at)
            empty_blocks = 0 if len(block) else empty_blocks + 1
            yield at, block
            at = StreamCursor(at.epoch, at.block + 1) if at.block + 1 < self.blocks else StreamCursor(at.epoch + 1)
        raise StorageError(
            f"the window's {self.window.sample_count} rows, without duplicates and validation games, do not fill a "
            f"batch of {self.batch}: play more games, or choose a smaller batch"
        )

    def load_block(self, at: StreamCursor) -> "ShuffledBlock":
        """Replay the block at a cursor and draw its samples. Raises StorageError if a shard cannot be used."""
        samples = self._load_training_samples(self._block_segments(at.epoch, at.block))
        rng = self._make_rng(at.epoch, at.block + 1)  # number 0 shuffles the segments
        return ShuffledBlock(samples, draw_weighted_indices(samples, rng), self.batch)

    def _block_segments(self, epoch: int, block: int) -> list[ShardGameRange]:
        """The segments of one block of a pass; all blocks have about the same number of them."""
        order = self._make_rng(epoch, 0).permutation(len(self._segments))
        return [self._segments[number] for number in np.array_split(order, self.blocks)[block]]

    def validation_samples(self) -> TrainingSamples:
        """Load about VALIDATION_SAMPLES samples from games that are never trained on, newest shards first."""
        parts: list[TrainingSamples] = []
        for samples in self._replay_validation_games():
            parts.append(samples)
            if sum(map(len, parts)) >= VALIDATION_SAMPLES:
                break
        return concatenate_samples(parts)

    def _load_training_samples(self, segments: list[ShardGameRange]) -> TrainingSamples:
        """Load the training samples of some segments, in the order of the segments."""
        # Each shard is one task, so that it is read at most once.
        by_shard = defaultdict[str, list[ShardGameRange]](list)
        for segment in segments:
            by_shard[segment.shard.sha256].append(segment)
        parts = map_in_threads(self._replay_training_games, list(by_shard.values()), self.threads)
        parts_by_shard = dict(zip(by_shard, map(iter, parts), strict=True))
        return concatenate_samples([next(parts_by_shard[segment.shard.sha256]) for segment in segments])

    def _replay_training_games(self, segments: list[ShardGameRange]) -> list[TrainingSamples]:
        """Return the training samples of each of some segments of one shard."""
        entry = segments[0].shard
        inflated = None
        parts = []
        for segment in segments:
            part = self.cache.get((entry.sha256, segment.first))
            if not isinstance(part, TrainingSamples):
                inflated = inflated or self._inflate_shard(entry)
                samples = inflated.shard.samples(segment.first, segment.last)
                indices = np.flatnonzero(inflated.is_for_training[samples.row_of[:, 0]])
                part = add_training_targets(samples, self._choose_root_share(entry)).select(indices)
                window_bytes = self.window.sample_count * count_array_bytes(part) / max(1, len(part))
                if window_bytes <= REPLAYED_CACHE_SHARE * self.cache.size_bytes:
                    self.cache.offer((entry.sha256, segment.first), part)
            parts.append(part)
        return parts

    def _replay_validation_games(self) -> Iterator[TrainingSamples]:
        """Yield the validation samples of each segment."""
        for entry in self.window.shards:
            inflated = self._inflate_shard(entry)
            for segment in split_into_segments(entry):
                games = segment.first + np.flatnonzero(inflated.is_for_validation[segment.first : segment.last])
                yield replay_single_games(inflated.shard, games.tolist(), self._choose_root_share(entry))

    def _inflate_shard(self, entry: WindowShard) -> InflatedShard:
        inflated = self.cache.get(entry.sha256)
        if not isinstance(inflated, InflatedShard):
            shard = self.store.read(entry)
            is_held_out = np.array([int(game, 16) % VALIDATION_PARTS == 0 for game in shard.game_ids()])
            is_distinct = np.ones(len(shard), np.bool_)
            is_distinct[list(entry.duplicates)] = False
            inflated = InflatedShard(shard, is_distinct & ~is_held_out, is_distinct & is_held_out)
            self.cache.offer(entry.sha256, inflated)
        return inflated

    def _choose_root_share(self, entry: WindowShard) -> float:
        return self.root_share if entry.searched_by_net else 0.0

    def _make_rng(self, epoch: int, block: int) -> np.random.Generator:
        return np.random.Generator(np.random.Philox(key=philox_key(self.seed, epoch << 32 | block)))


def cache_for_device(device_type: str) -> StreamCache:
    """Make the cache for a run on a "cpu" or on a GPU."""
    return WindowCache(CPU_CACHE_BYTES if device_type == "cpu" else GPU_CACHE_BYTES)


def threads_for_device(device_type: str, cores: int) -> int:
    """How many threads replay the window of a run that has these cores."""
    return cores if device_type == "cpu" else min(cores, GPU_THREADS_MAX)


def philox_key(seed: int, counter: int) -> npt.NDArray[np.uint64]:
    """The key of the random generator for a seed and a counter, both below 2^64."""
    return np.array([seed, counter], np.uint64)


def split_into_segments(shard: WindowShard) -> list[ShardGameRange]:
    """Cut a shard's games into segments of about SEGMENT_SAMPLES samples."""
    games = max(1, shard.games * SEGMENT_SAMPLES // max(1, shard.samples))
    return [ShardGameRange(shard, first, min(first + games, shard.games)) for first in range(0, shard.games, games)]


def replay_single_games(shard: Shard, games: list[int], root_share: float) -> TrainingSamples:
    """Return the samples of a few games of a shard, without replaying the games between them."""
    ranges = [(game, game + 1) for game in games] or [(0, 0)]
    return concatenate_samples([add_training_targets(shard.samples(*bounds), root_share) for bounds in ranges])


def add_training_targets(samples: Samples, root_share: float) -> TrainingSamples:
    """Add the training targets to a shard's samples. `root_share` is passed to `td_value_targets`."""
    return TrainingSamples(
        states=samples.states,
        legal=samples.legal,
        policy=samples.policy,
        value=td_value_targets(samples, root_share),
        ownership=samples.ownership,
        score=samples.score,
        finish=win_within_rounds_targets(samples),
        surprise=samples.surprise,
        position=np.einsum("sw,w->s", samples.states, hash_multipliers(samples.states.shape[1])),
    )


def win_within_rounds_targets(samples: Samples) -> Float32Array:
    """Return 1 where a seat wins within each horizon of FINISH_ROUNDS, else 0, [R, players, horizons]."""
    turns = samples.win.shape[1] * np.array(FINISH_ROUNDS)  # a round has one turn per player
    targets: Float32Array = samples.win[:, :, None] * (samples.turns_left[:, None, None] < turns)
    return targets


def td_value_targets(samples: Samples, root_share: float) -> Float32Array:
    """Compute temporal-difference value targets, [R, players].

    Within a game, target[t] = root_share * root_value[t] + (1 - root_share) * target[t + 1], and the target after the
    last sample is the winner. So a position is valued mostly by what the search found in the next decisions, and less
    by the end of the game, which says little about positions long before it.
    """
    if root_share == 0 or not len(samples):
        return samples.win

    # Work by agent, because the relative seats change with the player to move.
    values = np.zeros_like(samples.win)
    winners = np.zeros_like(samples.win)
    np.put_along_axis(values, samples.agents, samples.root_value, axis=1)
    np.put_along_axis(winners, samples.agents, samples.win, axis=1)

    # Arrange the root values' terms as [distance from the game's last sample, game, agent].
    game_of = samples.row_of[:, 0]
    last_samples = np.flatnonzero(np.append(game_of[1:] != game_of[:-1], [True]))
    indices = np.arange(len(samples))
    games = np.searchsorted(last_samples, indices)
    distances = last_samples[games] - indices
    next_targets = winners[last_samples]
    by_distance = np.zeros((distances.max() + 1, *next_targets.shape), np.float32)
    by_distance[distances, games] = root_share * values

    # Walk backwards through all games at once.
    for distance in range(len(by_distance)):
        next_targets = by_distance[distance] + (1 - root_share) * next_targets
        by_distance[distance] = next_targets

    targets: Float32Array = np.take_along_axis(by_distance[distances, games], samples.agents, axis=1)
    return targets


def hash_multipliers(words: int) -> IntArray:
    """Return fixed random odd factors, [words]. Their dot product with a state is the state's hash."""
    return np.random.Generator(np.random.Philox(key=words)).integers(0, 1 << 62, words) * 2 + 1


def concatenate_samples(parts: list[TrainingSamples]) -> TrainingSamples:
    """Join several sets of samples, keeping their order."""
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
    """Return the expected number of times that each sample is drawn in one pass, [R]."""
    if not len(samples):
        return np.zeros(0, np.float32)

    # Favour the samples at which the search disagreed with the prior.
    mean = float(samples.surprise.mean())
    surprise = samples.surprise / mean if mean > 0 else np.ones(len(samples), np.float32)
    weights = np.minimum(WEIGHT_EVEN + (1 - WEIGHT_EVEN) * surprise, WEIGHT_MAX)

    # Scale down positions that occur more than REPEATS_MAX times.
    _, position, counts = np.unique(samples.position, return_inverse=True, return_counts=True)
    capped_weights: Float32Array = (weights * np.minimum(1.0, REPEATS_MAX / counts[position])).astype(np.float32)
    return capped_weights


def draw_weighted_indices(samples: TrainingSamples, rng: np.random.Generator) -> IntArray:
    """Return shuffled sample indices, each repeated according to its weight.

    A weight of 2.3 means twice, and a third time with probability 0.3.
    """
    weights = sampling_weights(samples)
    repeats = np.floor(weights).astype(np.int64)
    repeats += rng.random(len(weights)) < weights - repeats
    indices: IntArray = rng.permutation(np.repeat(np.arange(len(weights)), repeats))
    return indices
