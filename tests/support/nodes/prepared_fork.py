"""Lets a program and its children come from tests/forkserver although they need other variables or namespaces.

The fork server starts such processes fresh, which costs seconds of imports for each. Here a fork sets the variables
itself, and then runs the program. That suits variables which the program reads as it runs, not as it is imported.
Forked children do not inherit blocked signals. Without a fork server, the program starts fresh.
"""

import json
import os
import sys
from collections.abc import Mapping, Sequence


def build_fork_arguments(command: Sequence[object], variables: Mapping[str, str]) -> list[str]:
    """Python's arguments for running `command`, a Python program, with more variables. Its options may follow."""
    return ["-m", __name__, json.dumps(variables), *map(str, command)]


def _run_in_this_fork(command: list[str]) -> None:
    # A fork has these modules already, and a fresh process does not need them.
    from managers.jobs.fork_server import linux
    from tests.forkserver.program import parse_program, run_and_exit
    from tests.forkserver.server import fork_own_server

    fork_own_server()  # a server starts only children that have its own variables and namespaces
    linux.set_title(command, os.environ)
    run_and_exit(parse_program(command))


def run_python_program(command: list[str]) -> None:
    """Like `os.execv`, but a fork keeps the modules that it has loaded."""
    is_fork = "tests.forkserver.preload" in sys.modules
    if is_fork:
        _run_in_this_fork(command)
    else:
        os.execv(command[0], command)


if __name__ == "__main__":
    os.environ.update(json.loads(sys.argv[1]))
    run_python_program(sys.argv[2:])
