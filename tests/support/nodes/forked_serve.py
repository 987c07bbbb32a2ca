"""`ringrift serve` and its workers as forks of tests/forkserver."""

import subprocess
import sys

from benchmarks.serve_process import RINGRIFT, ServeProcess
from tests.forkserver.prepared import build_fork_arguments


class ForkedServeProcess(ServeProcess):
    """Sets its own cache folder only after the fork, because the variable would make it start fresh."""

    def _started(self, port: str) -> subprocess.Popen[bytes]:
        command = [RINGRIFT, "serve", "--port", port, *self._options]
        arguments = build_fork_arguments(command, {"RINGRIFT_CACHE_DIR": self._folder.name})
        with self._log.open("wb") as log:
            return subprocess.Popen([sys.executable, *arguments], stderr=log)
