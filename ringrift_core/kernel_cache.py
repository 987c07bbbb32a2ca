"""Compiles the numba kernels once per machine and version and keeps them on disk.

`python -m ringrift_core.kernel_cache` compiles all of them: first those that the first games need, then those that
replay a game, then the rest at the lowest priority. A process that needs missing kernels calls `ensure_compiled`,
which compiles them or waits while another process does. A file lock lets only one process compile at a time, and
`compile_progress` shows every process how far it is. An entry is a kernel that Python calls.

Entries share most of their kernels, and a process compiles each kernel once. So the same two processes compile all
kernel sets, one after the other. On a machine with a GPU, a third one compiles the missing PTX meanwhile.
"""

import fcntl
import gc
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager, suppress
from enum import StrEnum
from functools import partial
from pathlib import Path

import psutil

from ringrift_core.config.environment import (
    FALLBACK_CACHE,
    cache_dir,
    copy_environment,
    fallback_cache_dir,
    without_secrets,
)
from ringrift_core.cuda_kernels import compile_for_local_gpu
from ringrift_core.errors import InvariantError, StorageError
from ringrift_core.game import batch  # noqa: F401 - this import and the next ones register all entries
from ringrift_core.game.rules import jit, jit_cache
from ringrift_core.game.rules.jit_cache import COMPLETE
from ringrift_core.nn.kernels import encoding, forward, policy_logits, trunk_backprop  # noqa: F401
from ringrift_core.players.kernels import lookahead  # noqa: F401
from ringrift_core.search.kernels import (  # noqa: F401
    graph_leaves,
    graph_results,
    tree_results,
    tree_simulations,
    turn_solver,
    winning_decisions,
    winning_steps,
)
from ringrift_core.selfplay.kernels import replay  # noqa: F401
from ringrift_core.selfplay.slots.kernels import gumbel_games, host_batches, puct_games  # noqa: F401
from ringrift_core.system.parent_process import exit_with_parent
from ringrift_core.training.kernels import batches  # noqa: F401

FIRST_GAMES = (
    ("score_decisions", "replay_games", "begin_game", "pack_legal_ids", "unpack_logits"),
    ("advance_gumbel_games",),
)
"""Entries for games of the heuristic player, which are played before there is a net. One group per process."""
REPLAY = (
    ("legal_decisions", "region_cells", "run_length", "slide_forms_line"),
    ("apply_decision", "begin_game", "claim_cells", "hash_state", "ranking"),
)
"""Entries that replay a game for people to watch. One group per process."""
SEARCH = (
    "mark_winning_decisions",
    "solve_turns",
    "find_winning_step",
    "collect_leaves",
    "feed_leaves",
    "read_results",
    "advance_puct_games",
)
"""About half of the remaining work; the second process compiles these entries, and the first one all others."""
GC_THRESHOLD = 100_000  # allocations between garbage collections; at Python's 700 they slow the compiler down
NICE_LOWEST = 19  # niceness: the lowest priority
POLL_S = 0.5  # polling interval of a process that waits for the compiler
FOLDERS_KEPT = 4  # compiled versions that stay on disk, the newest first
LOCK = "compiling"
READY = "ready"  # folder with an empty file for each entry that is compiled
CACHE_HIT_TEXT = "was there"
EXIT_NOT_CACHED = 3  # exit code: the kernels compiled, but could not be written to the cache

Write = Callable[[str], None]
ShouldStop = Callable[[], bool]  # called regularly during a wait; True ends the wait


class KernelSet(StrEnum):
    """Which kernels a process needs; each value is the name of the file that marks them as compiled."""

    FIRST = "first"
    REPLAY = "replay"
    ALL = COMPLETE


def never_stop() -> bool:
    """A `should_stop` that never ends the wait."""
    return False


def cache_folders() -> list[Path]:
    """The cache folders of all kernel folders."""
    return sorted({jit_cache.cache_folder(entry.folder) for entry in jit.ENTRIES.values()})


def can_cache() -> bool:
    """True when every cache folder is complete or can be written to."""
    return jit.COMPILED and all(jit_cache.can_cache(entry.folder) for entry in jit.ENTRIES.values())


def cache_location_warning() -> str:
    """A message for the user when kernels are not kept in the usual folder, or not at all; else empty."""
    actual_folder = cache_folders()[0].parents[1]
    default_folder = cache_dir() / "kernels"
    if not jit.COMPILED:
        return ""
    if not can_cache():
        reason = f"{default_folder} is full or not writable, so every process has to recompile them"
    elif actual_folder != default_folder:
        reason = f"cached in {actual_folder}, because {default_folder} is full or not writable"
    elif default_folder.parent.name == FALLBACK_CACHE:
        reason = f"cached in {actual_folder}, because this user has no home folder"
    else:
        return ""
    return f"kernels: {reason}; set RINGRIFT_CACHE_DIR to choose another folder"


def is_compiled(part: KernelSet) -> bool:
    """True when all kernels of a kernel set are in the cache."""
    return all((folder / part).exists() or (folder / KernelSet.ALL).exists() for folder in cache_folders())


def entries_per_process(part: KernelSet) -> Sequence[Sequence[str]]:
    """The entries of a kernel set, one group for each process, in the order in which they are needed."""
    if part is not KernelSet.ALL:
        return FIRST_GAMES if part is KernelSet.FIRST else REPLAY

    # Each entry goes to the first process that lists it. The last pair of groups catches all remaining entries.
    owners: dict[str, int] = {}
    for groups in (FIRST_GAMES, REPLAY, ((), SEARCH), (tuple(jit.ENTRIES), ())):
        for process, names in enumerate(groups):
            for name in names:
                owners.setdefault(name, process)
    return [[name for name, owner in owners.items() if owner == process] for process in range(len(FIRST_GAMES))]


def compile_progress(part: KernelSet) -> tuple[int, int]:
    """How many entries of a kernel set any process has compiled so far, and how many the set has."""
    names = [name for group in entries_per_process(part) for name in group]
    ready = cache_folders()[0] / READY
    return sum(os.path.exists(ready / name) for name in names), len(names)


def ensure_compiled(part: KernelSet, write: Write, should_stop: ShouldStop = never_stop) -> None:
    """Compile a kernel set, or wait until another process that has already begun has compiled it.

    Returns at once where no folder can keep kernels: then each process compiles what it uses. `should_stop` is called
    regularly; when it returns True a wait ends. InvariantError when compiling fails.
    """
    if text := cache_location_warning():
        write(text)
    compile_under_lock(part, lambda: compile_kernel_set(part, write, should_stop), should_stop)


def warmup(write: Write) -> None:
    """Compile what the cache lacks, even if it is marked as complete; StorageError when no folder can keep kernels."""
    if not jit.COMPILED:
        write("NUMBA_DISABLE_JIT is set: kernels run uncompiled, so nothing is compiled")
        return
    if not can_cache():
        raise StorageError(f"cannot cache compiled kernels in {cache_folders()[0]}; choose another RINGRIFT_CACHE_DIR")
    for folder in cache_folders():
        with suppress(OSError):  # a read-only folder stays as it is
            (folder / KernelSet.ALL).unlink(missing_ok=True)
    if is_compiled(KernelSet.ALL):
        write(f"kernels: all are cached in {cache_folders()[0].parents[1]}, which is read-only")
    ensure_compiled(KernelSet.ALL, write)


def compile_everything(write: Write) -> None:
    """Compile what the first games need, then what replays them, then the rest at the lowest priority."""

    def yield_to_jobs() -> bool:
        if is_compiled(KernelSet.FIRST) and is_compiled(KernelSet.REPLAY):
            for worker in psutil.Process().children():
                with suppress(psutil.Error):
                    worker.nice(NICE_LOWEST)
        return False

    ensure_compiled(KernelSet.ALL, write, yield_to_jobs)


def compile_under_lock(part: KernelSet, work: Callable[[], None], should_stop: ShouldStop) -> None:
    """Call `work`, which compiles a kernel set, under the lock; or wait until another process has compiled it."""
    while can_cache() and not is_compiled(part) and not should_stop():
        with try_hold_compile_lock() as acquired:
            if acquired:
                if not is_compiled(part):
                    work()
                return  # even if caching has failed; each process then compiles what it uses
        time.sleep(POLL_S)


@contextmanager
def try_hold_compile_lock() -> Iterator[bool]:
    """Try to hold the compile lock during the block, and yield whether this process may compile.

    If no file system supports locks, it always may.
    """
    with ExitStack() as stack:
        yield try_compile_lock(stack)


def try_compile_lock(stack: ExitStack) -> bool:
    """Lock the cache folder, or the fallback cache if that disk has no locks; False if another process has the lock."""
    for get_folder in (lambda: cache_folders()[0].parents[1], fallback_cache_dir):
        try:
            folder = get_folder()
            if folder is not None:
                lock_file = stack.enter_context((folder / LOCK).open("a"))
                fcntl.flock(lock_file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                return True
        except BlockingIOError:
            return False
        except OSError:
            continue
    return True


def compile_kernel_set(part: KernelSet, write: Write, should_stop: ShouldStop) -> None:
    """Compile a kernel set and mark it as compiled."""
    started = time.perf_counter()
    groups = entries_per_process(part)
    count = sum(len(group) for group in groups)
    folder = cache_folders()[0].parents[1]
    write(f"kernels: compiling {count} into {folder}, only once on this machine (1 to 4 minutes)")
    with ThreadPoolExecutor(1) as pool:
        for_gpu = pool.submit(compile_for_local_gpu, write) if part is KernelSet.ALL else None
        if compile_in_processes(groups, write, should_stop):
            mark_compiled(part)
            write(f"kernels: {count} ready after {time.perf_counter() - started:.1f} s")
        while for_gpu is not None and not wait([for_gpu], POLL_S).done:
            should_stop()  # shows that this process is alive
    if for_gpu is not None:
        for_gpu.result()


def compile_in_processes(groups: Sequence[Sequence[str]], write: Write, should_stop: ShouldStop) -> bool:
    """Compile each group in its own process, and return whether all kernels were cached.

    Raises InvariantError if a process fails.
    """
    command = [sys.executable, "-P", "-m", __spec__.name]
    count = sum(len(group) for group in groups)

    # The workers share one pipe and print a line per entry. The pipe closes when the last worker exits.
    reader, writer = os.pipe()
    with ExitStack() as stack:
        lines = stack.enter_context(os.fdopen(reader))
        with os.fdopen(writer) as shared_pipe:
            environment = without_secrets(copy_environment())
            start_worker = partial(subprocess.Popen, env=environment, stdout=shared_pipe)  # noqa: TID251
            workers = [stack.enter_context(start_worker([*command, *group])) for group in groups]
        for done, line in enumerate(lines, start=1):
            if not line.endswith(f"{CACHE_HIT_TEXT}\n"):
                write(f"kernels: {done} of {count}, {line.rstrip()}")
            mark_finished_sets()
            should_stop()  # called only for its side effects: compiling is never interrupted

    for worker in workers:
        if worker.returncode not in {0, EXIT_NOT_CACHED}:
            raise InvariantError(f"a compiling process ended with exit code {worker.returncode}; see above")
    return all(worker.returncode == 0 for worker in workers)


def mark_finished_sets() -> None:
    """Mark each partial kernel set whose entries are all compiled, so that processes waiting for it can continue."""
    for part in (KernelSet.FIRST, KernelSet.REPLAY):
        ready, count = compile_progress(part)
        if ready == count and not is_compiled(part):
            mark_compiled(part)


def mark_compiled(part: KernelSet) -> None:
    """Mark a kernel set as compiled, and remove the folders of old versions."""
    for folder in cache_folders():
        with suppress(OSError):  # read-only, or full
            (folder / part).touch()
            os.utime(folder)
            prune_old_cache_folders(folder.parent)


def mark_entry_compiled(name: str) -> None:
    """Record for `compile_progress` that an entry is compiled."""
    with suppress(OSError):  # read-only, or full
        ready = cache_folders()[0] / READY
        ready.mkdir(exist_ok=True)
        (ready / name).touch()


def prune_old_cache_folders(parent: Path) -> None:
    """Remove all compiled versions but the FOLDERS_KEPT newest ones."""
    version_folders = [path for path in parent.iterdir() if path.is_dir() and re.fullmatch("[0-9a-f]{16}", path.name)]
    folders = sorted(version_folders, key=lambda path: path.stat().st_mtime)
    for folder in folders[:-FOLDERS_KEPT]:
        shutil.rmtree(folder, ignore_errors=True)


def compile_entries(names: Sequence[str]) -> bool:
    """Load or compile the named entries, printing a line for each. Return whether all are now cached."""
    problems = set()
    for name in names:
        started = time.perf_counter()
        entry = jit.ENTRIES[name]
        entry.compiled.compile(entry.arguments)
        problem = entry.cache.error if entry.cache is not None else "no writable folder"
        if not problem:
            mark_entry_compiled(name)
        was_cached = bool(entry.compiled.stats.cache_hits)
        print_progress(f"{name} {CACHE_HIT_TEXT if was_cached else f'in {time.perf_counter() - started:.1f} s'}")
        problems.add(problem)

    for problem in problems - {""}:
        text = f"kernels: not cached, so every process has to recompile them: {problem}"
        print(text, file=sys.stderr, flush=True)  # noqa: T201 - standard output has a line for each entry
    return problems <= {""}


def print_progress(line: str) -> None:
    """Print a line for the parent process; in one write even if output is unbuffered, since workers share a pipe."""
    print(f"{line}\n", end="", flush=True)  # noqa: T201


if __name__ == "__main__":
    if names := sys.argv[1:]:
        exit_with_parent(partial(os._exit, 1))
        gc.set_threshold(GC_THRESHOLD)
        sys.exit(0 if compile_entries(names) else EXIT_NOT_CACHED)
    else:
        compile_everything(print_progress)
