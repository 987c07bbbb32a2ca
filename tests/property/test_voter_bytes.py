"""What a broken process may send to a raft process: taken as it is meant or refused, never else."""

import msgspec
from hypothesis import given, settings
from hypothesis import strategies as st

from p2p.consensus.process.pipe_messages import (
    LENGTH,
    TO_CONTROL,
    TO_RAFT,
    InitialSnapshotChunk,
    InvalidPipeMessageError,
    Message,
    PipeDecoder,
    ProposePayload,
    RaftPeer,
    RaftProcessHeartbeat,
    SetRaftPeers,
    StartRaft,
    VoterChangeAction,
    VoterChangeRequest,
    encode_message,
)
from p2p.consensus.raft.effects import PayloadsCommitted, ProposalFailed, RaftRole, VoterStatus
from tests.property import SCALE

INTS = st.integers(0, (1 << 63) - 1)
NAMES = st.text(max_size=30)
NODES = st.lists(NAMES, max_size=4).map(tuple)
ORDERS: st.SearchStrategy[Message] = st.one_of(
    st.builds(ProposePayload, INTS, st.binary(max_size=200)),
    st.builds(InitialSnapshotChunk, INTS, st.binary(max_size=200), st.booleans()),
    st.builds(VoterChangeRequest, INTS, st.sampled_from(VoterChangeAction), st.none() | NAMES),
    st.builds(SetRaftPeers, st.lists(st.builds(RaftPeer, NAMES, NODES, st.binary(max_size=32)), max_size=3).map(tuple)),
    st.builds(StartRaft, NAMES, NAMES, NAMES, NAMES, NODES, NAMES, st.booleans()),
)
NEWS: st.SearchStrategy[Message] = st.one_of(
    st.builds(PayloadsCommitted, INTS, st.lists(st.binary(max_size=50), max_size=4).map(tuple)),
    st.builds(ProposalFailed, INTS, NAMES, st.booleans()),
    st.builds(VoterStatus, st.sampled_from(RaftRole), st.none() | NAMES, INTS, st.booleans(), NODES, INTS),
    st.builds(RaftProcessHeartbeat, NODES),
)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(1 << 63), (1 << 64) - 1) | st.floats() | NAMES | st.binary(max_size=20),
    lambda inner: st.lists(inner, max_size=6) | st.dictionaries(NAMES, inner, max_size=3),
    max_leaves=12,
)


@given(st.lists(ORDERS, max_size=5), st.lists(NEWS, max_size=5), st.data())
@settings(max_examples=25 * SCALE, deadline=None)
def test_records_come_out_as_they_went_in_however_they_are_cut(orders, news, data):
    for table, messages in ((TO_RAFT, orders), (TO_CONTROL, news)):
        content = b"".join(map(encode_message, messages))
        frames = PipeDecoder(table)
        found: list[object] = []
        while content:
            size = data.draw(st.integers(1, len(content)))
            found += frames.feed(content[:size])
            content = content[size:]
        assert found == messages


@given(
    st.binary(max_size=300)
    | VALUES.map(msgspec.msgpack.encode)
    | st.lists(VALUES, max_size=9).map(msgspec.msgpack.encode)
)
@settings(max_examples=60 * SCALE, deadline=None)
def test_any_content_of_a_frame_is_a_record_or_refused(content):
    for table in (TO_RAFT, TO_CONTROL):
        try:
            found = list(PipeDecoder(table).feed(LENGTH.pack(len(content)) + content))
        except InvalidPipeMessageError:
            continue
        assert all(isinstance(it, table) for it in found)
        assert all(encode_message(it) for it in found)  # what was taken can be said
