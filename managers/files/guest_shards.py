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
from ringrift_core.storage import exists, make_folder, write_atomic

SHARDS_MAX = 200_000  # that are remembered, the latest; a line has 100 bytes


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
        """The guest that made each shard, by stem. It never repairs the file, to which a node may be appending."""
        log = cls(path)
        log._read()
        return {stem: line.split(" ")[2] for (_, stem), line in log._lines.items()}

    def record_producer(self, game: str, stem: str, guest: str) -> None:
        """Remember who made a shard, without counting it; StorageError when it cannot be stored."""
        with self._lock:
            self._load()
            self._append_entry(game, stem, guest, SelfplayCount(), SelfplayCount())

    def counts_by_guest(self, game: str) -> Mapping[str, SelfplayCount]:
        """What each guest has made of a configuration, as far as this node counts it."""
        with self._lock:
            self._load()
            return self._counts.get(game, {}).copy()

    def find_producer(self, game: str, stem: str) -> str | None:
        """The guest that made a shard; None if no guest did, as far as this node knows."""
        with self._lock:
            self._load()
            line = self._lines.get((game, stem))
        return None if line is None else line.split(" ")[2]

    def record_uncounted_copy(self, ref: FileRef) -> None:
        """Remember who made a shard that another node has read; StorageError when it cannot be stored."""
        if ref.guest is not None:
            self.record_producer(ref.game, ref.stem, ref.guest)

    def count_guest_shard(self, ref: FileRef, guest: str, made: SelfplayCount, known: SelfplayCount) -> None:
        """Add what a shard has to the counts of its maker; `known` are those in the state.

        StorageError when it cannot be stored: then it does not count.
        """
        with self._lock:
            self._load()
            self._append_entry(ref.game, ref.stem, guest, made, known)

    def _append_entry(self, game: str, stem: str, guest: str, made: SelfplayCount, known: SelfplayCount) -> None:
        if (game, stem) in self._lines:
            return
        before = self._counts.get(game, {}).get(guest, SelfplayCount())
        count = SelfplayCount(
            games=max(before.games, known.games) + made.games,
            rows=max(before.rows, known.rows) + made.rows,
            evaluations=max(before.evaluations, known.evaluations) + made.evaluations,
            newest_at=max(before.newest_at, known.newest_at, made.newest_at),
        )
        line = f"{game} {stem} {guest} {count.games} {count.rows} {count.evaluations} {count.newest_at:.0f}\n"
        make_folder(self._path.parent)
        try:
            with self._path.open("a", encoding="ascii") as file:
                file.write(line)
        except OSError as error:
            raise StorageError(f"{self._path}: cannot be written: {error.strerror}") from error
        self._apply_line(line)

    def _load(self) -> None:
        """Read the file, the first time only; what a crash cut off is removed, and what is beyond SHARDS_MAX."""
        if self._is_loaded:
            return
        content = self._read()
        if content != (kept := "".join(self._lines.values())):
            write_atomic(self._path, kept.encode())
        self._is_loaded = True

    def _read(self) -> str:
        try:
            content = self._path.read_text("ascii", "replace") if exists(self._path) else ""
        except OSError as error:
            raise StorageError(f"{self._path}: cannot be read: {error.strerror}") from error
        for line in content.splitlines(keepends=True):
            self._apply_line(line)
        return content

    def _apply_line(self, line: str) -> None:
        fields = line.split(" ")
        if not line.endswith("\n") or len(fields) != 7:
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
