"""Records between the control process and its raft process: there and back, and nothing else."""

import msgspec
import pytest

from p2p.consensus.process import pipe_messages
from p2p.consensus.process.pipe_messages import (
    FRAME_BYTES_MAX,
    LENGTH,
    PART_BYTES,
    TO_CONTROL,
    TO_RAFT,
    ControlHeartbeatReply,
    ForwardedLogLine,
    InitialSnapshotChunk,
    InstallSnapshotChunk,
    InvalidPipeMessageError,
    Message,
    PipeDecoder,
    ProposePayload,
    RaftPeer,
    RaftProcessFailed,
    RaftProcessHeartbeat,
    RequestedSnapshotChunk,
    ResyncFromLeader,
    SetRaftPeers,
    SnapshotAssembler,
    SnapshotChunk,
    SnapshotUnavailable,
    StartRaft,
    StopRaft,
    VoterChangeAction,
    VoterChangeRequest,
    VoterChangeResponse,
    decode_message,
    encode_message,
    split_committed,
    split_snapshot,
)
from p2p.consensus.raft.effects import (
    DivergenceKind,
    PayloadsCommitted,
    ProposalFailed,
    RaftRole,
    SnapshotRequested,
    VoterDiverged,
    VoterStatus,
)

ORDERS: tuple[Message, ...] = (
    StartRaft("c", "a", "/k", "/s", ("a", "b"), "lan", founded=True),
    InitialSnapshotChunk(5, b"x", last=True),
    RequestedSnapshotChunk(5, b"x", last=False),
    SnapshotUnavailable(5),
    SetRaftPeers((RaftPeer("b", ("10.0.0.2:8770", "b:1"), bytes(32)), RaftPeer("c", (), bytes(32)))),
    ProposePayload(1, b"body"),
    VoterChangeRequest(2, VoterChangeAction.ADD, "b"),
    VoterChangeRequest(3, VoterChangeAction.TRANSFER, None),
    ControlHeartbeatReply(may_lead=False),
    ResyncFromLeader(),
    StopRaft(),
)
NEWS: tuple[Message, ...] = (
    RaftProcessFailed("disk full", passing=False),
    PayloadsCommitted(7, (b"a", b"", b"c")),
    InstallSnapshotChunk(6, b"", last=True),
    InstallSnapshotChunk(6, b"", last=True, rolls_back=True),
    SnapshotRequested(7),
    ProposalFailed(1, "no leader", maybe=False),
    VoterStatus(RaftRole.LEADER, "a", 3, quorum=True, voters=("a", "b"), applied_version=7),
    VoterStatus(RaftRole.FOLLOWER, None, 3, quorum=False, voters=("a", "b"), applied_version=7),
    VoterChangeResponse(2, ""),
    RaftProcessHeartbeat(("b", "c")),
    ForwardedLogLine(30, "a line"),
    VoterDiverged("b", DivergenceKind.FORGOT),
)


def frame(*values: object) -> bytes:
    content = msgspec.msgpack.encode(values)
    return LENGTH.pack(len(content)) + content


@pytest.mark.parametrize(("table", "messages"), [(TO_RAFT, ORDERS), (TO_CONTROL, NEWS)])
def test_every_record_comes_out_as_it_went_in_whatever_the_pieces(table, messages):
    assert {type(it) for it in messages} == set(table)
    content = b"".join(map(encode_message, messages))
    for size in (1, 7, len(content)):
        frames = PipeDecoder(table)
        pieces = [content[start : start + size] for start in range(0, len(content), size)]
        assert [it for piece in pieces for it in frames.feed(piece)] == list(messages)


def test_a_record_of_the_other_direction_is_refused():
    for message in ORDERS[4:6]:
        with pytest.raises(InvalidPipeMessageError):
            list(PipeDecoder(TO_CONTROL).feed(encode_message(message)))


@pytest.mark.parametrize(
    "values",
    [
        (),
        ("0",),
        (-1, {}),
        (99, {}),
        (True, {}),
        (5, {"number": 1}),
        (5, {"number": "1", "body": b"body"}),
        (5, {"number": 1, "body": "body"}),
        (6, {"number": 1, "action": "explode", "node": "b"}),
        (4, {"peers": ("b",)}),
    ],
)
def test_a_record_has_its_fields_and_types(values):
    with pytest.raises(InvalidPipeMessageError):
        list(PipeDecoder(TO_RAFT).feed(frame(*values)))


def test_what_is_no_array_is_refused():
    for content in (b"", b"\xc0", b"\x01", b"\xc1", b"\x91", b"\x91" * 2000, msgspec.msgpack.encode({0: 1})):
        with pytest.raises(InvalidPipeMessageError):
            decode_message(content, TO_RAFT)


def test_a_frame_that_is_too_large_is_not_waited_for():
    with pytest.raises(InvalidPipeMessageError, match="a frame of"):
        list(PipeDecoder(TO_RAFT).feed(LENGTH.pack(FRAME_BYTES_MAX + 1)))
    with pytest.raises(InvalidPipeMessageError, match="the maximum is"):
        encode_message(ProposePayload(1, bytes(FRAME_BYTES_MAX)))


@pytest.mark.parametrize("size", [0, 1, PART_BYTES, PART_BYTES + 1, 3 * PART_BYTES])
def test_a_dump_travels_in_parts(size: int):
    dump = bytes(range(256)) * (size // 256) + bytes(size % 256)
    together = SnapshotAssembler()
    found = [together.feed(part) for part in split_snapshot(InstallSnapshotChunk, 4, dump)]
    assert found == [None] * (max(1, -(-size // PART_BYTES)) - 1) + [dump]
    assert together.feed(InstallSnapshotChunk(5, b"next", last=True)) == b"next"


def test_parts_of_two_dumps_do_not_mix_and_end_somewhere(monkeypatch):
    together = SnapshotAssembler()
    together.feed(RequestedSnapshotChunk(4, b"a", last=False))
    with pytest.raises(InvalidPipeMessageError, match="snapshot parts do not match"):
        together.feed(RequestedSnapshotChunk(5, b"b", last=True))
    monkeypatch.setattr(pipe_messages, "STATE_BYTES_MAX", 10)
    with pytest.raises(InvalidPipeMessageError):
        SnapshotAssembler().feed(RequestedSnapshotChunk(4, bytes(11), last=False))


def test_applied_bodies_go_into_frames_that_fit_and_keep_their_versions(monkeypatch):
    monkeypatch.setattr(pipe_messages, "PAYLOADS_BYTES_MAX", 10)
    applied = PayloadsCommitted(3, (b"x" * 6, b"y" * 6, b"z", b"z", b"l" * 30, b"e"))
    found = list(split_committed(applied))
    assert [(it.version, len(it.bodies)) for it in found] == [(3, 1), (4, 3), (7, 1), (8, 1)]
    assert tuple(body for it in found for body in it.bodies) == applied.bodies


def test_each_snapshot_has_the_whole_size_limit(monkeypatch):
    monkeypatch.setattr("p2p.consensus.process.pipe_messages.STATE_BYTES_MAX", 5)
    assembler = SnapshotAssembler()
    for version in (1, 2):
        assert assembler.feed(SnapshotChunk(version, b"state", last=True)) == b"state"


@pytest.mark.parametrize("record", [b"\x09", [True, 1, b"", True]])
def test_a_record_must_be_a_list_that_begins_with_a_number(record):
    with pytest.raises(InvalidPipeMessageError):
        decode_message(msgspec.msgpack.encode(record), TO_RAFT)
