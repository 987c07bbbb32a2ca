"""The calls of prctl(2) that make a fork look like a program that another process has started."""

import ctypes
import mmap
import struct
import sys
from contextlib import contextmanager
from pathlib import Path

PR_SET_MM = 35
PR_SET_MM_MAP = 14
PR_SET_MM_MAP_SIZE = 15
PR_SET_CHILD_SUBREAPER = 36
PR_GET_CHILD_SUBREAPER = 37
LIBC = ctypes.CDLL(None, use_errno=True)

_titles = []  # the kernel reads them for as long as the process lives


def prctl(*arguments):
    padded = [*arguments, 0, 0, 0, 0][:5]
    if LIBC.prctl(*map(ctypes.c_ulong, padded)):
        raise OSError(ctypes.get_errno(), f"prctl{arguments}")


def is_supported():
    """Whether this is Linux with CONFIG_CHECKPOINT_RESTORE, where `set_title` needs no privilege."""
    if sys.platform != "linux":
        return False
    size = ctypes.c_uint()
    try:
        prctl(PR_SET_MM, PR_SET_MM_MAP_SIZE, ctypes.addressof(size))
    except OSError:
        return False
    return True


@contextmanager
def adopting_orphans():
    before = ctypes.c_int()
    prctl(PR_GET_CHILD_SUBREAPER, ctypes.addressof(before))
    prctl(PR_SET_CHILD_SUBREAPER, 1)
    try:
        yield
    finally:
        prctl(PR_SET_CHILD_SUBREAPER, before.value)


def set_name(name):
    Path("/proc/self/comm").write_text(name)


def set_title(arguments, variables):
    """Set /proc/self/cmdline and /proc/self/environ, by which nodes and tests recognize processes."""
    cmdline = b"".join(argument + b"\0" for argument in arguments)
    title = cmdline + b"".join(variable + b"\0" for variable in variables)
    memory = mmap.mmap(-1, len(title), flags=mmap.MAP_PRIVATE)
    memory.write(title)
    _titles.append(memory)
    start = ctypes.addressof(ctypes.c_char.from_buffer(memory))
    middle = start + len(cmdline)

    # struct prctl_mm_map also holds the bounds of code, data, heap and stack, which stay; numbers as in proc(5)
    stat = dict(enumerate(Path("/proc/self/stat").read_text().rpartition(")")[2].split(), start=3))
    LIBC.sbrk.restype = ctypes.c_ulong
    kept = [*(int(stat[field]) for field in (26, 27, 45, 46, 47)), LIBC.sbrk(ctypes.c_long(0)), int(stat[28])]
    packed = struct.pack("11QPIi", *kept, start, middle, middle, start + len(title), 0, 0, -1)
    layout = ctypes.create_string_buffer(packed)
    prctl(PR_SET_MM, PR_SET_MM_MAP, ctypes.addressof(layout), len(packed))
