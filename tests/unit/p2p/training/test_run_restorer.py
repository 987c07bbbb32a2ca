"""Restoring a run from a copy when the reader process cannot be started."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from p2p.training import run_restorer
from p2p.training.run_copies import RunCopyStore
from ringrift_core.errors import StorageError


def test_a_reader_that_cannot_start_raises_the_error_that_callers_handle(tmp_path, monkeypatch):
    monkeypatch.setattr(run_restorer, "COMMAND", (str(tmp_path / "missing-program"),))
    monkeypatch.setattr(run_restorer, "build_job_spec", lambda *_, **__: SimpleNamespace(model_dump_json=str))
    folder = NodeFolder(tmp_path)
    restorer = run_restorer.RunRestorer(SimpleNamespace(node=SimpleNamespace(folder=folder)), RunCopyStore(folder))
    with pytest.raises(StorageError, match="cannot start a process"):
        asyncio.run(restorer._install_copy(None, tmp_path / "copy.zip"))
