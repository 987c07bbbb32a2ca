"""`python -m tests.forkserver -m MODULE ...`: runs a program with a fork server of its own.

For a node that starts many processes where the server of pytest cannot reach, as in a network namespace.
"""

import runpy
import sys

from managers.jobs.fork_server import linux
from tests.forkserver.preload import preload
from tests.forkserver.server import fork_own_server

if __name__ == "__main__":
    if linux.is_supported():
        preload()
        fork_own_server()
    module = sys.argv.pop(2)
    sys.argv.remove("-m")
    runpy.run_module(module, run_name="__main__")
