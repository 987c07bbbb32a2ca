"""GameBatch: plays many games of one configuration at once, with arrays as arguments and results."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import dataclass
from functools import cache
from threading import Lock

import numba
import numpy as np
import numpy.typing as npt

from ringrift_core.errors import RulesError
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.game import Game
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import batch_ops, jit, observation, playout
from ringrift_core.game.state_vector import END_REASONS, GameVariant, scratch_length, state_length
from ringrift_core.system.resources import usable_cores

IntArray = npt.NDArray[np.int64]
Uint16Array = npt.NDArray[np.uint16]
Int16Array = npt.NDArray[np.int16]
Int8Array = npt.NDArray[np.int8]
GameIndices = IntArray | Sequence[int] | None

PARALLEL_KERNEL_LOCK = Lock()
FORCED_PER_CALL = 64  # forced decisions played per kernel call; longer runs take another call
GAMES_PER_THREAD = 64  # waking a thread for fewer games costs more than it saves, the more so on a busy machine
CHUNKS_PER_THREAD = 4  # parallel tasks per thread, so that an uneven load still fills every core
LEHMER_MODULUS = playout.LEHMER_MODULUS


@dataclass(frozen=True, slots=True)
class RaggedIds:
    """Lists of action ids in one array: list i is ids[offsets[i] : offsets[i + 1]]."""

    ids: Uint16Array  # [total]
    offsets: IntArray  # [lists + 1]

    def __len__(self) -> int:
        return len(self.offsets) - 1

    def is_valid(self) -> bool:
        """True when the offsets rise from 0 to the number of ids and the arrays have the right types."""
        return (
            self.ids.dtype == np.uint16
            and self.ids.ndim == 1
            and self.offsets.dtype == np.int64
            and self.offsets.ndim == 1
            and len(self.offsets) > 0
            and self.offsets[0] == 0
            and int(self.offsets[-1]) == len(self.ids)
            and bool((np.diff(self.offsets) >= 0).all())
        )

    def __getitem__(self, i: int) -> Uint16Array:
        return self.ids[self.offsets[i] : self.offsets[i + 1]]


def kernel_threads_max() -> int:
    """Threads that kernels may use; numba alone would count the machine's cores, not those of the container."""
    return min(int(numba.get_num_threads()), _cached_usable_cores())


@cache
def _cached_usable_cores() -> int:
    """Usable cores, cached because reading the container's limits takes longer than a small batch."""
    return usable_cores()


@contextmanager
def lock_and_limit_threads(games: int | None = None) -> Iterator[None]:
    """Context for calling a parallel kernel: takes a global lock and limits the threads to what `games` games need.

    `games` None allows all threads. The lock is needed because numba's `workqueue` layer, the only one on some systems,
    aborts the process when two threads run parallel kernels at the same time.
    """
    with PARALLEL_KERNEL_LOCK:
        numba_threads = numba.get_num_threads()
        threads = min(numba_threads, _cached_usable_cores())
        if games is not None:
            threads = max(1, min(threads, games // GAMES_PER_THREAD))
        if threads == numba_threads:
            yield
            return
        numba.set_num_threads(threads)
        try:
            yield
        finally:
            numba.set_num_threads(numba_threads)


class GameBatch:
    """`len(batch)` games of one configuration, played by action ids.

    A parameter `rows` [k] selects games by index, each at most once; None selects all. Arguments that are not integers,
    are out of range or differ in length raise RulesError and change nothing.
    """

    CELL_FIELDS = observation.CELL_FIELDS
    GLOBAL_FIELDS = observation.GLOBAL_FIELDS

    def __init__(self, board: Board, variant: GameVariant, states: Int16Array) -> None:
        """Wrap state vectors [batch, words], usually without copying: the caller must not use them afterwards."""
        self.board = board
        self.variant = variant
        length = state_length(board, variant.players)
        if states.dtype != np.int16 or states.ndim != 2 or states.shape[1] != length:
            raise RulesError(f"the states of a batch must be int16 rows of {length} words")
        self._states = np.ascontiguousarray(states)
        # The cached legal ids of each game.
        self._lists: Uint16Array = np.zeros((len(states), board.actions.size), np.uint16)
        self._counts = np.full(len(states), -1, np.int64)  # length of each list; -1: not computed for this state
        chunks = max(1, min(len(states), CHUNKS_PER_THREAD * kernel_threads_max()))
        self._scratch = np.zeros((chunks, scratch_length(board)), np.int16)
        # Each parallel task has its own row of `_scratch` and `_out`.
        self._out: Uint16Array = np.zeros((chunks, board.actions.size), np.uint16)

    @classmethod
    def start(cls, game: str | ConfigKey, count: int, *, swap: bool | None = None) -> "GameBatch":
        """Start `count` new games of a config key such as "hex8_2p"."""
        return cls.of(Game.start(game, swap=swap), count)

    @classmethod
    def of(cls, game: Game, count: int = 1) -> "GameBatch":
        """Create a batch with `count` copies of one game's position."""
        if type(count) is not int or count < 1:
            raise RulesError(f"a batch needs at least one game, not {count!r}")
        return cls(game.board, game.variant, np.tile(game.row, (count, 1)))

    def __len__(self) -> int:
        return len(self._states)

    def __copy__(self) -> "GameBatch":
        """Return independent games in the same positions."""
        return deepcopy(self)

    # ---- state ----

    @property
    def states(self) -> Int16Array:
        """The state vectors, [batch, words], as a view that cannot be written to."""
        view = self._states.view()
        view.flags.writeable = False
        return view

    @property
    def mover(self) -> Int16Array:
        """Seat to move of each game, [batch]."""
        return self._states[:, at.PLAYER].copy()

    @property
    def over(self) -> npt.NDArray[np.bool_]:
        """Which games have ended, [batch]."""
        over: npt.NDArray[np.bool_] = self._states[:, at.REASON] != 0
        return over

    @property
    def plies(self) -> Int16Array:
        """Complete plies of each game, [batch]."""
        return self._states[:, at.PLY].copy()

    @property
    def winner(self) -> Int16Array:
        """Winning seat of each game, 0 while it is active, [batch]."""
        return self._states[:, at.WINNER].copy()

    @property
    def agent_of_seat(self) -> Int16Array:
        """The agent in each seat, from 1; swap_sides exchanges them, [batch, players]."""
        return self._states[:, at.AGENT + 1 : at.AGENT + 1 + self.variant.players].copy()

    def reasons(self) -> list[str]:
        """Why each game ended, "active" while it has not."""
        return [END_REASONS[reason] for reason in self._states[:, at.REASON].tolist()]

    def ranks(self, rows: GameIndices = None) -> IntArray:
        """Competition ranks 1..n of the seats, [k, players]."""
        indices = self._require_unique_indices(rows)
        ranks = np.zeros((len(indices), self.variant.players), np.int64)
        with lock_and_limit_threads(len(indices)):
            batch_ops.rank_many(jit.as_kernel_arg(self._states), jit.as_kernel_arg(indices), jit.as_kernel_arg(ranks))
        return ranks

    def hashes(self, rows: GameIndices = None) -> IntArray:
        """State hash of each game, [k]."""
        indices = self._require_unique_indices(rows)
        hashes = np.zeros(len(indices), np.int64)
        with lock_and_limit_threads(len(indices)):
            batch_ops.hash_many(*self._kernel_args(indices), jit.as_kernel_arg(hashes))
        return hashes

    def observe(self, rows: GameIndices = None) -> tuple[Int8Array, Int16Array]:
        """Raw observations: cell fields int8 [k, len(CELL_FIELDS), cells], global fields int16 [k, len(GLOBAL_FIELDS)].

        Seats are relative to the mover; counts are clipped at 127. nn/input_features.py turns them into planes.
        """
        indices = self._require_unique_indices(rows)
        cells = np.zeros((len(indices), len(self.CELL_FIELDS) * self.board.cell_count), np.int8)
        global_fields = np.zeros((len(indices), len(self.GLOBAL_FIELDS)), np.int16)
        with lock_and_limit_threads(len(indices)):
            batch_ops.observe_many(
                *self._kernel_args(indices), jit.as_kernel_arg(cells), jit.as_kernel_arg(global_fields)
            )
        return cells.reshape(len(indices), len(self.CELL_FIELDS), self.board.cell_count), global_fields

    # ---- legal decisions and play ----

    def legal(self, rows: GameIndices = None) -> RaggedIds:
        """Legal decisions of each game, ascending; an empty list when it is over."""
        indices = self._require_unique_indices(rows)
        self._fill_legal_cache(indices)
        return self._gather_ragged(self._lists, indices, self._counts[indices])

    def apply(self, actions: npt.ArrayLike, rows: GameIndices = None) -> None:
        """Play one decision per game, [k]; if any of them is illegal, raise RulesError and play none."""
        indices = self._require_unique_indices(rows)
        decisions = _to_int64_array("decisions", actions)
        if decisions.shape != indices.shape:
            raise RulesError(
                f"expected one decision for each of the {len(indices)} games, not an array of shape {decisions.shape}"
            )

        self._fill_legal_cache(indices)
        arrays = (self._scratch, self._out, decisions, self._lists, self._counts)
        with lock_and_limit_threads(len(indices)):
            illegal_index = batch_ops.apply_many(
                *self._kernel_args(indices), *(jit.as_kernel_arg(array) for array in arrays)
            )
        if illegal_index != at.NONE:
            legal_ids = self.legal(indices[illegal_index : illegal_index + 1])[0]
            examples = f"there are {len(legal_ids)} legal decisions, such as {legal_ids[:8].tolist()}"
            reason = examples if len(legal_ids) else "the game is over"
            raise RulesError(
                f"game {indices[illegal_index]}: decision {decisions[illegal_index]} is not legal; {reason}"
            )
        self._counts[indices] = -1

    def advance(self, rows: GameIndices = None) -> RaggedIds:
        """Play forced decisions in each game up to its next real choice or end; return the ids played."""
        indices = self._require_unique_indices(rows)
        forced: Uint16Array = np.zeros((len(indices), FORCED_PER_CALL), np.uint16)
        played = np.zeros(len(indices), np.int64)
        arrays = (self._scratch, self._lists, self._counts, forced, played)
        with lock_and_limit_threads(len(indices)):
            batch_ops.advance_many(*self._kernel_args(indices), *(jit.as_kernel_arg(array) for array in arrays))
        ragged = self._gather_ragged(forced, np.arange(len(indices)), played)

        # Games that have filled their row of `forced` may have more forced decisions.
        unfinished = np.flatnonzero(played == FORCED_PER_CALL)
        if not len(unfinished):
            return ragged
        later_ids = self.advance(indices[unfinished])
        parts: list[Uint16Array] = [ragged[i] for i in range(len(indices))]
        for i, index in enumerate(unfinished):
            parts[index] = np.concatenate([parts[index], later_ids[i]])
        lengths = np.array([len(part) for part in parts], np.int64)
        return RaggedIds(np.concatenate(parts), np.concatenate([[0], np.cumsum(lengths)]))

    def play_random(self, seeds: npt.ArrayLike, plies: int = 30_000) -> IntArray:
        """Continue every game with uniformly random decisions until it ends or has `plies` plies, on all threads.

        `seeds` [batch] seeds one generator per game, with 1 .. 2^31 - 2. Returns the generators' final states.
        """
        rng_states = _to_int64_array("seeds", seeds).copy()
        if rng_states.shape != (len(self),) or rng_states.min() < 1 or rng_states.max() >= LEHMER_MODULUS:
            raise RulesError(f"each of the {len(self)} games needs a seed between 1 and {LEHMER_MODULUS - 1}")
        if type(plies) is not int:
            raise RulesError(f"plies must be an integer, not {plies!r}")
        arrays = (self.board.flat, self._states, self._scratch, self._out, rng_states)
        with lock_and_limit_threads():
            table, states, scratch, out, generators = (jit.as_kernel_arg(array) for array in arrays)
            playout.play_random(table, states, scratch, out, generators, plies)
        self._counts[:] = -1
        return rng_states

    # ---- copies ----

    def copy(self, rows: GameIndices = None) -> "GameBatch":
        """Copy the selected games into a new batch. Here `rows` may contain a game more than once."""
        indices = _game_indices(len(self), rows)
        return GameBatch(self.board, self.variant, self._states[indices])

    def assign(self, rows: GameIndices, other: "GameBatch", other_rows: GameIndices = None) -> None:
        """Overwrite games of this batch with copies of games of another batch of the same configuration."""
        if (other.board, other.variant) != (self.board, self.variant):
            raise RulesError("this batch cannot hold games of another configuration")
        targets = self._require_unique_indices(rows)
        source = _game_indices(len(other), other_rows)
        if len(targets) != len(source):
            raise RulesError(f"{len(source)} games cannot overwrite {len(targets)}")
        self._states[targets] = other.states[source]
        self._counts[targets] = -1

    def mapped(self, symmetries: npt.ArrayLike, rows: GameIndices = None) -> "GameBatch":
        """Return the images of the games under `symmetries`, which has one index into Board.symmetries per game."""
        indices = self._require_unique_indices(rows)
        images = np.zeros((len(indices), self._states.shape[1]), np.int16)
        with lock_and_limit_threads(len(indices)):
            numbers = self._validate_symmetries(symmetries, indices)
            batch_ops.map_states(*self._kernel_args(indices), jit.as_kernel_arg(numbers), jit.as_kernel_arg(images))
        return GameBatch(self.board, self.variant, images)

    def map_ids(self, symmetries: npt.ArrayLike, lists: RaggedIds, rows: GameIndices = None) -> Uint16Array:
        """Convert legal decisions to the ids that they have in the games returned by `mapped`.

        Returns one id per id of `lists`, in the same order, so the result for an ascending list may not be ascending.
        """
        indices = self._require_unique_indices(rows)
        if len(lists) != len(indices) or not lists.is_valid():
            raise RulesError(
                f"expected one list of ids for each of the {len(indices)} games, as returned by `legal(rows)`"
            )
        ids = lists.ids.copy()
        with lock_and_limit_threads(len(indices)):
            arrays = (self._validate_symmetries(symmetries, indices), self._scratch, lists.offsets, ids)
            batch_ops.map_actions(*self._kernel_args(indices), *(jit.as_kernel_arg(array) for array in arrays))
        return ids

    # ---- arguments ----

    def _require_unique_indices(self, rows: GameIndices) -> IntArray:
        indices = _game_indices(len(self), rows)
        if rows is not None and len(set(indices.tolist())) != len(indices):
            raise RulesError("each game may appear only once per call")
        return indices

    def _validate_symmetries(self, symmetries: npt.ArrayLike, indices: IntArray) -> IntArray:
        numbers = _to_int64_array("symmetries", symmetries)
        count = len(self.board.symmetries)
        if numbers.shape != indices.shape or (len(numbers) and (numbers.min() < 0 or numbers.max() >= count)):
            raise RulesError(f"each game needs one symmetry, 0..{count - 1}")
        return numbers

    def _kernel_args(self, indices: IntArray) -> tuple[jit.Table, jit.Rows, jit.Words]:
        return jit.as_kernel_arg(self.board.flat), jit.as_kernel_arg(self._states), jit.as_kernel_arg(indices)

    def _fill_legal_cache(self, indices: IntArray) -> None:
        uncached = indices[self._counts[indices] < 0]
        if len(uncached):
            arrays = (self._scratch, self._lists, self._counts)
            with lock_and_limit_threads(len(uncached)):
                batch_ops.legal_many(*self._kernel_args(uncached), *(jit.as_kernel_arg(array) for array in arrays))

    @staticmethod
    def _gather_ragged(lists: Uint16Array, indices: IntArray, counts: IntArray) -> RaggedIds:
        offsets = np.zeros(len(indices) + 1, np.int64)
        np.cumsum(counts, out=offsets[1:])
        ids: Uint16Array = np.zeros(offsets[-1], np.uint16)
        with lock_and_limit_threads(len(indices)):
            batch_ops.gather_many(*(jit.as_kernel_arg(array) for array in (lists, indices, offsets, ids)))
        return RaggedIds(ids, offsets)


def _to_int64_array(argument_name: str, values: npt.ArrayLike) -> IntArray:
    """Convert an argument to an int64 array. Raises RulesError if it holds anything but integers that fit."""
    try:
        array = np.asarray(values)
    except ValueError:
        raise RulesError(f"{argument_name} must be a list of integers") from None
    if array.size == 0:
        return np.zeros(array.shape, np.int64)
    if array.dtype.kind not in "iu" or (array.dtype == np.uint64 and array.max() > np.iinfo(np.int64).max):
        raise RulesError(f"{argument_name} must be integers, not {array.dtype}")
    return np.ascontiguousarray(array, np.int64)


def _game_indices(games: int, rows: GameIndices) -> IntArray:
    """Return the indices of the selected games as an array. Raises RulesError if one is out of range."""
    if rows is None:
        return np.arange(games)
    indices = _to_int64_array("rows", rows)
    if indices.ndim != 1 or (len(indices) and (indices.min() < 0 or indices.max() >= games)):
        raise RulesError(f"rows must be game indices, 0..{games - 1}")
    return indices
