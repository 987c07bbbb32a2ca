"""Member records: a node describes itself and signs the record. Others pass it on unchanged, so they cannot forge it.

A record on the wire is a signature and a msgpack array.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import NamedTuple

import msgspec

from ringrift_core.errors import InvariantError

RECORD_BYTES_MAX = 512  # size limit of a record, including its signature
SIGNATURE_BYTES = 64
NODE_BYTES_MAX = 200  # size limit of a node id
ADDRESSES_MAX = 8
ADDRESS_BYTES_MAX = 261  # a host name and a port
CODE_BYTES_MAX = 24  # size limit of `NodeMetadata.cause`
DIGEST_BYTES_MAX = 32
NUMBER_MAX = (1 << 62) - 1
FIELDS = 10

type Sign = Callable[[bytes], bytes]
type Verify = Callable[[str, bytes, bytes], bool]  # node, content, signature


class MemberStatus(IntEnum):
    """The status of a member. For the same identity, a higher status overrides a lower one."""

    ALIVE = 0
    SUSPECT = 1
    DEAD = 2
    LEFT = 3  # the member has announced that it left


class Dialability(IntEnum):
    """Whether others can open connections to a node."""

    DIALABLE = 0
    OUTBOUND = 1  # only the node itself opens them: it is behind NAT or a firewall


class MemberHealth(IntEnum):
    """A node's health, as it reports it."""

    OK = 0
    DEGRADED = 1
    FAILING = 2


class FrameError(ValueError):
    """Another node has sent malformed data."""


@dataclass(frozen=True, slots=True)
class NodeMetadata:
    """What a node publishes about itself. Keep it small and change it rarely: each change is sent to every member."""

    addresses: tuple[str, ...] = ()  # HOST:PORT, the best first
    reach: Dialability = Dialability.DIALABLE
    health: MemberHealth = MemberHealth.OK
    cause: str = ""  # why the health is not OK, as a short code
    manifest: bytes = b""  # root of the manifest of its files
    champions: bytes = b""  # digest of its installed champions


class RecordVersion(NamedTuple):
    """Orders the records of a node, by its run and then by the incarnation."""

    epoch: int  # identifies a run of the node; each run has a higher one
    incarnation: int  # grows with each new record in a run


@dataclass(frozen=True, slots=True)
class SignedRecord:
    """A member's description of itself, signed by it."""

    node: str
    identity: RecordVersion
    left: bool  # it has left the cluster cleanly
    metadata: NodeMetadata
    wire: bytes  # the signature and the encoded record, as they are sent


def sign_record(
    node: str, identity: RecordVersion, metadata: NodeMetadata, sign: Sign, *, left: bool = False
) -> SignedRecord:
    """Make and sign a record. It has as many of the addresses as fit in RECORD_BYTES_MAX."""
    location = metadata.addresses, metadata.reach
    status = metadata.health, metadata.cause, metadata.manifest, metadata.champions
    content = msgspec.msgpack.encode((node, *identity, left, *location, *status))
    if SIGNATURE_BYTES + len(content) > RECORD_BYTES_MAX and metadata.addresses:
        return sign_record(node, identity, replace(metadata, addresses=metadata.addresses[:-1]), sign, left=left)

    wire = sign(content) + content
    try:
        return parse_record(wire)
    except FrameError as error:
        raise InvariantError(f"no other member would accept the record of {node}: {error}") from None


def parse_record(wire: bytes) -> SignedRecord:
    """Parse a record without checking its signature.

    Raises FrameError if it is invalid.
    """
    if len(wire) > RECORD_BYTES_MAX:
        raise FrameError(f"invalid member record: {len(wire)} bytes exceeds the size limit")
    fields = unpack_array(wire[SIGNATURE_BYTES:])
    if len(fields) != FIELDS:
        raise FrameError(f"invalid member record: it has {len(fields)} fields instead of {FIELDS}")
    node, epoch, incarnation, left, addresses, reach, health, cause, manifest, champions = fields
    if type(addresses) is not list or len(addresses) > ADDRESSES_MAX:
        raise FrameError("invalid member record: its address list is malformed or too long")

    metadata = NodeMetadata(
        addresses=tuple(expect_str(address, ADDRESS_BYTES_MAX) for address in addresses),
        reach=expect_enum(Dialability, reach),
        health=expect_enum(MemberHealth, health),
        cause=expect_str(cause, CODE_BYTES_MAX, least=0),
        manifest=expect_bytes(manifest, DIGEST_BYTES_MAX),
        champions=expect_bytes(champions, DIGEST_BYTES_MAX),
    )
    identity = RecordVersion(expect_uint(epoch), expect_uint(incarnation))
    return SignedRecord(expect_str(node, NODE_BYTES_MAX), identity, expect_bool(left), metadata, wire)


def has_valid_signature(record: SignedRecord, verify: Verify) -> bool:
    """Return whether the member itself has signed the record."""
    return verify(record.node, record.wire[SIGNATURE_BYTES:], record.wire[:SIGNATURE_BYTES])


def unpack_array(content: bytes) -> list[object]:
    """Decode a msgpack array from another node."""
    try:
        return msgspec.msgpack.decode(content, type=list)
    except (ValueError, RecursionError) as error:
        raise FrameError(f"invalid msgpack: {error}"[:100]) from None


def expect_uint(value: object, maximum: int = NUMBER_MAX) -> int:
    """Check for a non-negative integer."""
    if type(value) is not int or not 0 <= value <= maximum:
        raise FrameError("expected a non-negative number")
    return value


def expect_str(value: object, bytes_max: int, *, least: int = 1) -> str:
    """Check for a printable string."""
    if type(value) is not str or not least <= len(value.encode()) <= bytes_max or not value.isprintable():
        raise FrameError(f"expected a string of {least} to {bytes_max} bytes")
    return value


def expect_bytes(value: object, bytes_max: int) -> bytes:
    """Check for bytes, at most `bytes_max`."""
    if type(value) is not bytes or len(value) > bytes_max:
        raise FrameError(f"expected at most {bytes_max} bytes")
    return value


def expect_bool(value: object) -> bool:
    """Check for True or False."""
    if type(value) is not bool:
        raise FrameError("expected true or false")
    return value


def expect_enum[Choice: IntEnum](kind: type[Choice], value: object) -> Choice:
    """Check for a value of an enum."""
    number = expect_uint(value)
    try:
        return kind(number)
    except ValueError:
        raise FrameError(f"no {kind.__name__.lower()}: {number}") from None
