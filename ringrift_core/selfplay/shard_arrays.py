"""The arrays of a shard and their `.npz` encoding (docs/formats/shard.md).

Equal columns give equal bytes. Files may come from other nodes and are not trusted: each array is unpacked only up to
the size that the manifest's counts give, and arrays that do not fit together are a StorageError.
"""

import io
import struct
import zipfile
import zlib
from collections.abc import Sequence
from dataclasses import dataclass, fields
from typing import Any

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import InvariantError, StorageError
from ringrift_core.game.state_vector import END_REASONS
from ringrift_core.selfplay.played_game import (
    CHOICES_MAX,
    FLAGS,
    FULL,
    Float32Array,
    PlayedGame,
    Uint8Array,
    Uint16Array,
)
from ringrift_core.selfplay.shard_manifest import ShardCounts, ShardManifest

IntArray = npt.NDArray[np.int64]
Float16Array = npt.NDArray[np.float16]

UNPACKED_BYTES_MAX = 1 << 30  # limit for all arrays together; 2,000 games on the largest board need a quarter
DEFLATE_LEVEL = 6
FASTEST_LEVEL = 1  # a third of the time, for 14 % more bytes
FIRST_DATE = (1980, 1, 1, 0, 0, 0)  # the earliest date of a zip file; always the same, for equal bytes
ZIP_SYSTEM_UNIX = 3  # recorded as the creating system on every platform, for equal bytes
SCALE = 255  # quantised value of the largest entry in a policy target
SQUARES = np.arange(SCALE + 1, dtype=np.int64) ** 2
ZIP_ERRORS = (  # what the standard library raises on damaged zip files
    *(zipfile.BadZipFile, zlib.error, OSError, EOFError, NotImplementedError, RuntimeError),
    *(ValueError, KeyError, IndexError, OverflowError, struct.error),
)


@dataclass(frozen=True, slots=True)
class SearchResults:
    """What the searches of F samples have found, before a shard rounds it."""

    policy_counts: Uint16Array  # [F] number of legal decisions
    targets: Float32Array  # [P] policy targets, end to end
    root_values: Float32Array  # [F, players]
    surprise: Float32Array  # [F]

    @staticmethod
    def from_columns(columns: "ShardColumns") -> "SearchResults":
        """Undo `round_to_columns`, as far as that is possible."""
        return SearchResults(
            policy_counts=columns.policy_counts,
            targets=dequantize_policy(columns.policy, counts_to_offsets(columns.policy_counts)),
            root_values=columns.root_values.astype(np.float32),
            surprise=columns.surprise.astype(np.float32),
        )

    def round_to_columns(self) -> dict[str, Any]:
        """Return the fields of `ShardColumns` that hold these results."""
        return {
            "policy_counts": self.policy_counts,
            "policy": quantize_policy(self.targets, counts_to_offsets(self.policy_counts)),
            "root_values": self.root_values.clip(0, 1).astype(np.float16),
            "surprise": self.surprise.clip(0).astype(np.float16),
        }


@dataclass(frozen=True, slots=True)
class ShardColumns:
    """A shard's games as arrays, with lists of different lengths end to end.

    G games, C choices, F samples (choices with a policy target), P entries of policy targets.
    """

    counts: npt.NDArray[np.uint32]  # [G] choices of each game
    choices: Uint16Array  # [C]
    flags: Uint8Array  # [C]
    policy_counts: Uint16Array  # [F] number of legal decisions
    policy: Uint8Array  # [P] policy targets, as from `quantize_policy`
    root_values: Float16Array  # [F, players]
    surprise: Float16Array  # [F]
    players: Uint16Array  # [G, players] by agent: index into the manifest's table of players
    seeds: npt.NDArray[np.uint64]  # [G]
    numbers: IntArray  # [G]
    hashes: IntArray  # [G] state hashes of the final states
    winners: Uint8Array  # [G] agents
    ranks: Uint8Array  # [G, players] by agent
    reasons: Uint8Array  # [G] indices into END_REASONS
    plies: Uint16Array  # [G]

    @staticmethod
    def from_games(games: Sequence[PlayedGame]) -> "ShardColumns":
        """Pack games into columns. They must have passed `check_record_consistency`."""
        policy_targets = [target for game in games for target in game.targets]
        results = SearchResults(
            policy_counts=np.array([len(target) for target in policy_targets], np.uint16),
            targets=np.concatenate([np.zeros(0, np.float32), *policy_targets]),
            root_values=np.concatenate([game.root_values for game in games]),
            surprise=np.concatenate([game.surprise for game in games]),
        )
        endings = [game.ending for game in games]
        return ShardColumns(
            counts=np.array([len(game.choices) for game in games], np.uint32),
            choices=np.concatenate([game.choices for game in games]),
            flags=np.concatenate([game.flags for game in games]),
            **results.round_to_columns(),
            players=np.array([game.players for game in games], np.uint16),
            seeds=np.array([game.seed for game in games], np.uint64),
            numbers=np.array([game.number for game in games], np.int64),
            hashes=np.array([ending.hash for ending in endings], np.int64),
            winners=np.array([ending.winner for ending in endings], np.uint8),
            ranks=np.array([ending.ranks for ending in endings], np.uint8),
            reasons=np.array([END_REASONS.index(ending.reason) for ending in endings], np.uint8),
            plies=np.array([ending.plies for ending in endings], np.uint16),
        )

    @staticmethod
    def concatenate(parts: "Sequence[ShardColumns]") -> "ShardColumns":
        """Join the columns of several shards, which must all have the same table of players."""
        names = [column.name for column in fields(ShardColumns)]
        return ShardColumns(**{name: np.concatenate([getattr(part, name) for part in parts]) for name in names})

    def slice_games(self, first: int, last: int) -> "ShardColumns":
        """Return the columns of the games first .. last - 1."""
        choices = slice(*counts_to_offsets(self.counts)[[first, last]])
        samples = slice(*self.sample_offsets()[[first, last]])
        entries = slice(*counts_to_offsets(self.policy_counts)[[samples.start, samples.stop]])
        return self._index_columns(slice(first, last), choices, samples, entries)

    def select_games(self, is_selected: npt.NDArray[np.bool_]) -> "ShardColumns":
        """Return the columns of some games."""
        choices = np.repeat(is_selected, self.counts)
        samples = np.repeat(is_selected, np.diff(self.sample_offsets()))
        return self._index_columns(is_selected, choices, samples, np.repeat(samples, self.policy_counts))

    def _index_columns[Index: (slice, npt.NDArray[np.bool_])](
        self, games: Index, choices: Index, samples: Index, entries: Index
    ) -> "ShardColumns":
        # Most columns have one entry per game. The others are indexed by choice, sample or policy entry.
        indices = {column.name: games for column in fields(ShardColumns)}
        indices.update(choices=choices, flags=choices, policy=entries)
        indices.update(policy_counts=samples, root_values=samples, surprise=samples)
        return ShardColumns(**{name: getattr(self, name)[index] for name, index in indices.items()})

    def sample_offsets(self) -> IntArray:
        """The index of each game's first sample, and the number of all samples, [G + 1]."""
        offsets: IntArray = counts_to_offsets(self.flags & np.uint8(FULL))[counts_to_offsets(self.counts)]
        return offsets

    def count_totals(self) -> ShardCounts:
        """The number of games, plies, decisions and samples."""
        return ShardCounts(
            games=len(self.counts),
            plies=int(self.plies.sum(dtype=np.int64)),
            decisions=len(self.choices),
            samples=len(self.policy_counts),
        )

    def to_npz(self, level: int = DEFLATE_LEVEL) -> bytes:
        """Encode the columns as a `.npz` file. The same content always gives the same bytes.

        A lower compression `level` takes less time. Raises InvariantError if there is too much for one shard.
        """
        if sum(getattr(self, column.name).nbytes for column in fields(self)) > UNPACKED_BYTES_MAX // 2:
            raise InvariantError("too many games for one shard; write several")

        buffer = io.BytesIO()
        with zipfile.ZipFile(buffer, "w") as archive:
            for column in fields(self):
                member = io.BytesIO()
                np.lib.format.write_array(member, getattr(self, column.name), (1, 0), allow_pickle=False)
                info = zipfile.ZipInfo(f"{column.name}.npy", FIRST_DATE)
                info.compress_type = zipfile.ZIP_DEFLATED
                info.create_system = ZIP_SYSTEM_UNIX
                archive.writestr(info, member.getvalue(), compresslevel=level)
        return buffer.getvalue()

    @staticmethod
    def from_npz(content: bytes, manifest: ShardManifest) -> "ShardColumns":
        """Decode the `.npz` file of a shard. Raises StorageError if it is invalid or contradicts the manifest."""
        try:
            with zipfile.ZipFile(io.BytesIO(content)) as archive:
                columns = _NpzReader(archive, manifest).read_columns()
        except ZIP_ERRORS as error:
            raise StorageError(f"damaged: {type(error).__name__}: {str(error)[:200]}") from error
        _validate_columns(columns, manifest)
        return columns


def quantize_policy(targets: Float32Array, offsets: IntArray) -> Uint8Array:
    """Store policy targets in 8 bits per entry: square roots, scaled so that the largest of each target is 255."""
    largest = np.repeat(np.maximum.reduceat(targets, offsets[:-1]), np.diff(offsets))
    roots: Uint8Array = np.rint(np.sqrt(targets / largest) * SCALE).astype(np.uint8)
    return roots


def dequantize_policy(policy: Uint8Array, offsets: IntArray) -> Float32Array:
    """Undo `quantize_policy` for many targets, normalising each. No target may be empty or all zero."""
    if len(offsets) == 1:
        return np.zeros(0, np.float32)
    squares = SQUARES[policy]
    sums = np.add.reduceat(squares, offsets[:-1])
    targets: Float32Array = (squares / np.repeat(sums, np.diff(offsets))).astype(np.float32)
    return targets


def counts_to_offsets(counts: npt.NDArray[np.unsignedinteger]) -> IntArray:
    """Turn the lengths of lists stored end to end into their start offsets and the final end, [lists + 1]."""
    offsets = np.zeros(len(counts) + 1, np.int64)
    np.cumsum(counts, out=offsets[1:], dtype=np.int64)
    return offsets


class _NpzReader:
    """Reads the arrays one by one, each with exactly the size that the manifest and earlier arrays give."""

    def __init__(self, archive: zipfile.ZipFile, manifest: ShardManifest) -> None:
        self.archive = archive
        self.counts = manifest.counts
        self.seats = manifest.header.config_key.players
        expected = sorted(f"{column.name}.npy" for column in fields(ShardColumns))
        if sorted(info.filename for info in archive.infolist()) != expected:
            raise StorageError("not a shard: its arrays do not match the format")
        if sum(info.file_size for info in archive.infolist()) > UNPACKED_BYTES_MAX:
            raise StorageError(f"invalid shard: its unpacked size exceeds the limit of {UNPACKED_BYTES_MAX} bytes")

    def read_columns(self) -> ShardColumns:
        games = self.counts.games
        choices = self.counts.decisions
        samples = self.counts.samples
        seats = self.seats
        lengths = self.read_array("policy_counts", np.uint16, samples)
        return ShardColumns(
            counts=self.read_array("counts", np.uint32, games),
            choices=self.read_array("choices", np.uint16, choices),
            flags=self.read_array("flags", np.uint8, choices),
            policy_counts=lengths,
            policy=self.read_array("policy", np.uint8, int(lengths.sum(dtype=np.int64))),
            root_values=self.read_array("root_values", np.float16, samples, seats),
            surprise=self.read_array("surprise", np.float16, samples),
            players=self.read_array("players", np.uint16, games, seats),
            seeds=self.read_array("seeds", np.uint64, games),
            numbers=self.read_array("numbers", np.int64, games),
            hashes=self.read_array("hashes", np.int64, games),
            winners=self.read_array("winners", np.uint8, games),
            ranks=self.read_array("ranks", np.uint8, games, seats),
            reasons=self.read_array("reasons", np.uint8, games),
            plies=self.read_array("plies", np.uint16, games),
        )

    def read_array(self, name: str, dtype: type[np.generic], *shape: int) -> npt.NDArray[Any]:
        """Read one array. Raises StorageError unless it has exactly this type and shape."""
        header = _npy_header(np.dtype(dtype), shape)
        size = len(header) + int(np.prod(shape, dtype=np.int64)) * np.dtype(dtype).itemsize
        info = self.archive.getinfo(f"{name}.npy")
        if info.file_size != size:
            raise StorageError(
                f"invalid shard: the array {name} has {info.file_size} bytes, but the manifest's counts require {size}"
            )

        with self.archive.open(info) as member:
            content = member.read(size + 1)
        if len(content) != size or not content.startswith(header):
            raise StorageError(f"invalid shard: {name} is not an array of type {np.dtype(dtype)} and shape {shape}")
        return np.frombuffer(content, dtype, offset=len(header)).reshape(shape).copy()


def _npy_header(dtype: np.dtype[np.generic], shape: tuple[int, ...]) -> bytes:
    """Build the expected `.npy` header. Untrusted headers are compared with it instead of being parsed."""
    stream = io.BytesIO()
    header = {"descr": np.lib.format.dtype_to_descr(dtype), "fortran_order": False, "shape": shape}
    np.lib.format.write_array_header_1_0(stream, header)
    return stream.getvalue()


def _validate_columns(columns: ShardColumns, manifest: ShardManifest) -> None:
    """Raise StorageError unless the arrays fit together, so that no kernel reads beyond their ends."""
    seats = manifest.header.config_key.players
    has_target = (columns.flags & FULL) != 0
    counts = columns.counts
    values = columns.root_values
    surprise = columns.surprise
    winners = columns.winners
    ranks = columns.ranks
    reasons = columns.reasons

    for problem, is_valid in (
        ("there are no games, or a game has no choices recorded", len(counts) > 0 and counts.min() > 0),
        ("a game is too long (too many choices recorded)", not len(counts) or counts.max() <= CHOICES_MAX),
        (
            "the game lengths do not add up to the number of recorded choices",
            counts.sum(dtype=np.int64) == len(columns.choices),
        ),
        ("a recorded choice has an unknown flag", not (columns.flags & ~np.uint8(FLAGS)).any()),
        (
            "the number of choices flagged as fully searched differs from the number of policy targets",
            has_target.sum() == len(columns.policy_counts),
        ),
        ("a policy target has fewer than two entries", (columns.policy_counts >= 2).all()),
        ("an entry of root_values is not a probability", ((values >= 0) & (values <= 1)).all()),
        ("a surprise value is negative or not finite", (np.isfinite(surprise) & (surprise >= 0)).all()),
        ("a game has a player that is not in the manifest", (columns.players < len(manifest.header.players)).all()),
        ("a game number is negative", (columns.numbers >= 0).all()),
        ("a game's winner is not one of its players", ((winners >= 1) & (winners <= seats)).all()),
        ("a rank is not between 1 and the number of players", ((ranks >= 1) & (ranks <= seats)).all()),
        ("a game ended for an unknown reason", ((reasons >= 1) & (reasons < len(END_REASONS))).all()),
    ):
        if not is_valid:
            raise StorageError(f"invalid shard: {problem}")

    # This check comes last because it indexes with the lengths of the targets.
    if not _is_policy_max_scaled(columns):
        raise StorageError("invalid shard: the largest entry of each policy target must be 255")


def _is_policy_max_scaled(columns: ShardColumns) -> bool:
    if not len(columns.policy_counts):
        return True
    starts = counts_to_offsets(columns.policy_counts)[:-1]
    return bool((np.maximum.reduceat(columns.policy, starts) == SCALE).all())
