"""Remembers which shards of the last window replayed correctly, because the next window mostly has the same ones.

The file in the cache folder has one digest per line. If it is lost or damaged, the shards are replayed again.
"""

from contextlib import suppress
from hashlib import sha256

from ringrift_core.config.environment import cache_dir
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.selfplay.shard_io import Shard
from ringrift_core.storage import make_folder, read_bounded, write_atomic
from ringrift_core.training.run_files.run_folder import WINDOW_BYTES_MAX


class ReplayCache:
    """Replays the shards of one configuration, except those that passed for the last window on this machine."""

    def __init__(self, key: ConfigKey) -> None:
        self._path = cache_dir() / "replayed" / f"{key}.txt"
        self._current_digests: set[bytes] = set()
        self._previous_digests: set[bytes] = set()
        with suppress(StorageError):
            self._previous_digests = set(read_bounded(self._path, WINDOW_BYTES_MAX).split())

    def check_games(self, shard: Shard) -> None:
        """Raise StorageError if a game of the shard differs from its record. Several threads may call this."""
        manifest = shard.manifest
        replay_inputs = f"{manifest.rules_digest} {manifest.header.swap} {manifest.blob.sha256}"
        digest = sha256(replay_inputs.encode()).hexdigest().encode()
        if digest not in self._previous_digests:
            shard.replayer().check_all_games()
        self._current_digests.add(digest)

    def save(self) -> None:
        """Replace the stored digests with those of the shards that have passed, unless the folder is not writable."""
        with suppress(StorageError):
            make_folder(self._path.parent)
            write_atomic(self._path, b"\n".join(self._current_digests))
