"""Makes a fork look like a program that an ancestor of the forking process has started, by means of prctl(2)."""

import atexit
import ctypes
import mmap
import os
import struct
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

PR_SET_MM = 35
PR_SET_MM_MAP = 14
PR_SET_MM_MAP_SIZE = 15
PR_SET_CHILD_SUBREAPER = 36
PR_GET_CHILD_SUBREAPER = 37
PRCTL_ARGUMENTS = 5
LIBC = ctypes.CDLL(None, use_errno=True)
ADOPTION_POLL_S = 0.002

# These numbers of fields in /proc/self/stat are those of proc(5).
FIELD_AFTER_NAME = 3
SEGMENT_FIELDS = (26, 27, 45, 46, 47)  # startcode, endcode, start_data, end_data, start_brk
STACK_FIELD = 28
MM_MAP = struct.Struct("11QPIi")  # struct prctl_mm_map
KEEP_AUXV_AND_EXECUTABLE = (0, 0, -1)  # the last three fields of that struct

_titles: list[mmap.mmap] = []  # the kernel reads this memory for as long as the process lives
_adoption_lock = threading.Lock()  # all threads share the subreaper flag


def is_supported() -> bool:
    """Whether this is Linux with CONFIG_CHECKPOINT_RESTORE, where `set_title` needs no privilege."""
    if sys.platform != "linux":
        return False
    size = ctypes.c_uint()
    try:
        _prctl(PR_SET_MM, PR_SET_MM_MAP_SIZE, ctypes.addressof(size))
    except OSError:
        return False
    return True


@contextmanager
def adopting_orphans() -> Iterator[None]:
    """Become the parent of each descendant that loses its own parent during the block."""
    with _adoption_lock:
        previous_flag = ctypes.c_int()
        _prctl(PR_GET_CHILD_SUBREAPER, ctypes.addressof(previous_flag))
        _prctl(PR_SET_CHILD_SUBREAPER, 1)
        try:
            yield
        finally:
            _prctl(PR_SET_CHILD_SUBREAPER, previous_flag.value)


def fork_orphan() -> bool:
    """Fork twice, and let the process in between exit. Return True in the new process, once it has been adopted."""
    intermediate_pid = os.fork()  # noqa: TID251 - a fork server has none of the node's secrets
    if intermediate_pid:
        os.waitpid(intermediate_pid, 0)
        return False

    intermediate_pid = os.getpid()
    if os.fork():  # noqa: TID251
        os._exit(0)
    while os.getppid() == intermediate_pid:
        time.sleep(ADOPTION_POLL_S)
    return True


def set_title(arguments: Sequence[str], environment: Mapping[str, str]) -> None:
    """Set /proc/self/cmdline and /proc/self/environ, by which nodes and people recognize processes."""
    command_line = b"".join(os.fsencode(f"{argument}\0") for argument in arguments)
    variables = b"".join(os.fsencode(f"{name}={value}\0") for name, value in environment.items())
    memory = mmap.mmap(-1, len(command_line) + len(variables), flags=mmap.MAP_PRIVATE)
    memory.write(command_line + variables)
    _titles.append(memory)

    start = ctypes.addressof(ctypes.c_char.from_buffer(memory))
    variables_start = start + len(command_line)
    title_bounds = (start, variables_start, variables_start, start + len(memory))
    layout = ctypes.create_string_buffer(MM_MAP.size)
    MM_MAP.pack_into(layout, 0, *_read_memory_bounds(), *title_bounds, *KEEP_AUXV_AND_EXECUTABLE)
    _prctl(PR_SET_MM, PR_SET_MM_MAP, ctypes.addressof(layout), MM_MAP.size)


def run_exit_handlers() -> None:
    """Join the threads, call the `atexit` functions and flush the output, as the interpreter does when it exits.

    Like a child of `multiprocessing`, a fork then calls `os._exit`: tearing down its modules would take a second.
    """
    threading._shutdown()  # type: ignore[attr-defined] # noqa: SLF001
    atexit._run_exitfuncs()  # noqa: SLF001
    for stream in (sys.stdout, sys.stderr):
        with suppress(OSError, ValueError):
            stream.flush()


def _read_memory_bounds() -> list[int]:
    """Return the bounds of code, data, heap and stack, which PR_SET_MM_MAP sets along with the title."""
    _, _, text_after_name = Path("/proc/self/stat").read_bytes().rpartition(b")")
    fields = dict(enumerate(text_after_name.split(), start=FIELD_AFTER_NAME))
    segment_bounds = [int(fields[number]) for number in SEGMENT_FIELDS]
    LIBC.sbrk.restype = ctypes.c_ulong
    heap_end = LIBC.sbrk(ctypes.c_long(0))
    return [*segment_bounds, heap_end, int(fields[STACK_FIELD])]


def _prctl(*arguments: int) -> None:
    padding = (0,) * (PRCTL_ARGUMENTS - len(arguments))
    if LIBC.prctl(*map(ctypes.c_ulong, arguments + padding)):
        raise OSError(ctypes.get_errno(), f"prctl{arguments}")
