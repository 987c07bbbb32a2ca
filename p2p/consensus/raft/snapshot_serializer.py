"""Gives PySyncObj the snapshots of the state: made by the control process, sent to and received from peers in parts.

It replaces PySyncObj's Serializer and has its method names. A new snapshot takes effect when `checkSerializing` reports
it; PySyncObj trims the log in the same tick, so both become durable together. Nothing here touches a disk.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass

from pysyncobj.config import SERIALIZER_STATE
from pysyncobj.node import Node

from p2p.consensus.raft.log_codec import LogEntry, entry_index
from p2p.consensus.raft.log_store import RaftStore
from p2p.consensus.raft.snapshot import STATE_BYTES_MAX, RaftSnapshot, decode_snapshot
from ringrift_core.errors import PreconditionError

PART_BYTES = 512 << 10
RECEIVED_BYTES_MAX = STATE_BYTES_MAX + (16 << 20)  # an encoded snapshot: the state and two entries

Part = tuple[bytes, int, bool]  # content, offset, whether it is the last; PySyncObj reads the third


@dataclass(frozen=True, slots=True)
class SnapshotRequest:
    """The snapshot that was requested."""

    version: int
    before: LogEntry
    last: LogEntry


class SnapshotSerializer:
    """The snapshots of one voter."""

    def __init__(self, store: RaftStore, version: Callable[[], int], request: Callable[[int], None]) -> None:
        """Create the serializer of a store.

        `version` returns the version of the current state. `request` is called to request its snapshot.
        """
        self._store = store
        self._version = version
        self._request = request
        self._requested: SnapshotRequest | None = None
        self._content: bytes | None = None  # the requested snapshot, once it has been delivered
        self._failed = False  # the requested snapshot will not come
        self._sent: dict[str, int] = {}  # bytes sent, by peer
        self._encoded: bytes | None = None  # the base snapshot, while it is being sent
        self._received: bytearray | None = None
        self.installed = False  # set when a leader's snapshot is installed; `RaftNode` clears it

    @property
    def is_serializing(self) -> bool:
        """Whether a snapshot is being made."""
        return self._requested is not None

    @property
    def awaited_version(self) -> int | None:
        """The version whose snapshot is awaited, or None when there is none."""
        is_resolved = self._content is not None or self._failed
        return None if self._requested is None or is_resolved else self._requested.version

    def provide_snapshot(self, version: int, content: bytes | None) -> None:
        """Take the requested snapshot, or None if it could not be made. Other versions are ignored.

        Raises PreconditionError if the snapshot is too large.
        """
        if content is not None and len(content) > STATE_BYTES_MAX:
            raise PreconditionError(
                f"a snapshot of {len(content)} bytes is too large; the maximum is {STATE_BYTES_MAX}"
            )
        if version == self.awaited_version:
            self._content = content
            self._failed = content is None

    def reset_transfer(self, peer: str) -> None:
        """Forget what was sent to a peer, so that the next transfer starts from the beginning."""
        self._sent.pop(peer, None)
        if not self._sent:
            self._encoded = None

    def checkSerializing(self) -> tuple[int, int | None]:  # noqa: N802
        """Return the state of the snapshot and the index before which PySyncObj may trim the log.

        SUCCESS and FAILED are returned once each.
        """
        if self._requested is None:
            return SERIALIZER_STATE.NOT_SERIALIZING, None
        requested = self._requested
        content = self._content
        if self._failed:
            self._requested = None
            self._failed = False
            return SERIALIZER_STATE.FAILED, None
        if content is None:
            return SERIALIZER_STATE.SERIALIZING, entry_index(requested.before)

        voters = self._store.voters_at(entry_index(requested.last))
        self._install_snapshot(RaftSnapshot(requested.version, content, requested.before, requested.last, voters))
        return SERIALIZER_STATE.SUCCESS, entry_index(requested.before)

    def serialize(self, data: tuple[object, LogEntry, LogEntry, Collection[Node]], _id: int) -> None:
        """Request a snapshot of the current state.

        The members that PySyncObj passes are those of the newest entry, which may never be committed; the store knows
        who votes after the last applied one.
        """
        _, last, before, _ = data
        self._requested = SnapshotRequest(self._version(), before, last)
        self._request(self._requested.version)

    def deserialize(self) -> tuple[None, LogEntry, LogEntry, list[Node]]:
        """Return what PySyncObj needs of the base snapshot."""
        base = self._store.snapshot
        assert base is not None
        return None, base.last, base.before, [Node(voter) for voter in base.voters]

    def getTransmissionData(self, node: Node) -> Part:  # noqa: N802
        """Return the next part of the base snapshot for a peer.

        There always is one: without a part, PySyncObj would call again at once.
        """
        if self._encoded is None:
            assert self._store.snapshot is not None
            self._encoded = self._store.snapshot.encode()
        start = self._sent.get(node.id, 0)
        part = self._encoded[start : start + PART_BYTES]
        is_last = start + PART_BYTES >= len(self._encoded)
        self._sent[node.id] = start + len(part)
        if is_last:
            self.reset_transfer(node.id)
        return part, start, is_last

    def setTransmissionData(self, part: Part) -> bool:  # noqa: N802
        """Take a part of a leader's snapshot, and return whether it is now complete and replaces the log here.

        A snapshot that the log already contains is dropped. Installing it would remove the entries after it, which the
        leader may count as acknowledged, and go back behind applied ones. A voter that must not vote installs it
        anyway, because the leader counts none of its entries.
        """
        content, offset, is_last = part
        if offset == 0:
            self._received = bytearray()
        if self._received is None or offset != len(self._received) or offset + len(content) > RECEIVED_BYTES_MAX:
            self._received = None
            return False
        self._received += content
        if not is_last:
            return False

        base = decode_snapshot(bytes(self._received))
        self._received = None
        if not self._store.must_not_vote and self._is_covered_by_log(base):
            return False
        if self._store.has_no_snapshot:
            self._store.set_must_not_vote(must_not_vote=True)
        self._install_snapshot(base)
        self.installed = True
        return True

    def cancelTransmisstion(self, node: Node) -> None:  # noqa: N802 - pysyncobj's spelling
        """Abort the transfer to a peer."""
        self.reset_transfer(node.id)

    def _is_covered_by_log(self, base: RaftSnapshot) -> bool:
        index = entry_index(base.last)
        if index <= self._store.getRaftCommitIndex():
            return True
        first_index = entry_index(self._store[0])
        return first_index <= index < first_index + len(self._store) and self._store[index - first_index] == base.last

    def _install_snapshot(self, base: RaftSnapshot) -> None:
        self._store.replace_snapshot(base)
        self._requested = None
        self._content = None
        self._encoded = None
        self._failed = False
        self._sent.clear()
