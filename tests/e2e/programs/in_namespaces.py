"""`python -m tests.e2e.programs.in_namespaces WRAPPER... -- -m MODULE ARGUMENT...`: a module in other namespaces.

WRAPPER is a command that runs a program in new namespaces, such as `unshare --mount`. A Python that it starts would
import everything again. This process can be a fork with all modules loaded, so it joins those namespaces instead.
"""

import ctypes
import os
import platform
import runpy
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

KINDS = ("user", "net", "uts", "mnt")  # the user namespace comes first, because it grants the right to join the others
ANY_KIND = 0
LIBC = ctypes.CDLL(None, use_errno=True)


def python_in_namespaces(wrapper):
    """The start of a command line that has the effect of `[*wrapper, sys.executable]`; it continues with `-m`."""
    return [sys.executable, "-m", __spec__.name, *wrapper, "--"]


def join_namespaces(wrapper):
    """Move this process, which must have only one thread, into the namespaces that a wrapper gives its program."""
    folder = Path.cwd()
    command = [*wrapper, "sh", "-c", "echo ready; exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder, ExitStack() as stack:
        assert holder.stdout.readline(), f"{wrapper} has failed"
        links = [Path(f"/proc/{holder.pid}/ns/{kind}") for kind in KINDS]
        other_links = [link for link in links if not link.samefile(f"/proc/self/ns/{link.name}")]
        namespaces = [stack.enter_context(link.open("rb")) for link in other_links]
        for namespace in namespaces:
            if LIBC.setns(namespace.fileno(), ANY_KIND) != 0:
                raise OSError(ctypes.get_errno(), f"cannot join {namespace.name}")
    os.chdir(folder)  # joining a mount namespace leads to its root
    platform._uname_cache = None  # a fork remembers the name of the host that it came from


if __name__ == "__main__":
    separator = sys.argv.index("--")
    join_namespaces(sys.argv[1:separator])
    option, module, *arguments = sys.argv[separator + 1 :]
    assert option == "-m", option
    sys.argv[1:] = arguments
    runpy.run_module(module, run_name="__main__", alter_sys=True)
