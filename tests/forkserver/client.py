"""Takes over the step of `subprocess` that forks and executes, and sends what it can to a fork server."""

import os
import pickle
import resource
import signal
import socket
import subprocess
from collections import namedtuple
from contextlib import suppress
from pathlib import Path

import psutil

from managers.jobs.fork_server import linux
from tests.forkserver.program import parse_program

ROOT = Path(__file__).parents[2]
SERVER_NAME = "forkserver"
# Prefixes of the variables that Python, a library or a module of ours reads only once, as it is loaded
READ_AT_IMPORT = (
    "PYTHON", "LD_", "LANG", "LC_", "TZ", "SSL_", "NUMBA_", "ONEDNN_", "DNNL_", "ATEN_",
    "HOME", "XDG_CACHE_HOME", "RINGRIFT_CACHE_DIR",
)  # fmt: skip
LIMITS = (resource.RLIMIT_NOFILE, resource.RLIMIT_FSIZE, resource.RLIMIT_AS, resource.RLIMIT_CORE)

# The arguments of _posixsubprocess.fork_exec that all supported versions of Python have
ForkExec = namedtuple(
    "ForkExec",
    "args executables close_fds kept_fds cwd env stdin stdin_peer stdout_peer stdout stderr_peer stderr "
    "error_peer error restore_signals new_session group gid gids uid umask preexec_fn",
)
real_fork_exec = subprocess._fork_exec
all_children = psutil.Process.children


def startup_conditions(environment):
    """All that must be equal for a server and a process that it forks."""
    variables = {name: value for name, value in environment.items() if name.startswith(READ_AT_IMPORT)}
    variables.pop("NUMBA_NUM_THREADS", None)  # see refresh_after_fork
    paths = set(variables.pop("PYTHONPATH", "").split(os.pathsep)) - {"", str(ROOT)}
    namespaces = [os.readlink(f"/proc/thread-self/ns/{kind}") for kind in ("net", "mnt")]
    return variables, paths, namespaces, os.geteuid(), os.getsid(0)


def visible_children(process, recursive=False):
    """Children without fork servers, for code that counts or kills the processes that it has started."""
    children = []
    for child in all_children(process, recursive):
        with suppress(psutil.NoSuchProcess):
            if child.name() != SERVER_NAME:
                children.append(child)
    return children


class ForkClient:
    """The connection to a server, which must be a descendant of this process."""

    installed = None  # the client of this process; a fork begins with one

    def __init__(self, connection):
        self._connection = connection
        self._conditions = startup_conditions(os.environ)
        self._owner = os.getpid()
        self.is_enabled = True

    def install(self):
        ForkClient.installed = self
        subprocess._fork_exec = self._fork_exec
        subprocess._USE_POSIX_SPAWN = False
        psutil.Process.children = visible_children

    def _fork_exec(self, *arguments):
        call = ForkExec(*arguments[: len(ForkExec._fields)])
        if not self._can_fork(call):
            return real_fork_exec(*arguments)
        streams = enumerate((call.stdin, call.stdout, call.stderr))
        descriptors = {target: target if source == -1 else source for target, source in streams}
        descriptors |= {kept: kept for kept in call.kept_fds if kept != call.error}
        request = pickle.dumps(_build_request(call, list(descriptors)))
        reader, writer = os.pipe()
        with linux.adopting_orphans(), open(reader, "rb") as reply:
            try:
                socket.send_fds(self._connection, [request], [writer, *descriptors.values()])
            finally:
                os.close(writer)
            pid = reply.read()
        assert pid, f"the fork server could not start {call.args}"
        return int(pid)

    def _can_fork(self, call):
        if not self.is_enabled or os.getpid() != self._owner or not parse_program(_words(call)):
            return False
        is_plain = call.close_fds and all(option is None for option in (call.preexec_fn, call.uid, call.gid, call.gids))
        folder = _folder(call)
        has_our_sources = folder == ROOT or (folder.is_dir() and not (folder / "ringrift_core").exists())
        return is_plain and has_our_sources and startup_conditions(_environment(call)) == self._conditions


def _words(call):
    """The command line, with the program as the search along PATH finds it."""
    program = next(filter(os.path.exists, call.executables), call.args[0])
    return [os.fsdecode(word) for word in (program, *call.args[1:])]


def _folder(call):
    return Path(os.fsdecode(call.cwd or ".")).resolve()


def _environment(call):
    if call.env is None:
        return dict(os.environ)
    return dict(os.fsdecode(variable).split("=", 1) for variable in call.env)


def _build_request(call, descriptors):
    """The call, and what a child would inherit from this thread."""
    own_umask = Path("/proc/self/status").read_text().partition("Umask:")[2].split()[0]
    return {
        "words": _words(call),
        "environment": _environment(call),
        "cwd": _folder(call),
        "descriptors": descriptors,
        "new_session": call.new_session,
        "group": os.getpgrp() if call.group == -1 else call.group,
        "umask": int(own_umask, 8) if call.umask == -1 else call.umask,
        "nice": os.nice(0),
        "cores": os.sched_getaffinity(0),
        "limits": {limit: resource.getrlimit(limit) for limit in LIMITS},
        "ignored_signals": [number for number in signal.Signals if signal.getsignal(number) == signal.SIG_IGN],
    }
