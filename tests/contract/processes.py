"""Runs commands and Python calls in forks of this process, which saves seconds of imports for each."""

import multiprocessing
import os
import sys
import tempfile
from contextlib import suppress
from importlib import import_module
from pathlib import Path

import psutil

FORK = multiprocessing.get_context("fork")
ENTRY_POINTS = {"ringrift": "p2p.cli.main", "ringrift-p2p": "p2p.cli.node"}
TIMEOUT_S = 300
before_command = []  # functions that the process of each command calls first


def run_command(words):
    for prepare in before_command:
        prepare()
    sys.argv = list(words)
    import_module(ENTRY_POINTS[words[0]]).main()


class Child:
    """A function in a process of its own, with its output in files. Leaving the `with` block stops the process."""

    def __init__(self, function, environment=None, stdin=""):
        self._folder = Path(tempfile.mkdtemp(prefix="process-", dir=Path.cwd()))
        for name, text in (("stdin", stdin), ("stdout", ""), ("stderr", "")):
            (self._folder / name).write_text(text)
        self._process = FORK.Process(target=self._main, args=(function, environment or {}))
        self._process.start()

    def _main(self, function, environment):
        for descriptor, (name, mode) in enumerate((("stdin", "r"), ("stdout", "w"), ("stderr", "w"))):
            os.dup2(os.open(self._folder / name, os.O_RDWR), descriptor)
            setattr(sys, name, os.fdopen(descriptor, mode, encoding="utf-8", closefd=False))
        os.environ.update(environment)
        function()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def read(self, stream):
        return (self._folder / stream).read_text("utf-8", errors="replace")

    def is_running(self):
        return self._process.is_alive()

    def wait(self):
        """The exit code; a process that hangs is killed."""
        self._process.join(TIMEOUT_S)
        if self.is_running():
            kill_tree(self._process.pid)
            self._process.join()
        return self._process.exitcode

    def stop(self):
        self._process.terminate()
        return self.wait()


def kill_tree(pid):
    parent = psutil.Process(pid)
    for process in (parent, *parent.children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            process.kill()
