"""The kernel cache: compiled once per version, by one process, while the others wait."""

import errno
import fcntl
import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from contextlib import nullcontext, redirect_stdout
from io import StringIO
from pathlib import Path
from types import SimpleNamespace
from typing import IO

import psutil
import pytest

from ringrift_core import kernel_cache
from ringrift_core.errors import InvariantError, StorageError
from ringrift_core.game.rules import jit
from ringrift_core.jobs.__main__ import ensure_kernels_compiled
from ringrift_core.kernel_cache import (
    FIRST_GAMES,
    FOLDERS_KEPT,
    LOCK,
    KernelSet,
    ensure_compiled,
    prune_old_cache_folders,
    try_hold_compile_lock,
    warmup,
)

ROOT = Path(__file__).parents[2]


def test_every_entry_is_called_with_the_types_it_is_compiled_for():
    """Otherwise `warmup` would compile one form and the first game another."""
    lines: list[str] = []
    warmup(lines.append)
    assert "ready after" in lines[-1]
    for name, entry in jit.ENTRIES.items():
        assert set(entry.compiled.signatures) <= {entry.arguments}, name


def test_old_compiled_versions_are_removed(tmp_path: Path):
    for number in range(FOLDERS_KEPT + 3):
        folder = tmp_path / f"{number:016x}"
        folder.mkdir()
        os.utime(folder, (number, number))
    (tmp_path / "somebody else's").mkdir()
    os.utime(tmp_path / "somebody else's", (0, 0))
    prune_old_cache_folders(tmp_path)
    kept = [f"{number:016x}" for number in range(3, FOLDERS_KEPT + 3)]
    assert sorted(path.name for path in tmp_path.iterdir()) == [*kept, "somebody else's"]


def test_a_source_has_one_cache_and_an_edited_rule_another(tmp_path: Path):
    """Two versions of the source, one cache, the same file times: each runs its own rules, compiled."""
    for package in ("config", "ringrift_core"):
        shutil.copytree(ROOT / package, tmp_path / "a" / package, ignore=shutil.ignore_patterns("__pycache__"))
    rule = tmp_path / "a" / "ringrift_core" / "game" / "rules" / "victory.py"
    code = (
        "from ringrift_core.game.rules import single_game as kernels; import numpy as np\n"
        "from ringrift_core.game import Board; from ringrift_core.game.state_vector import GameVariant, initial_state\n"
        "state = initial_state(Board.of('hex8'), GameVariant(2, 4, False))\n"
        "state[31] = 5; ranks = np.zeros(9, np.int16)\n"
        "kernels.ranking(state, ranks); print(ranks[:2].tolist(), kernels.ranking.stats.cache_hits.total())"
    )

    def run(cache: str, copy: str = "a") -> str:
        done = subprocess.run(
            [sys.executable, "-c", code],
            cwd=tmp_path / copy,
            # Python itself would take the edited file, of the same size and times, for the one it has compiled.
            env={**os.environ, "RINGRIFT_CACHE_DIR": cache, "TMPDIR": str(tmp_path), "PYTHONDONTWRITEBYTECODE": "1"},
            capture_output=True,
            text=True,
            check=True,
        )
        return done.stdout.strip()

    cache, none = str(tmp_path / "cache"), "/proc/nowhere"
    assert run(cache) == "[2, 1] 0"
    assert run(cache) == "[2, 1] 1"
    shutil.copytree(tmp_path / "a", tmp_path / "b", ignore=shutil.ignore_patterns("__pycache__"))
    assert run(cache, "b") == "[2, 1] 1"  # another copy of the same source, with other file times
    assert run(none) == "[2, 1] 0"  # a folder that cannot be made: kept among the temporary files
    assert run(none) == "[2, 1] 1"
    times = (rule.stat().st_atime_ns, rule.stat().st_mtime_ns)
    right = "return state[at.TERRITORY + seat] > state[at.TERRITORY + other]"
    text = rule.read_text()
    assert right in text
    rule.write_text(text.replace(right, right.replace(">", "<")))
    os.utime(rule, ns=times)
    assert run(cache) == "[1, 2] 0"
    assert run(none) == "[1, 2] 0"


@pytest.fixture
def compiled(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """What would be compiled, for an empty cache."""
    groups: list[object] = []
    folder = tmp_path / "kernels" / "rules" / "0"
    monkeypatch.setattr(kernel_cache, "cache_dir", lambda: tmp_path)
    folder.mkdir(parents=True)

    def note(found: Sequence[Sequence[str]], _write: object, _beat: object) -> bool:
        groups.append(found)
        return True

    monkeypatch.setattr(kernel_cache, "cache_folders", lambda: [folder])
    monkeypatch.setattr(kernel_cache, "can_cache", lambda: True)
    monkeypatch.setattr(kernel_cache, "compile_in_processes", note)
    return groups


@pytest.mark.usefixtures("compiled")
@pytest.mark.parametrize(("part", "expected"), [(KernelSet.FIRST, False), (KernelSet.ALL, True)])
def test_the_gpus_kernels_are_compiled_along_with_the_full_set(monkeypatch, part, expected):
    monkeypatch.setattr(kernel_cache, "compile_for_local_gpu", lambda write: write("for the GPU"))
    lines: list[str] = []
    ensure_compiled(part, lines.append)
    assert ("for the GPU" in lines) is expected


def test_what_is_needed_is_compiled_once(compiled: list[object]):
    lines: list[str] = []
    for _ in range(2):
        ensure_compiled(KernelSet.FIRST, lines.append)
    assert compiled == [FIRST_GAMES]
    assert "ready" in lines[-1]
    ensure_compiled(KernelSet.ALL, lines.append)
    ensure_compiled(KernelSet.FIRST, lines.append)
    assert len(compiled) == 2


def test_whoever_needs_what_another_process_compiles_waits_for_it(compiled: list[object]):
    looks = 0

    def beat() -> bool:
        nonlocal looks
        looks += 1
        if looks == 2:
            kernel_cache.mark_compiled(KernelSet.ALL)
        return False

    with try_hold_compile_lock() as ours:
        assert ours
        ensure_compiled(KernelSet.FIRST, print, beat)
    assert (compiled, looks) == ([], 2)


def test_whoever_is_told_to_end_waits_no_longer(compiled: list[object]):
    with try_hold_compile_lock():
        ensure_compiled(KernelSet.ALL, print, lambda: True)
    assert compiled == []


def test_where_nothing_can_be_kept_nothing_is_compiled_ahead(compiled: list[object], monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(kernel_cache, "can_cache", lambda: False)
    ensure_compiled(KernelSet.ALL, print)
    assert compiled == []


@pytest.mark.parametrize("number", [errno.ENOLCK, errno.EOPNOTSUPP])
def test_a_disk_without_locks_is_locked_elsewhere_or_not_at_all(
    number: int, compiled: list[object], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    usual, flock = tmp_path / "kernels" / LOCK, fcntl.flock

    def without(file: IO[str], how: int) -> None:
        if Path(file.name) == usual:
            raise OSError(number, os.strerror(number))
        flock(file, how)

    monkeypatch.setattr(fcntl, "flock", without)
    (tmp_path / "spare").mkdir()
    monkeypatch.setattr(kernel_cache, "fallback_cache_dir", lambda: tmp_path / "spare")
    with try_hold_compile_lock() as first, try_hold_compile_lock() as second:
        assert (first, second) == (True, False)
    monkeypatch.setattr(kernel_cache, "fallback_cache_dir", lambda: None)
    with try_hold_compile_lock() as first, try_hold_compile_lock() as second:
        assert (first, second) == (True, True)
    ensure_compiled(KernelSet.FIRST, print)
    assert compiled == [FIRST_GAMES]


def test_a_disk_that_keeps_nothing_ends_no_job(compiled: list[object], monkeypatch: pytest.MonkeyPatch):
    """Each process compiles what it uses then; nobody tries for ever to fill the cache."""
    monkeypatch.setattr(kernel_cache, "compile_in_processes", lambda groups, *_: compiled.append(groups))
    ensure_compiled(KernelSet.ALL, print)
    assert len(compiled) == 1
    assert not kernel_cache.is_compiled(KernelSet.ALL)


def test_a_user_is_told_where_kernels_are_kept_instead(
    compiled: list[object], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(kernel_cache, "cache_dir", lambda: tmp_path / "full")
    lines: list[str] = []
    ensure_compiled(KernelSet.FIRST, lines.append)
    assert (
        f"cached in {tmp_path / 'kernels'}, because {tmp_path / 'full' / 'kernels'} is full or not writable" in lines[0]
    )
    monkeypatch.setattr(kernel_cache, "can_cache", lambda: False)
    assert "every process has to recompile them" in kernel_cache.cache_location_warning()
    assert len(compiled) == 1


def test_every_entry_is_compiled_once_and_the_early_parts_first():
    groups = kernel_cache.entries_per_process(KernelSet.ALL)
    assert sorted(name for group in groups for name in group) == sorted(jit.ENTRIES)
    replay = {name for group in kernel_cache.REPLAY for name in group}
    for group, first in zip(groups, FIRST_GAMES, strict=True):
        assert tuple(group[: len(first)]) == first
        is_replay = [name in replay for name in group[len(first) :]]
        assert is_replay == sorted(is_replay, reverse=True)


def test_early_parts_are_released_while_the_rest_is_compiled_at_the_lowest_priority(tmp_path: Path, monkeypatch):
    """The workers are real, and load what the usual cache has; the markers are in an empty folder."""
    warmup(print)
    folder, seen = tmp_path / "kernels" / "rules" / "0", []
    folder.mkdir(parents=True)
    monkeypatch.setattr(kernel_cache, "cache_folders", lambda: [folder])
    monkeypatch.setattr(kernel_cache, "cache_location_warning", lambda: "")
    monkeypatch.setattr(kernel_cache, "CACHE_HIT_TEXT", "no line ends like this")
    monkeypatch.setattr(psutil.Process, "nice", lambda _worker, niceness: seen.append(niceness))

    def note(line: str) -> None:
        if line.endswith("was there"):
            seen.append([part for part in KernelSet if kernel_cache.is_compiled(part)])
            kernel_cache.mark_entry_compiled(line.split()[4])

    kernel_cache.compile_everything(note)
    assert seen[0] == []
    assert seen.index(kernel_cache.NICE_LOWEST) < seen.index([KernelSet.FIRST, KernelSet.REPLAY])
    assert kernel_cache.is_compiled(KernelSet.ALL)


@pytest.mark.usefixtures("compiled")
def test_a_job_that_waits_reports_how_far_another_process_has_compiled(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(kernel_cache, "POLL_S", 0.0)
    monkeypatch.setattr("ringrift_core.jobs.__main__.can_cache", lambda: True)
    names, reports = [name for group in FIRST_GAMES for name in group], []

    class Control:
        emit = staticmethod(reports.append)

        def __call__(self) -> bool:
            kernel_cache.mark_entry_compiled(names.pop())
            if not names:
                kernel_cache.mark_compiled(KernelSet.FIRST)
            return False

    count = len(names)
    with try_hold_compile_lock():
        ensure_kernels_compiled(KernelSet.FIRST, Control())
    assert reports == [{"event": "compiling", "compiled": it, "kernels": count} for it in range(count + 1)]


def test_a_progress_line_is_one_write_because_the_workers_share_a_pipe(monkeypatch):
    writes = []
    monkeypatch.setattr(sys, "stdout", SimpleNamespace(write=writes.append, flush=lambda: None))
    kernel_cache.print_progress("feed was there")
    assert [text for text in writes if text] == ["feed was there\n"]


class FakeEntry:
    """Stands in for a kernel, its dispatcher and its cache."""

    arguments = ()

    def __init__(self):
        self.compiled = self
        self.cache = self
        self.error = ""
        self.stats = SimpleNamespace(cache_hits=0)
        self.loads = 0

    def compile(self, _arguments):
        self.stats.cache_hits = self.loads
        self.loads += 1


@pytest.fixture
def compiler(tmp_path, monkeypatch):
    """An empty cache for four entries. Its workers run in this process as soon as they are started."""
    entries = {name: FakeEntry() for name in ("play", "score", "replay", "train")}
    fake = SimpleNamespace(ENTRIES=entries, COMPILED=True, niceness=[], crash_code=0)

    def run_worker(command, env, stdout):
        with redirect_stdout(StringIO()) as output:
            is_cached = kernel_cache.compile_entries(command[4:])
        os.write(stdout.fileno(), output.getvalue().encode())
        return nullcontext(SimpleNamespace(returncode=fake.crash_code if is_cached else kernel_cache.EXIT_NOT_CACHED))

    folder = tmp_path / "kernels" / "rules" / "0"
    folder.mkdir(parents=True)
    monkeypatch.setattr(kernel_cache, "jit", fake)
    monkeypatch.setattr(kernel_cache, "FIRST_GAMES", (("play",), ("score",)))
    monkeypatch.setattr(kernel_cache, "REPLAY", (("replay",), ()))
    monkeypatch.setattr(kernel_cache, "SEARCH", ())
    monkeypatch.setattr(kernel_cache, "cache_dir", lambda: tmp_path)
    monkeypatch.setattr(kernel_cache, "cache_folders", lambda: [folder])
    monkeypatch.setattr(kernel_cache, "can_cache", lambda: True)
    monkeypatch.setattr(kernel_cache, "subprocess", SimpleNamespace(Popen=run_worker))
    monkeypatch.setattr(psutil.Process, "children", lambda _: [SimpleNamespace(nice=fake.niceness.append)])
    return fake


def test_a_warmup_compiles_and_reports_what_a_cache_lacks_despite_its_marker(compiler):
    compiler.ENTRIES["play"].loads = 1
    kernel_cache.mark_compiled(KernelSet.ALL)
    lines = []
    warmup(lines.append)
    assert lines[0].startswith("kernels: compiling 4 into")
    assert [line.split(" in ")[0] for line in lines[1:-1]] == [
        "kernels: 2 of 4, replay",
        "kernels: 3 of 4, train",
        "kernels: 4 of 4, score",
    ]
    assert kernel_cache.is_compiled(KernelSet.ALL)


@pytest.mark.parametrize(
    ("unsaved", "ready"),
    [("score", [KernelSet.REPLAY]), ("replay", [KernelSet.FIRST]), ("train", [KernelSet.FIRST, KernelSet.REPLAY])],
)
def test_a_set_is_ready_once_its_entries_are_cached_and_only_the_rest_has_low_priority(
    compiler, capsys, unsaved, ready
):
    compiler.ENTRIES[unsaved].error = "the disk is full"
    kernel_cache.compile_everything(print)
    assert [part for part in KernelSet if kernel_cache.is_compiled(part)] == ready
    assert bool(compiler.niceness) == (unsaved == "train")
    (warning,) = capsys.readouterr().err.splitlines()
    assert warning.endswith("the disk is full")


def test_a_crash_of_the_compiler_is_an_error(compiler):
    compiler.crash_code = -9
    with pytest.raises(InvariantError, match="exit code -9"):
        warmup(print)


def test_a_warmup_needs_a_cache_unless_nothing_is_compiled(compiler, monkeypatch):
    monkeypatch.setattr(kernel_cache, "can_cache", lambda: False)
    with pytest.raises(StorageError, match="cannot cache"):
        warmup(print)
    compiler.COMPILED = False
    lines = []
    warmup(lines.append)
    assert "NUMBA_DISABLE_JIT is set" in lines[0]


def test_a_finished_set_makes_its_version_the_newest_and_removes_the_oldest(compiler):
    (folder,) = kernel_cache.cache_folders()
    for number in range(FOLDERS_KEPT + 1):
        (folder.parent / f"{number:016x}").mkdir()
    (folder / KernelSet.FIRST).touch()
    os.utime(folder, (0, 0))
    kernel_cache.mark_compiled(KernelSet.FIRST)
    assert folder.stat().st_mtime > 0
    assert len(list(folder.parent.glob("00*"))) == FOLDERS_KEPT
