"""Restoring a run from a copy when the reader process cannot be started."""

import asyncio
from pathlib import Path
from subprocess import CompletedProcess
from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from p2p.training import run_restorer
from p2p.training.run_copies import RunCopyStore
from p2p.training.run_restorer import REFUSED, RunRestorer
from ringrift_core.errors import StorageError
from tests.support.nodes.shared_runs import FIRST_RUN, hold_run_copy, write_run


def test_a_reader_that_cannot_start_raises_the_error_that_callers_handle(tmp_path, monkeypatch):
    monkeypatch.setattr(run_restorer, "COMMAND", (str(tmp_path / "missing-program"),))
    monkeypatch.setattr(run_restorer, "build_job_spec", lambda *_, **__: SimpleNamespace(model_dump_json=str))
    folder = NodeFolder(tmp_path)
    restorer = run_restorer.RunRestorer(SimpleNamespace(node=SimpleNamespace(folder=folder)), RunCopyStore(folder))
    with pytest.raises(StorageError, match="cannot start a process"):
        asyncio.run(restorer._install_copy(None, tmp_path / "copy.zip"))


def restore(node, job):
    """Return the digests of the copies that were read."""
    node.commands.clear()
    node.run(RunRestorer(node.files, node.files.runs.store).restore_newest(job))
    return [Path(command[-1]).stem for command in node.commands]


def test_a_run_resumes_from_the_newest_copy_that_is_ahead_of_it(build_node):
    node = build_node("a", "b", "c")
    job = node.start_job(FIRST_RUN)
    hold_run_copy(node, "b", job.id, 1)
    newest = hold_run_copy(node, "c", job.id, 2)
    assert restore(node, job) == [newest.sha256]
    node.peers["c"].is_down = True
    assert restore(node, job) == [newest.sha256], "this node has the copy now"
    write_run(node.folder.run(job.id), 2)
    assert restore(node, job) == []


@pytest.mark.parametrize(
    ("result", "reason", "is_kept"),
    [
        (CompletedProcess((), REFUSED, "", "error: another net\n"), "another net", False),
        (CompletedProcess((), -9, "", ""), "the reader process failed", True),
        (TimeoutError(), "reading the copy took more than", True),
    ],
)
def test_an_unusable_copy_is_skipped_and_deleted_only_if_it_was_refused(build_node, caplog, result, reason, is_kept):
    node = build_node("a", "b", "c")
    job = node.start_job(FIRST_RUN)
    copies = [hold_run_copy(node, "c", job.id, 2), hold_run_copy(node, "b", job.id, 1)]
    node.child_result = result
    assert restore(node, job) == [copy.sha256 for copy in copies]
    assert f"step 2: {reason}" in caplog.text
    assert bool(node.files.runs.store.find_copy(job.id)) == is_kept
