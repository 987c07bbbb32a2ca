"""Reads and writes shards: replayable games in a `.npz` file with a JSON manifest (docs/formats/shard.md).

    samples = read_shard("data/0123456789abcdef.npz").samples()

A shard is named by the digest of its content. The `.npz` is written first and the manifest last, so a shard with a
manifest is complete; files that a killed writer leaves have none and are ignored.
"""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from ringrift_core.blob_digest import BlobRef
from ringrift_core.errors import InvariantError, StorageError
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.selfplay import shard_manifest
from ringrift_core.selfplay.played_game import PlayedGame, check_record_consistency
from ringrift_core.selfplay.samples import Samples, build_samples
from ringrift_core.selfplay.shard_arrays import DEFLATE_LEVEL, ShardColumns
from ringrift_core.selfplay.shard_errors import ShardError, ShardFault
from ringrift_core.selfplay.shard_replay import ShardReplayer
from ringrift_core.storage import fsync_folder, make_folder, read_bounded, write_atomic


@dataclass(frozen=True, slots=True)
class Shard:
    """The games of one file and its manifest. The arrays have been checked; the games have not been replayed yet."""

    manifest: shard_manifest.ShardManifest
    columns: ShardColumns

    def __len__(self) -> int:
        return self.manifest.counts.games

    def game_ids(self) -> list[str]:
        """The id of each game: the first 16 hex digits of a SHA-256 over config, swap option and choices."""
        header = f"{self.manifest.header.config_key} {int(self.manifest.header.swap)}\n".encode()
        games = np.split(self.columns.choices.astype("<u2"), np.cumsum(self.columns.counts[:-1], dtype=np.int64))
        return [hashlib.sha256(header + game.tobytes()).hexdigest()[: shard_manifest.STEM_DIGITS] for game in games]

    def replayer(self) -> ShardReplayer:
        """A replayer for the games of this shard."""
        return ShardReplayer(self.manifest.header.config_key, self.columns, swap=self.manifest.header.swap)

    def samples(self, first: int = 0, last: int | None = None) -> Samples:
        """Return the training samples of the games first .. last - 1, by default of all games.

        Raises ShardError if a game does not replay.
        """
        replayer = self.replayer()
        last = len(self) if last is None else last
        if not 0 <= first <= last <= len(self):
            raise InvariantError(f"games {first} to {last} are outside a shard of {len(self)} games")
        try:
            return build_samples(replayer, first, last)
        except StorageError as error:
            raise ShardError(ShardFault.REPLAY, f"shard {self.manifest.stem}: {error}") from error


def write_shard(folder: Path, games: Sequence[PlayedGame], head: shard_manifest.ShardHeader) -> Path:
    """Write games as a shard and return the path of its `.npz`; after that the shard survives a power cut.

    Raises InvariantError if a game is inconsistent or does not replay, and StorageError if the write fails.
    """
    if not games:
        raise InvariantError("a shard needs at least one game")
    if not 0 < len(head.players) <= shard_manifest.PLAYERS_MAX:
        raise InvariantError(f"a shard needs a table of 1 to {shard_manifest.PLAYERS_MAX} players")
    for game in games:
        check_record_consistency(game, head.config_key, len(head.players))

    columns = ShardColumns.from_games(games)
    require_replay(columns, head)
    takeovers = tuple(game.takeover for game in games if game.takeover is not None)
    return write_shard_columns(folder, columns, head, takeovers=takeovers if len(takeovers) == len(games) else None)


def require_replay(columns: ShardColumns, header: shard_manifest.ShardHeader) -> None:
    """Raise InvariantError unless new games replay, so that a faulty shard never reaches other nodes."""
    try:
        ShardReplayer(header.config_key, columns, swap=header.swap).check_all_games()
    except StorageError as error:
        raise InvariantError(f"not written: {error}") from error


def write_shard_columns(
    folder: Path,
    columns: ShardColumns,
    header: shard_manifest.ShardHeader,
    parts: tuple[shard_manifest.MergedSourceShard, ...] = (),
    takeovers: tuple[int, ...] | None = None,
    level: int = DEFLATE_LEVEL,
) -> Path:
    """Write columns as a shard without checking them, and return the path of its `.npz`.

    For a merged shard, `parts` lists the shards that it was merged from. `level` is that of the compression.
    """
    content = columns.to_npz(level)
    blob = BlobRef.from_bytes(content)
    manifest = shard_manifest.ShardManifest(blob, header, RULES_DIGEST, columns.count_totals(), parts, takeovers)
    manifest_json = manifest.to_json()

    make_folder(folder)
    path = folder / f"{manifest.stem}{shard_manifest.ARRAYS_SUFFIX}"
    if _is_already_written(path, manifest):
        return path
    write_atomic(path, content)
    fsync_folder(folder)  # so that no power cut leaves a manifest without its arrays
    write_atomic(path.with_suffix(shard_manifest.MANIFEST_SUFFIX), manifest_json)
    fsync_folder(folder)
    return path


def _is_already_written(path: Path, manifest: shard_manifest.ShardManifest) -> bool:
    """Whether the folder already has this shard. Games played again from the same seed keep their first date."""
    try:
        return read_shard(path).manifest.blob == manifest.blob
    except ShardError:
        return False


def read_manifest(path: Path | str) -> shard_manifest.ShardManifest:
    """Read a shard's manifest, given either of its files. Raises ShardError if it is missing or invalid."""
    json_path = Path(path).with_suffix(shard_manifest.MANIFEST_SUFFIX)
    try:
        return shard_manifest.ShardManifest.parse(read_bounded(json_path, shard_manifest.MANIFEST_BYTES_MAX))
    except StorageError as error:
        raise ShardError(ShardFault.MANIFEST, error.problem, path=json_path) from error


def read_shard(path: Path | str) -> Shard:
    """Read a shard, given either of its files. Raises ShardError, a StorageError, if it cannot be used."""
    arrays = Path(path).with_suffix(shard_manifest.ARRAYS_SUFFIX)
    manifest = read_manifest(arrays)
    try:
        content = read_bounded(arrays, shard_manifest.SHARD_BYTES_MAX)
    except StorageError as error:
        raise ShardError(ShardFault.MISSING, error.problem, path=arrays) from error

    actual = BlobRef.from_bytes(content)
    expected = manifest.blob
    if actual.size_bytes < expected.size_bytes:
        raise ShardError(
            ShardFault.TRUNCATED, f"truncated: {actual.size_bytes} of {expected.size_bytes} bytes", path=arrays
        )
    if actual != expected:
        raise ShardError(ShardFault.DAMAGED, "damaged: its digest does not match its manifest", path=arrays)

    try:
        return Shard(manifest, ShardColumns.from_npz(content, manifest))
    except StorageError as error:
        raise ShardError(ShardFault.FORMAT, str(error), path=arrays) from error
