"""ServeProcess: `ringrift serve` as a process on a free port of this machine, for benchmarks and tests."""

import json
import re
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from collections.abc import Callable, Mapping
from pathlib import Path
from time import monotonic, sleep
from typing import Any, Self

import psutil

from ringrift_core.config.environment import cache_dir, copy_environment

RINGRIFT = Path(sys.executable).parent / "ringrift"
WAIT_S = 240.0
POLL_S = 0.05


class ServeProcess:
    """A `ringrift serve` process that runs until the end of its `with` block."""

    def __init__(self, *options: str, environment: Mapping[str, str] | None = None) -> None:
        self._options = options
        self._folder = tempfile.TemporaryDirectory()
        # Saved champions must not reach later servers, but compiled kernels are shared.
        kernels = cache_dir().absolute() / "kernels"
        kernels.mkdir(parents=True, exist_ok=True)
        Path(self._folder.name, kernels.name).symlink_to(kernels)
        cache = {"RINGRIFT_CACHE_DIR": self._folder.name}
        self._environment = {**copy_environment(), **cache} if environment is None else {**cache, **environment}
        self._log = Path(self._folder.name) / "serve.log"
        self.url = ""
        self.process = self._started("0")

    def __enter__(self) -> Self:
        try:
            self._wait_until_ready()
        except RuntimeError:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        self.process.wait(WAIT_S)
        self._folder.cleanup()

    @property
    def log(self) -> str:
        """What the server has printed since its latest start."""
        return self._log.read_text(encoding="utf-8")

    @property
    def workers(self) -> list[psutil.Process]:
        """Its child processes."""
        return psutil.Process(self.process.pid).children()

    def cpu_s(self) -> float:
        """The CPU time of the server and its workers so far."""
        return sum(sum(process.cpu_times()[:2]) for process in (psutil.Process(self.process.pid), *self.workers))

    def ask(self, path: str, body: object = None, headers: Mapping[str, str] | None = None) -> tuple[int, Any]:
        """The status and the JSON or text of an answer; a body that is not bytes is sent as JSON."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, dict(headers or {}))  # noqa: S310 - our own server
        try:
            answer = urllib.request.urlopen(request, timeout=WAIT_S)  # noqa: S310
        except urllib.error.HTTPError as error:
            answer = error
        with answer:
            is_json = answer.headers.get_content_type() == "application/json"
            return answer.status, json.load(answer) if is_json else answer.read().decode()

    def kill_worker(self) -> None:
        """Kill one worker, and wait until the server has noticed."""
        failures = self.log.count("has failed")
        self.workers[0].kill()
        self.wait_for(lambda: self.log.count("has failed") > failures)

    def kill_and_restart(self) -> None:
        """Kill the server, and start it again on the same port."""
        self.process.kill()
        self.process.wait()
        self.process = self._started(self.url.rpartition(":")[2])
        self._wait_until_ready()

    def wait_for(self, is_done: Callable[[], object]) -> None:
        """Wait for a condition; RuntimeError with the log if the server ends first, or if it takes too long."""
        until = monotonic() + WAIT_S
        while not is_done():
            if self.process.poll() is not None or monotonic() > until:
                raise RuntimeError(f"waited in vain for the server:\n{self.log}")
            sleep(POLL_S)

    def _started(self, port: str) -> subprocess.Popen[bytes]:
        with self._log.open("wb") as log:
            command = [str(RINGRIFT), "serve", "--port", port, *self._options]
            return subprocess.Popen(command, stderr=log, env=self._environment)  # noqa: S603 - our own command

    def _wait_until_ready(self) -> None:
        self.wait_for(lambda: "serving moves at" in self.log)
        self.url = re.findall(r"serving moves at (\S+)", self.log)[0]
        if self.url.startswith("http:"):
            self.wait_for(lambda: self.ask("/health")[1]["workers"] == len(self.workers))
