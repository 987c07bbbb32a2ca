"""Each field of a gossip frame and of a member record is validated."""

import msgspec
import pytest

from p2p.gossip.member_record import RECORD_BYTES_MAX, SIGNATURE_BYTES, FrameError, RecordVersion, parse_record
from p2p.gossip.messages import (
    BUCKET_BYTES,
    BUCKETS,
    SUMMARY,
    UPDATES,
    VERSIONS,
    MemberVersion,
    decode_frame,
    encode_versions,
)
from p2p.gossip.neighbour_rings import POSITION_MAX, first_ring_position
from ringrift_core.errors import InvariantError
from tests.unit.gossip.scripted_peers import record

FIELDS = msgspec.msgpack.decode(record("a").wire[SIGNATURE_BYTES:])


@pytest.mark.parametrize(
    ("index", "values"),
    [
        pytest.param(0, [7, "", "a\n", "a" * 201], id="name"),
        pytest.param(1, [-1, 1.0, 1 << 62], id="epoch"),
        pytest.param(3, [1], id="left"),
        pytest.param(4, ["a:1", ["a:1"] * 9], id="addresses"),
        pytest.param(5, [9], id="reach"),
        pytest.param(8, ["text", bytes(33)], id="manifest"),
        pytest.param(9, [bytes(RECORD_BYTES_MAX)], id="total size"),
    ],
)
def test_a_record_with_an_invalid_field_is_refused(index, values):
    for value in values:
        fields = [*FIELDS[:index], value, *FIELDS[index + 1 :]]
        with pytest.raises(FrameError):
            parse_record(bytes(SIGNATURE_BYTES) + msgspec.msgpack.encode(fields))


@pytest.mark.parametrize("content", [FIELDS[:-1], [*FIELDS, 0], 7])
def test_a_record_must_be_an_array_of_all_fields(content):
    with pytest.raises(FrameError):
        parse_record(bytes(SIGNATURE_BYTES) + msgspec.msgpack.encode(content))


def test_a_node_signs_only_what_others_accept():
    addresses = tuple(letter * 150 for letter in "abc")
    assert record("a", addresses=addresses).metadata.addresses == addresses[:2]
    with pytest.raises(InvariantError, match="no other member would accept"):
        record("a", cause="x" * RECORD_BYTES_MAX)


@pytest.mark.parametrize(
    "fields",
    [
        (SUMMARY, b"short"),
        (99, bytes(BUCKETS * BUCKET_BYTES)),
        (UPDATES, [["a"]]),
        (VERSIONS, 0, 1, [["a"]]),
        (VERSIONS, 0, 1, [["a" * 200, 1, 0, False]] * 7),
    ],
)
def test_a_malformed_or_oversized_frame_is_refused(fields):
    with pytest.raises(FrameError):
        decode_frame(msgspec.msgpack.encode(fields))


def test_a_long_list_is_split_into_adjacent_ranges_and_a_long_request_stays_a_request():
    names = sorted((letter * 200 for letter in "abcdefgh"), key=first_ring_position)
    versions = tuple(MemberVersion(name, RecordVersion(1, 0), dead=False) for name in names)
    first, second = map(decode_frame, encode_versions(0, POSITION_MAX, versions))
    assert first.versions + second.versions == versions
    assert first.high + 1 == second.low == first_ring_position(second.versions[0].node)
    assert [(part.low, part.high) for part in map(decode_frame, encode_versions(1, 0, versions))] == [(1, 0)] * 2
