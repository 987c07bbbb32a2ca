"""A snapshot with the right digest is still checked field by field."""

from dataclasses import replace

import pytest

from p2p.consensus.raft.snapshot import FORMAT, RaftSnapshot, decode_snapshot, snapshot_from_list
from tests.unit.p2p.consensus.raft.scripted_peers import entry

SNAPSHOT = RaftSnapshot(1, b"state", entry(4, 2), entry(5, 2), ("a", "b"))


@pytest.mark.parametrize("changes", [{"last": entry(6, 2)}, {"last": entry(5, 1)}, {"voters": ("a", "a")}])
def test_entries_must_be_consecutive_and_voters_distinct(changes):
    with pytest.raises(ValueError, match=r"not consecutive|repeated"):
        decode_snapshot(replace(SNAPSHOT, **changes).encode())


def test_a_later_format_is_refused():
    with pytest.raises(ValueError, match="unknown format"):
        snapshot_from_list([FORMAT + 1, *SNAPSHOT.to_list()[1:]])
