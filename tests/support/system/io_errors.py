"""Makes system calls on one path fail, as on a failing disk. File permissions would not stop root."""

import errno
import io
import os
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest.mock import patch


@contextmanager
def unreadable(path: Path, *, can_stat: bool = True, code: int = errno.EACCES):
    """Until the block ends, `path` cannot be opened or listed in this process."""

    def guard(function):
        def call(*arguments, **options):
            if arguments and str(arguments[0]).rstrip("/") == str(path):
                raise OSError(code, os.strerror(code), str(path))
            return function(*arguments, **options)

        return call

    with ExitStack() as stack:
        for module, name in [(io, "open"), (os, "listdir"), (os, "scandir"), *([] if can_stat else [(os, "stat")])]:
            stack.enter_context(patch.object(module, name, guard(getattr(module, name))))
        yield
