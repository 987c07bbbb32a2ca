"""Creates anonymous files in memory, also where Python lacks memfd_create, as conda's does."""

import ctypes
import errno
import logging
import os
import tempfile

MFD_CLOEXEC = 1

logger = logging.getLogger(__name__)


def create_memory_file(name: str) -> int:
    """Return the descriptor of a new file without a path; a temporary file where the system has none in memory."""
    try:
        return _memfd_create(name)
    except OSError as error:
        logger.warning("cannot create %s in memory (%s); using a temporary file", name, error.strerror)
    with tempfile.TemporaryFile(prefix=name) as file:
        return os.dup(file.fileno())


def _memfd_create(name: str) -> int:
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    libc = ctypes.CDLL(None, use_errno=True)
    if not hasattr(libc, "memfd_create"):  # macOS
        raise OSError(errno.ENOSYS, "this system has no memfd_create")
    descriptor: int = libc.memfd_create(name.encode(), MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
