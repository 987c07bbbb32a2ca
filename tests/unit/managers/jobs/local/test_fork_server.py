"""The fork server's protocol on a real socket pair, with the process itself simulated."""

import ctypes
import json
import os
import socket
from contextlib import suppress
from types import SimpleNamespace

import pytest

from managers.jobs.fork_server import __main__ as server
from managers.jobs.fork_server import linux
from managers.jobs.fork_server.protocol import CODE_CHANGED, READY
from ringrift_core.errors import PreconditionError

pytestmark = pytest.mark.skipif(not linux.is_supported(), reason="a fork server needs Linux")


class ServerProcess:
    """Stands in for the modules through which the server changes its own process."""

    devnull = os.devnull
    O_RDWR = os.O_RDWR
    open = staticmethod(os.open)

    def __init__(self):
        self.node_end, self.stdin = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self.is_fork = False
        self.streams = set()
        self.closed_count = 0
        self.environment = {}
        self.steps = []
        self.import_job_modules = lambda: self.steps.append("import")
        self.load_cached_kernels = lambda: self.steps.append("load kernels")
        self.setpgid = lambda *_: self.steps.append("new group")
        self.set_title = lambda arguments, _: self.steps.append(f"title {arguments[-1]}")
        self.run_exit_handlers = lambda: self.steps.append("exit handlers")
        self.fork_orphan = lambda: self.is_fork
        self.getpid = lambda: 42
        self.dup = lambda _: self.stdin.detach()
        self.dup2 = lambda _, target: self.streams.add(target)

    def close(self, descriptor):
        os.close(descriptor)
        self.closed_count += 1

    def run_forked_job(self, spec_path):
        self.steps.append(f"run {spec_path}")
        return 3

    def _exit(self, code):
        raise SystemExit(code)

    def serve_one_request(self, pipes=()):
        """Return the exit code and the messages that the node gets."""
        with self.node_end:
            socket.send_fds(self.node_end, [json.dumps(["spec.json", {"COLOR": "red"}]).encode()], pipes)
            self.node_end.shutdown(socket.SHUT_WR)
            for pipe in pipes:
                os.close(pipe)
            with pytest.raises(SystemExit) as exited:
                server.main()
            return exited.value.code, list(iter(lambda: self.node_end.recv(1000), b""))


@pytest.fixture
def process(monkeypatch):
    process = ServerProcess()
    for module in ("os", "linux", "preloading"):
        monkeypatch.setattr(server, module, process)
    monkeypatch.setattr(server, "exit_with_parent", lambda _: process.steps.append("watch the node"))
    monkeypatch.setattr(server, "disable_openmp_spinning", lambda: process.steps.append("configure OpenMP"))
    monkeypatch.setattr(server, "replace_environment", process.environment.update)
    monkeypatch.setattr(server, "stamp_installed_code", dict)
    monkeypatch.setattr(server, "require_forkable", lambda: None)
    return process


def test_a_fork_becomes_the_job_reports_its_pid_and_exits_with_the_jobs_code(process):
    process.is_fork = True
    assert process.serve_one_request(os.pipe()) == (3, [READY, b"42"])
    assert (process.streams, process.closed_count) == ({0, 1, 2}, 3)
    assert process.environment == {"COLOR": "red"}
    assert {"title spec.json", "new group"} <= set(process.steps)
    assert process.steps[-2:] == ["run spec.json", "exit handlers"]


def test_the_server_preloads_keeps_no_pipe_of_a_job_and_ends_with_its_node(process):
    assert process.serve_one_request(os.pipe()) == (None, [READY])
    assert process.closed_count == 2
    assert "watch the node" in process.steps
    assert process.steps.index("configure OpenMP") < process.steps.index("import")
    assert process.steps.count("load kernels") == 2, "once at the start, and again for each fork"


def test_a_server_with_outdated_code_exits_instead_of_forking(process, monkeypatch):
    process.is_fork = True
    monkeypatch.setattr(server, "stamp_installed_code", object)
    assert process.serve_one_request() == (None, [READY, CODE_CHANGED])


def test_a_server_that_must_not_fork_tells_the_node_why(process, monkeypatch):
    def refuse():
        raise PreconditionError("a thread")

    monkeypatch.setattr(server, "require_forkable", refuse)
    assert process.serve_one_request() == (1, [READY, b"PreconditionError('a thread')"])


@pytest.mark.parametrize(
    ("fork_results", "expected"),
    [([7], ["reaped 7", False]), ([0, 8], ["exited"]), ([0, 0], ["waited for adoption", True])],
    ids=["server", "intermediate", "job"],
)
def test_only_the_adopted_grandchild_continues_as_the_job(monkeypatch, fork_results, expected):
    history = []

    def exit_now(_code):
        history.append("exited")
        raise SystemExit

    system = SimpleNamespace(
        fork=iter(fork_results).__next__,
        getpid=lambda: 7,
        getppid=iter([7, 1]).__next__,
        waitpid=lambda pid, _: history.append(f"reaped {pid}"),
        sleep=lambda _: history.append("waited for adoption"),
        _exit=exit_now,
    )
    monkeypatch.setattr(linux, "os", system)
    monkeypatch.setattr(linux, "time", system)
    with suppress(SystemExit):
        history.append(linux.fork_orphan())
    assert history == expected


class FakePrctl:
    """The options of prctl(2) that a fork server uses."""

    def __init__(self):
        self.subreaper = 0
        self.title = None

    def __call__(self, *arguments):
        option, value, address, size, _ = (argument.value for argument in arguments)
        if option == linux.PR_GET_CHILD_SUBREAPER:
            ctypes.c_int.from_address(value).value = self.subreaper
        elif option == linux.PR_SET_CHILD_SUBREAPER:
            self.subreaper = value
        elif value == linux.PR_SET_MM_MAP:
            arg_start, arg_end, env_start, env_end = linux.MM_MAP.unpack(ctypes.string_at(address, size))[7:11]
            self.title = (
                ctypes.string_at(arg_start, arg_end - arg_start),
                ctypes.string_at(env_start, env_end - env_start),
            )
        else:
            return -1
        return 0


@pytest.fixture
def prctl(monkeypatch):
    prctl = FakePrctl()
    monkeypatch.setattr(linux.LIBC, "prctl", prctl)
    monkeypatch.setattr(linux, "_titles", [])
    return prctl


def test_the_kernel_gets_the_command_line_and_the_environment_of_the_job(prctl):
    linux.set_title(["python", "spec.json"], {"COLOR": "red"})
    assert prctl.title == (b"python\0spec.json\0", b"COLOR=red\0")


@pytest.mark.parametrize("before", [0, 1])
def test_adopting_orphans_restores_the_earlier_setting(prctl, before):
    prctl.subreaper = before
    with linux.adopting_orphans():
        assert prctl.subreaper == 1
    assert prctl.subreaper == before


def test_a_kernel_without_checkpoint_restore_is_not_supported(prctl):
    assert not linux.is_supported()
