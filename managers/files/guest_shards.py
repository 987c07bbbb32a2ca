"""GuestShardLog: remembers in a file which shards guests have made, and counts the games that this node has read.

A guest's games count once one of the cluster's own nodes has replayed them, and that node counts them, so a guest
cannot count what it has not played. The file has a line for each shard, with the counts of its maker from then on: a
shard counts once, even if it is deleted here and arrives again, or the node restarts. Copies of shards that another
node has read have a line, too, which counts nothing. Thread-safe, but not for the event loop's thread.
"""

from collections.abc import Mapping
from pathlib import Path
from threading import Lock

from managers.files.file_ref import FileRef
from managers.state.records.learners import SelfplayCount
from managers.state.records.tokens import GUEST_NAME
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.shard_manifest import STEM
from ringrift_core.storage import exists, make_folder, translate_write_errors, write_atomic

SHARDS_MAX = 200_000  # how many of the latest shards are remembered; each takes a line of 100 bytes
LINE_FIELDS = 7  # game, stem and guest, then the guest's games, samples, evaluations and time of its newest game
GUEST_FIELD = 2


class GuestShardLog:
    """The file of guests' shards."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lines: dict[tuple[str, str], str] = {}  # by configuration and shard, the latest last
        self._counts: dict[str, dict[str, SelfplayCount]] = {}  # by configuration and guest
        self._is_loaded = False
        self._lock = Lock()

    @classmethod
    def read_producers(cls, path: Path) -> dict[str, str]:
        """Return the guest that made each shard, by stem.

        It never repairs the file, to which a node may be appending.
        """
        log = cls(path)
        log._read()
        return {stem: line.split(" ")[GUEST_FIELD] for (_, stem), line in log._lines.items()}

    def record_producer(self, game: str, stem: str, guest: str) -> None:
        """Remember who made a shard, without counting it. Raises StorageError if it cannot be stored."""
        with self._lock:
            self._load()
            self._append_entry(game, stem, guest, SelfplayCount(), SelfplayCount())

    def counts_by_guest(self, game: str) -> Mapping[str, SelfplayCount]:
        """Return the games and samples of a configuration that this node has counted for each guest."""
        with self._lock:
            self._load()
            return self._counts.get(game, {}).copy()

    def find_producer(self, game: str, stem: str) -> str | None:
        """Return the guest that made a shard, or None if no guest did, as far as this node knows."""
        with self._lock:
            self._load()
            line = self._lines.get((game, stem))
        return None if line is None else line.split(" ")[GUEST_FIELD]

    def record_uncounted_copy(self, ref: FileRef) -> None:
        """Remember who made a shard that another node has read. Raises StorageError if it cannot be stored."""
        if ref.guest is not None:
            self.record_producer(ref.game, ref.stem, ref.guest)

    def count_guest_shard(self, ref: FileRef, guest: str, made: SelfplayCount, known: SelfplayCount) -> None:
        """Add a shard's counts (`made`) to its guest's totals. `known` has the guest's totals in the state.

        Raises StorageError if the entry cannot be stored. The shard then does not count.
        """
        with self._lock:
            self._load()
            self._append_entry(ref.game, ref.stem, guest, made, known)

    def _append_entry(
        self, game: str, stem: str, guest: str, shard_count: SelfplayCount, state_count: SelfplayCount
    ) -> None:
        """Append a line with the guest's new totals, unless the shard already has one."""
        if (game, stem) in self._lines:
            return
        local_count = self._counts.get(game, {}).get(guest, SelfplayCount())
        count = SelfplayCount(
            games=max(local_count.games, state_count.games) + shard_count.games,
            rows=max(local_count.rows, state_count.rows) + shard_count.rows,
            evaluations=max(local_count.evaluations, state_count.evaluations) + shard_count.evaluations,
            newest_at=max(local_count.newest_at, state_count.newest_at, shard_count.newest_at),
        )

        line = f"{game} {stem} {guest} {count.games} {count.rows} {count.evaluations} {count.newest_at:.0f}\n"
        make_folder(self._path.parent)
        with translate_write_errors(self._path), self._path.open("a", encoding="ascii") as file:
            file.write(line)
        self._apply_line(line)

    def _load(self) -> None:
        """Read the file on the first call, and rewrite it without torn lines and without those beyond SHARDS_MAX."""
        if self._is_loaded:
            return
        content = self._read()
        valid_content = "".join(self._lines.values())
        if content != valid_content:
            write_atomic(self._path, valid_content.encode())
        self._is_loaded = True

    def _read(self) -> str:
        try:
            content = self._path.read_text("ascii", "replace") if exists(self._path) else ""
        except OSError as error:
            raise StorageError(f"cannot be read: {error.strerror}", path=self._path) from error
        for line in content.splitlines(keepends=True):
            self._apply_line(line)
        return content

    def _apply_line(self, line: str) -> None:
        fields = line.split(" ")
        if not line.endswith("\n") or len(fields) != LINE_FIELDS:
            return
        game, stem, guest = fields[:3]
        if not STEM.fullmatch(stem) or not GUEST_NAME.fullmatch(guest):
            return
        try:
            games, samples, evaluations, newest_at = map(int, fields[3:])
        except ValueError:
            return

        count = SelfplayCount(games=games, rows=samples, evaluations=evaluations, newest_at=newest_at)
        self._counts.setdefault(game, {})[guest] = count
        self._lines[game, stem] = line
        while len(self._lines) > SHARDS_MAX:
            del self._lines[next(iter(self._lines))]
