"""Snapshots are made one at a time, and travel in parts."""

import pytest
from pysyncobj.config import SERIALIZER_STATE
from pysyncobj.node import Node

from p2p.consensus.raft import snapshot_serializer
from p2p.consensus.raft.snapshot import decode_snapshot
from p2p.consensus.raft.snapshot_serializer import SnapshotSerializer
from ringrift_core.errors import PreconditionError
from tests.unit.p2p.consensus.raft.scripted_peers import RaftHarness, entry


@pytest.fixture
def serializer(monkeypatch):
    monkeypatch.setattr(snapshot_serializer, "PART_BYTES", 16)
    return SnapshotSerializer(RaftHarness().store, lambda: 7, lambda _version: None)


def request_snapshot(serializer):
    serializer.serialize((None, entry(5, 1), entry(4, 1), ()), 0)


def send_rest(serializer, peer):
    parts = [serializer.getTransmissionData(Node(peer))]
    while not parts[-1][2]:
        parts.append(serializer.getTransmissionData(Node(peer)))
    return parts


def test_each_outcome_of_a_snapshot_is_reported_once(serializer, monkeypatch):
    monkeypatch.setattr(snapshot_serializer, "STATE_BYTES_MAX", 5)
    with pytest.raises(PreconditionError, match="too large"):
        serializer.provide_snapshot(7, b"123456")
    for content, outcome in [(None, SERIALIZER_STATE.FAILED), (b"state", SERIALIZER_STATE.SUCCESS)] * 2:
        request_snapshot(serializer)
        assert serializer.checkSerializing()[0] == SERIALIZER_STATE.SERIALIZING
        serializer.provide_snapshot(7, content)
        assert serializer.awaited_version is None
        assert serializer.checkSerializing()[0] == outcome
        assert not serializer.is_serializing


def test_a_transfer_starts_over_after_its_end_a_cancellation_or_a_new_snapshot(serializer):
    parts = send_rest(serializer, "b")
    assert serializer.getTransmissionData(Node("b")) == parts[0]
    serializer.cancelTransmisstion(Node("b"))
    assert serializer.getTransmissionData(Node("b")) == parts[0]
    request_snapshot(serializer)
    serializer.provide_snapshot(7, b"newer")
    serializer.checkSerializing()
    assert decode_snapshot(b"".join(part[0] for part in send_rest(serializer, "b"))).content == b"newer"


def test_a_transfer_is_dropped_if_it_repeats_a_part_or_grows_too_large(serializer, monkeypatch):
    parts = send_rest(serializer, "b")
    receiver = SnapshotSerializer(RaftHarness(blank=True).store, int, int)
    assert not any(map(receiver.setTransmissionData, [*parts[:2], *parts[1:]]))
    size = sum(len(part[0]) for part in parts)
    for limit, is_installed in [(size - 1, False), (size, True)]:
        monkeypatch.setattr(snapshot_serializer, "RECEIVED_BYTES_MAX", limit)
        assert any(map(receiver.setTransmissionData, parts)) == is_installed
