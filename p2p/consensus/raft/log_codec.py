"""Encodes the entries of the replicated log and their commands as msgpack, never as pickle.

A command is a type byte, as PySyncObj defines it, and its content. PySyncObj calls `dumps_voter_change` and
`loads_voter_change` in place of pickle, for changes of the membership only. Invalid data raises ValueError.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import msgspec

from ringrift_core.errors import InvariantError

LogEntry = tuple[bytes, int, int]  # command, index, term

# The type bytes of commands, as in pysyncobj.syncobj._COMMAND_TYPE.
PAYLOADS = b"\x00"
NO_OP = b"\x01"
MEMBERSHIP = b"\x02"

TAG_BYTES = 16  # a payload is the tag of its proposer, followed by a command of the cluster's state
PAYLOAD_BYTES_MAX = (1 << 20) + TAG_BYTES
ENTRY_BYTES_MAX = 4 << 20
INTEGER_MAX = (1 << 63) - 1
NODE = re.compile("[A-Za-z0-9][A-Za-z0-9._-]{0,63}")  # repeats NODE_NAME, whose import would load pydantic


@dataclass(frozen=True, slots=True)
class MembershipChange:
    """Adds or removes one voter."""

    adds: bool
    node: str


def entry_index(entry: LogEntry) -> int:
    """Return the index of a log entry."""
    return entry[1]


def entry_term(entry: LogEntry) -> int:
    """Return the term of a log entry."""
    return entry[2]


def pack_msgpack(value: object) -> bytes:
    """Encode plain values."""
    return msgspec.msgpack.encode(value)


def unpack_msgpack(content: bytes) -> object:
    """Decode plain values: lists, ints, bools, texts, bytes, None."""
    try:
        return msgspec.msgpack.decode(content)
    except RecursionError:
        raise ValueError("the data is nested too deeply") from None


def encode_payloads(payloads: Sequence[bytes]) -> bytes:
    """Return a command that carries payloads."""
    return PAYLOADS + pack_msgpack(list(payloads))


def decode_payloads(command: bytes) -> tuple[bytes, ...]:
    """Return the payloads that a command carries, or an empty tuple for other kinds of command."""
    if not command.startswith(PAYLOADS):
        return ()
    payloads = expect_list(unpack_msgpack(command[1:]))
    if not payloads:
        raise ValueError("invalid log entry: its list of commands is empty")
    return tuple(expect_bytes(payload, PAYLOAD_BYTES_MAX) for payload in payloads)


def decode_voter_change(command: bytes) -> MembershipChange | None:
    """Return the membership change that a command carries, or None for other commands."""
    if not command.startswith(MEMBERSHIP):
        return None
    kind, node = expect_list(unpack_msgpack(command[1:]), 2)
    if kind not in {"add", "rem"}:
        raise ValueError("the membership change neither adds nor removes a voter")
    return MembershipChange(kind == "add", expect_node_id(node))


def dumps_voter_change(value: object) -> bytes:
    """Encode a membership change as PySyncObj passes it: kind, id, node. The node is left out."""
    if not isinstance(value, list) or len(value) != 3 or value[0] not in {"add", "rem"}:
        raise InvariantError(f"pysyncobj wants to encode a {type(value).__name__} that is not a membership change")
    return pack_msgpack(value[:2])


def loads_voter_change(content: bytes) -> object:
    """Decode a membership change for PySyncObj: kind and id."""
    change = decode_voter_change(MEMBERSHIP + content)
    assert change is not None
    return ["add" if change.adds else "rem", change.node]


def parse_entry(value: object) -> LogEntry:
    """Check an entry completely, so that no later reader of it can fail."""
    command, index, term = expect_list(value, 3)
    command_bytes = expect_bytes(command, ENTRY_BYTES_MAX)
    if not (decode_payloads(command_bytes) or decode_voter_change(command_bytes) or command_bytes == NO_OP):
        raise ValueError("an entry has an unknown kind")
    return command_bytes, expect_uint(index), expect_uint(term)


def parse_entries(values: object, after: int, term_before: int) -> tuple[LogEntry, ...]:
    """Parse entries, and check that they follow the index `after` without a gap and that their terms never fall."""
    entries = tuple(parse_entry(value) for value in expect_list(values))
    for offset, (_, index, term) in enumerate(entries):
        if index != after + 1 + offset or term < term_before:
            raise ValueError("the entries are out of order")
        term_before = term
    return entries


def expect_list(value: object, length: int | None = None) -> list[object]:
    """Check for a list, of a certain length if one is given."""
    if not isinstance(value, list) or (length is not None and len(value) != length):
        raise ValueError("expected a list of the correct length")
    return value


def expect_uint(value: object) -> int:
    """Check for a number from 0 to 2^63 - 1."""
    if type(value) is not int or not 0 <= value <= INTEGER_MAX:
        raise ValueError("expected a number")
    return value


def expect_bool(value: object) -> bool:
    """Check for True or False."""
    if not isinstance(value, bool):
        raise ValueError("expected true or false")  # noqa: TRY004 - one exception for all that is malformed
    return value


def expect_bytes(value: object, size_max: int) -> bytes:
    """Check for bytes, at most `size_max`."""
    if not isinstance(value, bytes) or len(value) > size_max:
        raise ValueError("expected bytes within the size limit")
    return value


def expect_node_id(value: object) -> str:
    """Check for the name of a node."""
    if not isinstance(value, str) or not NODE.fullmatch(value):
        raise ValueError("expected a node name")
    return value


def expect_node_ids(values: object) -> tuple[str, ...]:
    """Check for a sorted list of distinct node names."""
    nodes = [expect_node_id(value) for value in expect_list(values)]
    if nodes != sorted(set(nodes)):
        raise ValueError("the node names are out of order or repeated")
    return tuple(nodes)


def apply_voter_change(voters: Iterable[str], change: MembershipChange) -> frozenset[str]:
    """Return the voters after a change."""
    return frozenset(voters) | {change.node} if change.adds else frozenset(voters) - {change.node}
