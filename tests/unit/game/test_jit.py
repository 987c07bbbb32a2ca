"""How kernels are compiled: within entries where numba's inside is known, the usual way elsewhere; kept if possible."""

import errno
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numba
import numpy as np
import pytest

from ringrift_core.game.rules import jit, jit_cache
from ringrift_core.game.rules.jit import entry, kernel

pytestmark = pytest.mark.skipif(not jit.COMPILED, reason="kernels run uncompiled")


@pytest.fixture(autouse=True)
def _apart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Entries of these tests are not among those of the product, nor in its cache."""
    monkeypatch.setattr(jit, "ENTRIES", {})
    monkeypatch.setattr(jit_cache, "cache_dir", lambda: tmp_path / "cache")
    monkeypatch.setattr(jit_cache, "fallback_cache_dir", lambda: tmp_path / "spare")
    yield
    jit_cache.cache_folder.cache_clear()
    jit_cache.can_cache.cache_clear()


def doubling(*, parallel: bool = False) -> tuple[Any, Any]:
    """A kernel, and an entry that calls it with integers of two widths."""

    @kernel
    def doubled(value: int) -> int:
        return 2 * value

    def loop(g: Any, longs: Any) -> None:
        for i in numba.prange(len(longs)):
            longs[i] = doubled(longs[i]) + doubled(g[0])

    return doubled, entry("g longs", parallel=parallel)(loop)


def called(function: Any) -> list[int]:
    longs, g = np.arange(3), np.array([5], np.int32)
    g.flags.writeable = False
    function(g, longs)
    return longs.tolist()


@pytest.mark.parametrize("parallel", [False, True])
def test_a_kernel_has_one_form_and_python_may_call_it(parallel: bool):
    doubled, loop = doubling(parallel=parallel)
    assert called(loop) == [10, 12, 14]
    if jit.is_kernel_linking_enabled():
        assert len(doubled.signatures) == 1
    assert doubled(np.int16(21)) == 42
    assert doubled(21) == 42


def test_another_numba_compiles_the_usual_way(monkeypatch: pytest.MonkeyPatch):
    """One whose inside has changed, so that importing what uses it fails."""
    monkeypatch.setitem(sys.modules, "ringrift_core.game.rules.numba_linking", None)
    monkeypatch.setattr(numba, "__version__", "99.0.1")
    doubled, loop = doubling()
    assert type(doubled) is type(loop)
    assert called(loop) == [10, 12, 14]
    monkeypatch.setattr(jit, "LINKED_VERSIONS", {"99.0"})
    with pytest.raises(ImportError):
        doubling()


def test_two_entries_cannot_share_a_name():
    """The list of what is compiled ahead goes by name."""
    doubling()
    with pytest.raises(ValueError, match="there is an entry loop already"):
        doubling()


def test_a_full_disk_costs_no_game(monkeypatch: pytest.MonkeyPatch):
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    _, loop = doubling()
    files = jit.ENTRIES["loop"].cache
    assert files is not None
    monkeypatch.setattr(files._cache_file, "_save_data", refuse)
    assert called(loop) == [10, 12, 14]
    assert "No space left" in files.error


def test_files_that_were_cut_off_are_replaced(monkeypatch: pytest.MonkeyPatch, tmp_path: Path):
    """As a power failure leaves them."""

    def fill(g: Any, longs: Any) -> None:
        longs[:] = g[0]

    hits = []
    for cut in ("*.nbi", "*.nbc", "nothing", "nothing"):
        monkeypatch.setattr(jit, "ENTRIES", {})
        filling: Any = entry("g longs")(fill)
        assert called(filling) == [5, 5, 5]
        hits.append(filling.stats.cache_hits.total())
        for path in tmp_path.rglob(cut):
            path.write_bytes(path.read_bytes()[:20])
    assert hits == [0, 0, 0, 1]


def test_each_choice_of_a_cpu_has_its_own_folder(monkeypatch: pytest.MonkeyPatch):
    names = {jit_cache.relative_cache_path(jit_cache.RULES)}
    for name, features in (("x86-64-v3", None), ("x86-64-v3", ""), ("x86-64-v3", "+avx2"), ("generic", "")):
        monkeypatch.setattr(numba.config, "CPU_NAME", name)
        monkeypatch.setattr(numba.config, "CPU_FEATURES", features)
        names.add(jit_cache.relative_cache_path(jit_cache.RULES))
    assert len(names) == 5


def test_a_folder_that_cannot_be_written_to_is_used_if_it_is_complete(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    usual = tmp_path / "cache" / jit_cache.relative_cache_path(jit_cache.RULES)
    usual.mkdir(parents=True)
    access = os.access

    def read_only(path: Path, mode: int) -> bool:
        is_written = mode & os.W_OK and path.is_relative_to(tmp_path / "cache")
        return not is_written and access(path, mode)

    monkeypatch.setattr(os, "access", read_only)
    assert jit_cache.cache_folder(jit_cache.RULES).is_relative_to(tmp_path / "spare")
    jit_cache.cache_folder.cache_clear()
    (usual / jit_cache.COMPLETE).touch()
    assert jit_cache.cache_folder(jit_cache.RULES) == usual
    assert jit_cache.can_cache(jit_cache.RULES)


@pytest.mark.parametrize("module", ["jobs.__main__", "play.__main__", "audit.reader"])
def test_starting_numbas_threads_starts_no_process_that_tracks_semaphores(module):
    code = f"import ringrift_core.{module}, numba, psutil; numba.set_num_threads(1); print(psutil.Process().children())"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "[]\n"
