"""Keeps the durable data of one voter in one log: entries, term, vote, commit index and base snapshot.

For PySyncObj it is the journal, a list in memory. `sync` writes all changes since the last call with one append; what
was removed and put back in between is not written at all. A new base snapshot is written together with the entries
after it, as one snapshot of the log: a crash cannot separate the base from the trimmed entries.

A change that is larger than a frame of the log is split over several, and counts only when the last of them is written.
"""

import secrets
from collections import deque
from collections.abc import Callable, Collection, Iterator
from dataclasses import astuple, dataclass, replace
from typing import overload

from managers.log.disk import LogFolderProtocol
from managers.log.durable_log import DurableLog
from managers.log.log_format import FRAME_BYTES_MAX, LENGTH, RECORD_BYTES_MAX
from managers.log.log_recovery import read_log_folder
from p2p.consensus.raft import log_codec
from p2p.consensus.raft.log_codec import entry_index
from p2p.consensus.raft.snapshot import RaftSnapshot, snapshot_from_list
from ringrift_core.errors import PreconditionError, StorageError

FORMAT = 1
# Flags in the first byte of a record.
FIRST = 1  # the record begins a change
LAST = 2  # the record ends a change
UNLIMITED_RECORDS = 1 << 62  # the number of records never causes a compaction
LOG_BYTES = 128 << 20  # from this size on the log is compacted even without a new base


@dataclass(frozen=True, slots=True)
class HardState:
    """The durable values other than the entries and the base snapshot."""

    term: int = 0
    vote: str | None = None  # the node that got this node's vote in this term
    commit_index: int = 1
    must_not_vote: bool = False  # this node must neither vote nor lead, see `RaftStore.must_not_vote`


class RaftStore:
    """The durable store of one voter. The constructor touches no file: call `open` first, and `close` at the end."""

    def __init__(self, files: LogFolderProtocol, random_bytes: Callable[[int], bytes] = secrets.token_bytes) -> None:
        self._where = files.where
        self._files = files
        self._log = DurableLog(files, random_bytes)
        self._snapshot: RaftSnapshot | None = None
        self._entries: list[log_codec.LogEntry] = []
        # The voter changes among the entries, with their indexes.
        self._changes: list[tuple[int, log_codec.MembershipChange]] = []
        self._bytes = 0  # size of all commands
        self._hard_state = HardState()
        self._durable_hard_state = self._hard_state
        self._durable_entries = 0  # this many leading entries are the same on the disk
        # Entries that follow those on the disk, but were removed in memory.
        self._removed: deque[log_codec.LogEntry] = deque()
        self._needs_full_write = False  # the next sync writes everything
        self._commit_due = False
        self.is_new = False  # the group was founded here after `open`, so this voter cannot have forgotten entries

    def open(self) -> None:
        """Lock the folder and read it.

        Raises StorageError if it is damaged, and FolderInUseError if another process has it.
        """
        log = self._log.recover()
        try:
            self._restore(log.snapshot, log.records, lost=bool(log.damaged))
        except StorageError:
            self._log.close()
            raise

    def load_read_only(self) -> None:
        """Read the folder for inspection, without locking or writing anything. `sync` must not be called."""
        log = read_log_folder(self._files)
        if log is not None:
            self._restore(log.snapshot, log.records, lost=bool(log.damaged))

    def _restore(self, snapshot: bytes | None, records: Collection[bytes], *, lost: bool) -> None:
        try:
            if snapshot is not None:
                self._load_whole_store(log_codec.unpack_msgpack(snapshot))
            for content in _reassemble_changes(records):
                self._replay_change(log_codec.unpack_msgpack(content), lost=lost)
        except ValueError as error:
            raise StorageError(f"{self._where} does not contain a voter's log ({error}); move it aside") from error
        self._durable_hard_state = self._hard_state
        self._durable_entries = len(self._entries)
        self._bytes = sum(len(command) for command, _, _ in self._entries)
        self._index_voter_changes(self._entries)

    def close(self) -> None:
        """Close the log. Changes since the last `sync` are lost. Idempotent."""
        self._log.close()

    @property
    def has_no_snapshot(self) -> bool:
        """Whether the base snapshot is missing: the node has no state of its group yet."""
        return self._snapshot is None

    @property
    def must_not_vote(self) -> bool:
        """Whether the node must neither vote nor lead.

        This is so in two cases. First, the node started without a base snapshot and has not received all of a leader's
        log yet: it may be a voter that lost its disk, and with it the record of its acknowledgements and votes. Second,
        its log has diverged, and a leader's snapshot has not replaced it yet.
        """
        return self.has_no_snapshot or self._hard_state.must_not_vote

    @property
    def snapshot(self) -> RaftSnapshot | None:
        """The snapshot that the log starts from, or None while there is none."""
        return self._snapshot

    @property
    def size_bytes(self) -> int:
        """The size of all commands in the log."""
        return self._bytes

    @property
    def voters(self) -> tuple[str, ...] | None:
        """The voters as of the latest entry in the log, committed or not, sorted, or None while the store is empty."""
        return None if self._snapshot is None else self.voters_at(entry_index(self._entries[-1]))

    def voters_at(self, index: int) -> tuple[str, ...]:
        """Return the voters as of an entry, sorted."""
        assert self._snapshot is not None
        voters: Collection[str] = self._snapshot.voters
        for change_index, change in self._changes:
            if entry_index(self._snapshot.last) < change_index <= index:
                voters = log_codec.apply_voter_change(voters, change)
        return tuple(sorted(voters))

    def has_voter_change_after(self, index: int) -> bool:
        """Return whether an entry after this index changes the voters."""
        return any(change_index > index for change_index, _ in self._changes)

    def bootstrap_group(self, version: int, content: bytes, voters: Collection[str]) -> None:
        """Start a new group from a snapshot, durably.

        Raises PreconditionError if the store already belongs to a group, and StorageError if it cannot be written.
        """
        if not self.has_no_snapshot:
            raise PreconditionError(f"{self._where} already holds the state of a Raft group; use an empty folder")
        if len(self._entries) > 1:
            raise PreconditionError(f"{self._where} already holds log entries of a Raft group; use an empty folder")

        base = RaftSnapshot.for_new_group(version, content, tuple(sorted(voters)))
        self.clear()
        self.add(*base.before)
        self.add(*base.last)
        self.replace_snapshot(base)
        self.sync()
        self.is_new = True

    def replace_snapshot(self, base: RaftSnapshot) -> None:
        """Set a new base snapshot. By the next `sync`, the log must begin with the two entries that it names."""
        self._snapshot = base
        self._needs_full_write = True
        self.setRaftCommitIndex(max(self._hard_state.commit_index, entry_index(base.last)))

    def set_must_not_vote(self, *, must_not_vote: bool) -> None:
        """Set whether the node must neither vote nor lead."""
        self._hard_state = replace(self._hard_state, must_not_vote=must_not_vote)

    def sync(self) -> None:
        """Make all changes since the last call durable.

        After a StorageError they may or may not be on disk. A change of the commit index alone is written once a second
        at most, since the leader sends it again.
        """
        if self._needs_full_write:
            self._rewrite_whole_store()
        elif self._removed or self._durable_entries < len(self._entries) or self._is_hard_state_dirty():
            new_entries = self._entries[self._durable_entries :]
            first_changed_index = entry_index(new_entries[0]) if new_entries else entry_index(self._entries[-1]) + 1
            change = [FORMAT, first_changed_index, new_entries, *astuple(self._hard_state)]
            for records in _split_into_frames(log_codec.pack_msgpack(change)):
                self._log.append(records)
            # The log also requests a compaction when it has too many files, and each start adds a file.
            if self._log.wants_compaction(UNLIMITED_RECORDS, LOG_BYTES):
                self._log.compact(self._encode_whole_store())
        else:
            return

        self._removed.clear()
        self._durable_entries = len(self._entries)
        self._durable_hard_state = self._hard_state
        self._commit_due = False

    def _rewrite_whole_store(self) -> None:
        """Write everything as one snapshot of the log.

        The log requires a record before it, which holds the index of the snapshot's first entry.
        """
        assert self._snapshot is None or self._entries[:2] == [self._snapshot.before, self._snapshot.last]
        start = entry_index(self._entries[0]) if self._entries else 1
        self._log.append([bytes([FIRST | LAST]) + log_codec.pack_msgpack([FORMAT, start])])
        self._log.compact(self._encode_whole_store())
        self._needs_full_write = False

    def _is_hard_state_dirty(self) -> bool:
        durable = self._durable_hard_state
        has_urgent_change = self._hard_state != replace(durable, commit_index=self._hard_state.commit_index)
        return has_urgent_change or (self._commit_due and self._hard_state != durable)

    def _encode_whole_store(self) -> bytes:
        base = None if self._snapshot is None else self._snapshot.to_list()
        return log_codec.pack_msgpack([FORMAT, base, self._entries, *astuple(self._hard_state)])

    def _load_whole_store(self, values: object) -> None:
        format_version, base, items, *hard_state = log_codec.expect_list(values, 7)
        _check_format(format_version)
        self._snapshot = None if base is None else snapshot_from_list(base)
        self._entries = list(log_codec.parse_entries(items, _index_before_first(items), 0))
        if self._snapshot is not None and self._entries[:2] != [self._snapshot.before, self._snapshot.last]:
            raise ValueError("the entries do not begin where the snapshot ends")
        self._hard_state = _parse_hard_state(hard_state)

    def _replay_change(self, values: object, *, lost: bool) -> None:
        """Apply a change from the log. `lost` says that a snapshot existed which cannot be read."""
        format_version, first_changed_index, *rest = log_codec.expect_list(values)
        _check_format(format_version)
        start = log_codec.expect_uint(first_changed_index)
        if not rest:
            # This record announces a snapshot of the entries from `start` on. If it was never written, the entries read
            # so far lead up to it; if they do not, it is lost.
            if lost and (not self._entries or entry_index(self._entries[-1]) < start):
                raise ValueError(f"the snapshot that begins with entry {start} cannot be read")
            return

        items, *hard_state = log_codec.expect_list(rest, 5)
        kept_entries = [entry for entry in self._entries if entry_index(entry) < start]
        _, last_index, term = kept_entries[-1] if kept_entries else (b"", 0, 0)
        if last_index != start - 1:
            raise ValueError(f"entry {start - 1} is missing")
        self._entries = [*kept_entries, *log_codec.parse_entries(items, start - 1, term)]
        self._hard_state = _parse_hard_state(hard_state)

    def _index_voter_changes(self, added: Collection[log_codec.LogEntry]) -> None:
        changes = ((index, log_codec.decode_voter_change(command)) for command, index, _ in added)
        self._changes += [(index, change) for index, change in changes if change is not None]

    # The interface that PySyncObj expects of a journal, with PySyncObj's names.

    @overload
    def __getitem__(self, item: int) -> log_codec.LogEntry: ...
    @overload
    def __getitem__(self, item: slice) -> list[log_codec.LogEntry]: ...
    def __getitem__(self, item: int | slice) -> log_codec.LogEntry | list[log_codec.LogEntry]:
        """Return entries by their position in the list."""
        return self._entries[item]

    def __len__(self) -> int:
        return len(self._entries)

    def add(self, command: bytes, idx: int, term: int) -> None:
        """Append an entry."""
        entry = (command, idx, term)

        # An entry that was removed and is now put back unchanged is still on the disk, and needs no new write.
        if self._removed and self._durable_entries == len(self._entries) and self._removed[0] == entry:
            self._durable_entries += 1
            self._removed.popleft()
        self._entries.append(entry)
        self._bytes += len(command)
        self._index_voter_changes((entry,))

    def clear(self) -> None:
        """Remove all entries."""
        self.deleteEntriesFrom(0)
        self._needs_full_write = True

    def deleteEntriesFrom(self, entryFrom: int) -> None:  # noqa: N802, N803
        """Remove the entries from a position on."""
        removed = self._entries[entryFrom:]
        if not removed:
            return
        if entryFrom < self._durable_entries:
            self._removed.extendleft(reversed(self._entries[entryFrom : self._durable_entries]))
            self._durable_entries = entryFrom
        del self._entries[entryFrom:]
        self._bytes -= sum(len(command) for command, _, _ in removed)
        self._changes = [(index, change) for index, change in self._changes if index < entry_index(removed[0])]

    def deleteEntriesTo(self, entryTo: int) -> None:  # noqa: N802, N803
        """Remove the entries before a position."""
        self._bytes -= sum(len(command) for command, _, _ in self._entries[:entryTo])
        self._entries = self._entries[entryTo:]
        self._changes = [(index, change) for index, change in self._changes if index >= entry_index(self._entries[0])]
        self._needs_full_write = True

    def setRaftCommitIndex(self, raftCommitIndex: int) -> None:  # noqa: N802, N803
        """Set the commit index."""
        self._hard_state = replace(self._hard_state, commit_index=raftCommitIndex)

    def getRaftCommitIndex(self) -> int:  # noqa: N802
        """Return the stored commit index. The true one may be higher."""
        return self._hard_state.commit_index

    def setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:  # noqa: N802, N803
        """Set the term and the node that got this node's vote in it."""
        self._hard_state = replace(self._hard_state, term=term, vote=votedForNodeId)

    def getCurrentTerm(self) -> int:  # noqa: N802
        """Return the current term."""
        return self._hard_state.term

    def getVotedForNodeId(self) -> str | None:  # noqa: N802
        """Return the node that got this node's vote in the current term."""
        return self._hard_state.vote

    def onOneSecondTimer(self) -> None:  # noqa: N802
        """Let the next `sync` write the commit index. PySyncObj calls this once a second."""
        self._commit_due = True

    def _destroy(self) -> None:
        """Do nothing: PySyncObj calls this on shutdown, but the code that opened the store closes it."""


def _split_into_frames(content: bytes) -> Iterator[list[bytes]]:
    """Split a change into records, grouped so that each group fits a frame of the log."""
    step = RECORD_BYTES_MAX - 1
    starts = range(0, len(content), step)
    group: list[bytes] = []
    free_bytes = FRAME_BYTES_MAX
    for start in starts:
        bits = FIRST if start == 0 else 0
        if start == starts[-1]:
            bits |= LAST
        record = bytes([bits]) + content[start : start + step]
        if len(record) + LENGTH.size > free_bytes:
            yield group
            group = []
            free_bytes = FRAME_BYTES_MAX
        group.append(record)
        free_bytes -= len(record) + LENGTH.size
    yield group


def _reassemble_changes(records: Collection[bytes]) -> Iterator[bytes]:
    """Join records into changes, skipping any change whose last record was never written."""
    parts: list[bytes] = []
    for record in records:
        if not record or not (parts or record[0] & FIRST):
            raise ValueError("the record was written by another program")
        if record[0] & FIRST:
            parts = []
        parts.append(record[1:])
        if record[0] & LAST:
            yield b"".join(parts)
            parts = []


def _check_format(format_version: object) -> None:
    if format_version != FORMAT:
        raise ValueError("written by another version of this program")


def _index_before_first(items: object) -> int:
    """Return the index before the first of some entries, or 0 when there are none."""
    first = next(iter(log_codec.expect_list(items)), None)
    if first is None:
        return 0
    _, index, _ = log_codec.expect_list(first, 3)
    return log_codec.expect_uint(index) - 1


def _parse_hard_state(values: list[object]) -> HardState:
    term, vote, commit_index, must_not_vote = values
    return HardState(
        log_codec.expect_uint(term),
        None if vote is None else log_codec.expect_node_id(vote),
        log_codec.expect_uint(commit_index),
        log_codec.expect_bool(must_not_vote),
    )
