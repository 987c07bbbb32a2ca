"""Lets a program and its children be forks although they need other variables or namespaces.

The fork server starts such processes fresh, which costs seconds of imports for each. Here a fork sets the variables
and joins the namespaces itself, and then runs the program. That suits variables which the program reads as it runs, not
as it is imported. Forked children do not inherit blocked signals. Without a fork server, the program starts fresh.
"""

import ctypes
import json
import os
import platform
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

KINDS = ("user", "net", "uts", "mnt")  # the user namespace comes first, because it grants the right to join the others
ANY_KIND = 0


def build_fork_arguments(command, variables=None, wrapper=()):
    """Python's arguments for running `command`, a Python program, with more variables. Its options may follow.

    `wrapper` is a command that runs a program in other namespaces, such as `unshare --mount`.
    """
    return ["-m", __name__, json.dumps([variables or {}, wrapper]), *map(str, command)]


def join_namespaces(wrapper):
    """Move this process, which must have only one thread, into the namespaces that a wrapper gives its program."""
    folder = Path.cwd()
    libc = ctypes.CDLL(None, use_errno=True)
    command = [*wrapper, "sh", "-c", "echo ready; exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder, ExitStack() as stack:
        assert holder.stdout.readline(), f"{wrapper} has failed"
        links = [Path(f"/proc/{holder.pid}/ns/{kind}") for kind in KINDS]
        other_links = [link for link in links if not link.samefile(f"/proc/self/ns/{link.name}")]
        namespaces = [stack.enter_context(link.open("rb")) for link in other_links]
        for namespace in namespaces:
            if libc.setns(namespace.fileno(), ANY_KIND) != 0:
                raise OSError(ctypes.get_errno(), f"cannot join {namespace.name}")
    os.chdir(folder)  # joining a mount namespace leads to its root
    platform._uname_cache = None  # a fork remembers the name of the host that it came from


def _run_in_this_fork(command):
    # A fork has these modules already, and a fresh process does not need them.
    from managers.jobs.fork_server import linux
    from tests.forkserver.program import parse_program, run_and_exit
    from tests.forkserver.server import fork_own_server

    fork_own_server()  # a server starts only children that have its own variables and namespaces
    linux.set_title(command, os.environ)
    run_and_exit(parse_program(command))


def run_python_program(command):
    """Like `os.execv`, but a fork keeps the modules that it has loaded."""
    is_fork = "tests.forkserver.preload" in sys.modules
    if is_fork:
        _run_in_this_fork(command)
    else:
        os.execv(command[0], command)


def main(preparations, *command):
    variables, wrapper = json.loads(preparations)
    if wrapper:
        join_namespaces(wrapper)
    os.environ.update(variables)
    run_python_program(list(command))


if __name__ == "__main__":
    main(*sys.argv[1:])
