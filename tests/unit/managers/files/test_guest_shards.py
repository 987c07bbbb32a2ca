"""Each shard of a guest counts once, across restarts and torn writes."""

import pytest

from managers.files.file_ref import FileRef
from managers.files.guest_shards import GuestShardLog
from managers.state.records.learners import SelfplayCount
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import GAME, A, B, C
from tests.support.system.io_errors import unreadable

GUEST = "guest.00000001"
SHARD = SelfplayCount(games=2, rows=20, evaluations=200, newest_at=7)
LINE = f"{GAME} {A[:16]} {GUEST} 2 20 200 7\n"


def shard(sha256, guest=None):
    return FileRef(kind="shard", game=GAME, sha256=sha256, size_bytes=1, chunks=sha256, at=0, own=False, guest=guest)


def test_a_shard_adds_once_to_the_larger_of_the_local_and_the_replicated_count(tmp_path):
    path = tmp_path / "data/guests.txt"
    in_state = SelfplayCount(games=10, rows=100, evaluations=1000, newest_at=5)
    for sha256 in (A, B, A):
        GuestShardLog(path).count_guest_shard(shard(sha256), GUEST, SHARD, in_state)
    GuestShardLog(path).record_uncounted_copy(shard(C, GUEST))

    assert GuestShardLog(path).counts_by_guest(GAME) == {
        GUEST: SelfplayCount(games=14, rows=140, evaluations=1400, newest_at=7)
    }
    assert GuestShardLog(path).find_producer(GAME, C[:16]) == GUEST


@pytest.mark.parametrize(
    "bad_line", [LINE.replace(A[:16], B[:16])[:-1], "short\n", LINE.replace(A[:16], "x"), LINE.replace(GUEST, "own")]
)
def test_a_damaged_line_is_ignored_and_only_the_node_repairs_the_file(tmp_path, bad_line):
    path = tmp_path / "guests.txt"
    path.write_text(LINE + bad_line)
    assert GuestShardLog.read_producers(path) == {A[:16]: GUEST}
    assert path.read_text() == LINE + bad_line
    assert GuestShardLog(path).counts_by_guest(GAME) == {GUEST: SHARD}
    assert path.read_text() == LINE


def test_the_oldest_shards_are_forgotten(tmp_path, monkeypatch):
    monkeypatch.setattr("managers.files.guest_shards.SHARDS_MAX", 1)
    log = GuestShardLog(tmp_path / "guests.txt")
    log.record_producer(GAME, A[:16], GUEST)
    log.record_producer(GAME, B[:16], GUEST)
    assert [log.find_producer(GAME, sha256[:16]) for sha256 in (A, B)] == [None, GUEST]


def test_a_shard_does_not_count_while_the_file_cannot_be_used(tmp_path):
    path = tmp_path / "guests.txt"
    path.write_text(LINE)
    log = GuestShardLog(path)
    for problem in ("cannot be read", "cannot be written"):
        with unreadable(path), pytest.raises(StorageError, match=problem):
            log.count_guest_shard(shard(B), GUEST, SHARD, SelfplayCount())
        assert log.counts_by_guest(GAME) == {GUEST: SHARD}
