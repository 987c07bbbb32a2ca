"""Frames and records between members: what is encoded comes back, and no bytes do harm."""

from contextlib import suppress
from itertools import pairwise

import msgspec
from hypothesis import example, given, settings
from hypothesis import strategies as st

from p2p.gossip.events import FrameReceived, FrameRejected
from p2p.gossip.member_record import (
    NUMBER_MAX,
    RECORD_BYTES_MAX,
    Dialability,
    FrameError,
    MemberHealth,
    MemberStatus,
    NodeMetadata,
    RecordVersion,
    parse_record,
    sign_record,
)
from p2p.gossip.messages import (
    FRAME_BYTES_MAX,
    Ack,
    BucketDigests,
    MemberUpdate,
    MemberVersion,
    MemberVersionsInRange,
    Ping,
    PingReq,
    PingReqResult,
    UpdateBatch,
    decode_frame,
    encode_bucket_digests,
    encode_flat_message,
    encode_updates,
    encode_versions,
)
from p2p.gossip.neighbour_rings import POSITION_MAX, first_ring_position
from tests.property import SCALE
from tests.unit.gossip.scripted_peers import GossipHarness

numbers = st.integers(0, NUMBER_MAX)
digests = st.integers(0, POSITION_MAX)
names = st.integers(0, 1 << 200).map(hex)
identities = st.builds(RecordVersion, numbers, numbers)
rumours = st.builds(
    MemberUpdate,
    names,
    identities,
    st.sampled_from(MemberStatus),
    st.lists(digests, max_size=8).map(tuple),
    numbers,
    st.integers(0, RECORD_BYTES_MAX).map(bytes),
)
versions = st.lists(
    st.builds(MemberVersion, names, identities, st.booleans()), max_size=60, unique_by=lambda it: it.node
)
descriptions = st.builds(
    NodeMetadata,
    st.lists(names.map(lambda it: f"{it}:8770"), max_size=8).map(tuple),
    st.sampled_from(Dialability),
    st.sampled_from(MemberHealth),
    st.sampled_from(("", "disk", "clock")),
    st.binary(max_size=32),
    st.binary(max_size=32),
)
values = st.recursive(
    st.one_of(st.none(), st.booleans(), st.integers(-(1 << 63), (1 << 64) - 1), st.floats(), st.text(), st.binary()),
    lambda inner: st.lists(inner, max_size=8) | st.dictionaries(st.text(max_size=3), inner, max_size=3),
    max_leaves=12,
)


@settings(max_examples=100 * SCALE)
@given(
    st.one_of(
        st.builds(Ping, numbers, digests),
        st.builds(Ack, numbers, digests),
        st.builds(PingReq, numbers, names),
        st.builds(PingReqResult, numbers, st.booleans()),
    )
)
def test_short_messages_come_back(message):
    assert decode_frame(encode_flat_message(message)) == message


@settings(max_examples=50 * SCALE)
@given(st.lists(rumours, max_size=12))
def test_rumours_come_back_in_frames_that_are_short_enough(told):
    frames = list(encode_updates(told))
    assert all(len(frame) <= FRAME_BYTES_MAX for frame in frames)
    messages = [decode_frame(frame) for frame in frames]
    assert [it for message in messages for it in message.updates] == told
    assert all(isinstance(message, UpdateBatch) for message in messages)


@settings(max_examples=50 * SCALE)
@given(versions, digests, digests)
def test_versions_come_back_in_frames_that_cover_the_range(known, one, other):
    low, high = sorted((one, other))
    listed = sorted(
        (it for it in known if low <= first_ring_position(it.node) <= high), key=lambda it: first_ring_position(it.node)
    )
    frames = list(encode_versions(low, high, listed))
    assert all(len(frame) <= FRAME_BYTES_MAX for frame in frames)
    messages = [decode_frame(frame) for frame in frames]
    assert [it for message in messages for it in message.versions] == listed
    assert (messages[0].low, messages[-1].high) == (low, high)
    for before, after in pairwise(messages):
        assert after.low == before.high + 1
    for message in messages:
        assert isinstance(message, MemberVersionsInRange)
        assert all(message.low <= first_ring_position(it.node) <= message.high for it in message.versions)


@given(st.lists(digests, min_size=64, max_size=64).map(tuple))
def test_a_summary_comes_back(buckets):
    assert decode_frame(encode_bucket_digests(buckets)) == BucketDigests(buckets)


@settings(max_examples=100 * SCALE)
@given(names, identities, descriptions, st.booleans())
def test_a_record_comes_back_with_as_many_addresses_as_fit(node, identity, about, left):
    record = sign_record(node, identity, about, lambda _: bytes(64), left=left)
    assert len(record.wire) <= RECORD_BYTES_MAX
    assert parse_record(record.wire) == record
    assert (record.node, record.identity, record.left) == (node, identity, left)
    assert record.metadata.addresses == about.addresses[: len(record.metadata.addresses)]


TABLE = GossipHarness("own", ["a", "b", "c"])


def harmless(frame: bytes) -> None:
    """The node goes on, whatever a peer sends; what it rejects it says."""
    with suppress(FrameError):
        parse_record(frame)
    refused = [it for it in TABLE.step(FrameReceived("a", frame)) if isinstance(it, FrameRejected)]
    try:
        decode_frame(frame)
    except FrameError:
        assert refused


@settings(max_examples=100 * SCALE)
@given(st.binary(max_size=200))
@example(b"\x91" * 1200)
@example(b"\xdd\xff\xff\xff\xff")
def test_no_bytes_do_harm(frame):
    harmless(frame)


@settings(max_examples=100 * SCALE)
@given(st.integers(0, 7), st.lists(values, max_size=4))
def test_no_values_do_harm(code, fields):
    harmless(msgspec.msgpack.encode([code, *fields]))


@settings(max_examples=100 * SCALE)
@given(st.lists(rumours, min_size=1, max_size=3), st.integers(0, 2000), st.integers(0, 255))
def test_no_damaged_rumour_does_harm(told, at, byte):
    for frame in encode_updates(told):
        damaged = bytearray(frame)
        damaged[at % len(frame)] = byte
        harmless(bytes(damaged))
