"""Finished chunks survive a restart of their job, and nothing else does."""

from datetime import timedelta

import pytest

from ringrift_core.errors import StorageError
from ringrift_core.evaluation.matches.journal import ChunkJournal
from ringrift_core.evaluation.matches.runner import MatchGameRecord
from tests.unit.evaluation.match_fixtures import NOW

GAMES = (MatchGameRecord(0, (1, 2), "ring", 9, 3, 0, (1, 2)),)
LATER = NOW + timedelta(hours=1)


@pytest.fixture
def path(tmp_path):
    path = tmp_path / "job" / "chunks"
    with ChunkJournal(path, b"job", NOW) as journal:
        journal.save("row", 0, GAMES)
        journal.save("row", 1, GAMES)
        assert journal.load("row", 1) == GAMES
    return path


def test_a_torn_line_is_dropped_and_later_chunks_are_kept(path):
    path.write_bytes(path.read_bytes()[:-1] + b" ")
    with ChunkJournal(path, b"job", LATER) as journal:
        journal.save("row", 2, GAMES)
    with ChunkJournal(path, b"job", LATER) as journal:
        assert [journal.load("row", first) for first in range(3)] == [GAMES, (), GAMES]
        assert journal.started_at == NOW


def test_another_job_starts_the_file_again(path):
    with ChunkJournal(path, b"other", LATER) as journal:
        journal.save("row", 5, GAMES)
    with ChunkJournal(path, b"other", NOW) as journal:
        assert (journal.game_count, journal.started_at) == (1, LATER)


def test_a_journal_has_one_writer(path):
    with (
        ChunkJournal(path, b"job", NOW),
        pytest.raises(StorageError, match="another process"),
        ChunkJournal(path, b"job", NOW),
    ):
        pass
