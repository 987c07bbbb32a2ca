"""Which tails of logs are replaced, and which go first when the store is full."""

import pytest

from managers.jobs.log_tails import REWRITE_MIN_S, LogTail, LogTailStore
from managers.state.commands import Cancel, ExpireLeases
from managers.state.records.jobs import JobTable
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import StateBuilder, selfplay


def tail(fence=1, saved_at=100, failure=None):
    return LogTail(fence=fence, lines=(), end=0, node="a", saved_at=saved_at, failure=failure)


@pytest.mark.parametrize(
    ("first", "second", "is_replaced"),
    [
        (tail(), tail(saved_at=100.1), False),
        (tail(), tail(saved_at=100 + REWRITE_MIN_S), True),
        (tail(), tail(failure="crashed"), True),
        (tail(failure="crashed"), tail(saved_at=900), False),
    ],
)
def test_rewrites_are_limited_but_a_failure_is_stored_at_once_and_stays(tmp_path, first, second, is_replaced):
    for stray in ("j1.json", "j1@x@a.json"):
        (tmp_path / stray).touch()
    store = LogTailStore(tmp_path)
    store.save("j1", first, JobTable())
    store.save("j1", second, JobTable())
    assert store.load("j1") == [second if is_replaced else first]


def test_a_full_store_drops_a_job_that_ended_without_a_failure_first(tmp_path):
    cluster = StateBuilder()
    lost, failed, active, cancelled = (cluster.enqueue(selfplay()) for _ in range(4))
    cluster.start_job(lost)
    cluster.do(ExpireLeases(node=cluster.node, session=1))
    cluster.fail_job(failed)
    for job in (lost, cancelled):
        cluster.do(Cancel(job=job, reason=""))
    store = LogTailStore(tmp_path, files_max=4)
    for fence, job in enumerate((lost, failed, active, cancelled, "new")):
        store.save(job, tail(fence), cluster.state.jobs)
    assert [job for job in (lost, failed, active, cancelled, "new") if not store.load(job)] == [cancelled]


def test_a_store_that_cannot_be_listed_or_pruned_is_an_error(tmp_path):
    (tmp_path / "old@1@a.json").mkdir()
    with pytest.raises(StorageError, match="cannot be deleted"):
        LogTailStore(tmp_path, files_max=1).save("j1", tail(), JobTable())
    (tmp_path / "file").touch()
    with pytest.raises(StorageError, match="cannot be read"):
        LogTailStore(tmp_path / "file").load("j1")
