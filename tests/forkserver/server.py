"""`python -m tests.forkserver.server SOCKET`: forks a process for each request, until its client closes the socket.

The server forks twice while the client adopts orphans. So the new process is the client's own child: waiting, signals,
process groups and CPU accounting work as usual. That works only for an ancestor of the server, so each new process
first forks a server for its own children.
"""

import atexit
import fcntl
import os
import pickle
import resource
import signal
import socket
import sys
from contextlib import suppress
from pathlib import Path

from managers.jobs.fork_server import linux
from ringrift_core.jobs import preloading
from tests.forkserver.client import SERVER_NAME, ForkClient
from tests.forkserver.preload import preload, refresh_after_fork
from tests.forkserver.program import parse_program, run_and_exit

REQUEST_BYTES_MAX = 1 << 20
DESCRIPTORS_MAX = 64
# Frequent programs that start no others, and so need no server
CHILDLESS = frozenset({"p2p.consensus", "ringrift_core.audit.reader"})


def serve(connection):
    """Never returns: the server exits with its client, and each fork with its program."""
    _set_name(SERVER_NAME)
    while True:
        message, descriptors, _, _ = socket.recv_fds(connection, REQUEST_BYTES_MAX, DESCRIPTORS_MAX)
        if not message:
            os._exit(0)
        if linux.fork_orphan():
            connection.close()
            _become(pickle.loads(message), descriptors)
        for descriptor in descriptors:
            os.close(descriptor)


def _set_name(name):
    Path("/proc/self/comm").write_text(name)


def _become(request, descriptors):
    program = parse_program(request["words"])
    if request["new_session"]:
        os.setsid()
    # Our own descriptors move above those that the program expects
    first_free = max(request["descriptors"]) + 1
    reply, *sources = [_move_up(descriptor, first_free) for descriptor in descriptors]
    if program.source == "managers.jobs.fork_server":
        preloading.run_forked_job = _run_job_with_own_server
    elif program.source not in CHILDLESS:
        fork_own_server([reply, *sources], first_free)
    for source, target in zip(sources, request["descriptors"], strict=True):
        os.dup2(source, target)
        os.close(source)
    _inherit(request)
    with suppress(BrokenPipeError):  # the client was killed meanwhile
        os.write(reply, str(os.getpid()).encode())
    os.close(reply)
    refresh_after_fork()
    run_and_exit(program)


def _run_job_with_own_server(spec_path, run=preloading.run_forked_job):
    """Let a job from a node's fork server fork its ranks too."""
    fork_own_server()
    return run(spec_path)


def _move_up(descriptor, lowest):
    moved = fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, lowest)
    os.close(descriptor)
    return moved


def fork_own_server(private_descriptors=(), first_free=3):
    """From now on, the children of this process are forks of it as it is now."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    server = os.fork()
    if server == 0:
        ours.close()
        for descriptor in private_descriptors:
            os.close(descriptor)
        serve(theirs)
    os.setpgid(server, server)  # out of reach of signals to the program's group
    theirs.close()
    ForkClient(socket.socket(fileno=_move_up(ours.detach(), first_free))).install()
    atexit.register(_reap, server)


def _reap(server):
    """End the server here, so that its CPU time counts as ours."""
    with suppress(ChildProcessError):
        if os.waitpid(server, os.WNOHANG) == (0, 0):
            os.kill(server, signal.SIGKILL)
            os.waitpid(server, 0)


def _inherit(request):
    if not request["new_session"]:
        os.setpgid(0, request["group"])
    os.chdir(request["cwd"])
    os.umask(request["umask"])
    os.nice(max(0, request["nice"] - os.nice(0)))
    os.sched_setaffinity(0, request["cores"])
    for limit, values in request["limits"].items():
        resource.setrlimit(limit, values)
    for number in request["ignored_signals"]:
        signal.signal(number, signal.SIG_IGN)
    os.environ.clear()
    os.environ.update(request["environment"])
    _set_name(Path(request["words"][0]).name)
    linux.set_title(request["words"], os.environ)


def main():
    connection = socket.socket(fileno=int(sys.argv[1]))
    del sys.path[0]  # the folder in which the server was started
    preload()
    connection.send(b"ready")
    serve(connection)


if __name__ == "__main__":
    main()
