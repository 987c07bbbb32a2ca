"""PTX is compiled ahead of time for a local GPU and for packages, and only once."""

import threading

import pytest

from ringrift_core import cuda_kernels
from ringrift_core.cuda import ptx_cache
from ringrift_core.errors import CudaError
from ringrift_core.selfplay.kernels.replay import replay_games
from tests.support.system.waiting import DEADLINE_S


@pytest.fixture
def compiled(tmp_path, monkeypatch):
    """The entries that the compiler has been given, on a machine with a GPU and an empty cache."""
    entries = []
    monkeypatch.setattr(ptx_cache, "cache_dir", lambda: tmp_path)
    monkeypatch.setattr(ptx_cache, "run_compiler", lambda entry: entries.append(entry) or b"ptx")
    monkeypatch.setattr(cuda_kernels, "CUDA_ENTRIES", (replay_games,))
    monkeypatch.setattr(cuda_kernels, "DRIVER_FILES", (tmp_path,))
    return entries


def test_only_a_machine_with_a_gpu_compiles_and_only_once(compiled, tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(cuda_kernels, "DRIVER_FILES", (tmp_path / "absent",))
        cuda_kernels.compile_for_local_gpu(print)
    assert compiled == []
    for _ in range(2):
        cuda_kernels.compile_for_local_gpu(print)
    assert compiled == [replay_games]


@pytest.mark.usefixtures("compiled")
def test_a_failure_is_written(monkeypatch):
    def fail(_entry):
        raise CudaError("cannot compile")

    monkeypatch.setattr(ptx_cache, "run_compiler", fail)
    lines = []
    cuda_kernels.compile_for_local_gpu(lines.append)
    assert lines == ["kernels: cannot compile"]


def test_a_second_process_waits_for_the_one_that_compiles(compiled, monkeypatch):
    second = threading.Thread(target=ptx_cache.load_ptx, args=(replay_games,))
    is_locking = threading.Event()
    flock = ptx_cache.fcntl.flock

    def compile_while_second_arrives(entry):
        compiled.append(entry)
        if threading.current_thread() is not second:
            monkeypatch.setattr(ptx_cache.fcntl, "flock", lambda *arguments: is_locking.set() or flock(*arguments))
            second.start()
            assert is_locking.wait(DEADLINE_S)
        return b"ptx"

    monkeypatch.setattr(ptx_cache, "run_compiler", compile_while_second_arrives)
    ptx_cache.load_ptx(replay_games)
    second.join()
    assert compiled == [replay_games]


def test_a_machine_that_installs_the_packaged_files_compiles_nothing(compiled, tmp_path, monkeypatch):
    ((path, text),) = cuda_kernels.build_packaged_files().items()
    installed = tmp_path / "installed" / path
    installed.parent.mkdir(parents=True)
    installed.write_text(text)
    monkeypatch.setattr(ptx_cache, "PACKAGED", tmp_path / "installed/ringrift_core/cuda/ptx")
    monkeypatch.setattr(ptx_cache, "cache_dir", lambda: tmp_path / "other")
    assert ptx_cache.load_ptx(replay_games) == b"ptx"
    assert len(compiled) == 1
