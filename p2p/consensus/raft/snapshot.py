"""The snapshot of the state that a voter's log starts from, with the log position that it covers."""

from dataclasses import dataclass
from hashlib import blake2b

from p2p.consensus.raft import log_codec
from p2p.consensus.raft.log_codec import entry_index, entry_term

STATE_BYTES_MAX = 128 << 20  # half of what a snapshot of the log may hold; entries need the rest
DIGEST_BYTES = 16
FORMAT = 1


@dataclass(frozen=True, slots=True)
class RaftSnapshot:
    """A snapshot of the state after a log entry."""

    version: int  # number of payloads applied to reach this state
    content: bytes
    before: log_codec.LogEntry  # the second-to-last entry that the snapshot includes; PySyncObj keeps two
    last: log_codec.LogEntry
    voters: tuple[str, ...]  # the voters as of `last`, sorted

    @classmethod
    def for_new_group(cls, version: int, content: bytes, voters: tuple[str, ...]) -> "RaftSnapshot":
        """Return the base snapshot of a new group.

        A node that joins has only entry 1. This snapshot begins after it, so the leader's log does not reach back to
        entry 1 and the leader sends the snapshot.
        """
        return cls(version, content, before=(log_codec.NO_OP, 2, 0), last=(log_codec.NO_OP, 3, 0), voters=voters)

    def to_list(self) -> list[object]:
        """Return the fields as plain values, for msgpack."""
        return [FORMAT, self.version, self.content, self.before, self.last, self.voters]

    def encode(self) -> bytes:
        """Encode the snapshot, with a digest, for another voter."""
        content = log_codec.pack_msgpack(self.to_list())
        return blake2b(content, digest_size=DIGEST_BYTES).digest() + content


def snapshot_from_list(values: object) -> RaftSnapshot:
    """Build a snapshot from plain values.

    Raises ValueError when they are invalid.
    """
    format_version, version, content, before, last, voters = log_codec.expect_list(values, 6)
    if format_version != FORMAT:
        raise ValueError("the Raft log's base snapshot has an unknown format")
    before_entry = log_codec.parse_entry(before)
    last_entry = log_codec.parse_entry(last)
    if entry_index(last_entry) != entry_index(before_entry) + 1 or entry_term(last_entry) < entry_term(before_entry):
        raise ValueError("the entries in the Raft log's base snapshot are not consecutive")
    state_version = log_codec.expect_uint(version)
    state = log_codec.expect_bytes(content, STATE_BYTES_MAX)
    return RaftSnapshot(state_version, state, before_entry, last_entry, log_codec.expect_node_ids(voters))


def decode_snapshot(content: bytes) -> RaftSnapshot:
    """Decode the result of `encode`.

    Raises ValueError when any bit of it is wrong.
    """
    digest = content[:DIGEST_BYTES]
    body = content[DIGEST_BYTES:]
    if blake2b(body, digest_size=DIGEST_BYTES).digest() != digest:
        raise ValueError("the dump is damaged")
    return snapshot_from_list(log_codec.unpack_msgpack(body))
