"""The messages between a node and its fork server, which are datagrams on the server's standard input.

The server sends READY once. The node then sends a `ForkRequest` for each job, with the descriptors of the job's
standard output and standard error, and the fork responds with its process id. Any other message from the server says
why it is exiting.
"""

import sys
from typing import NamedTuple

# The only command that a fork can stand in for. The path of the spec is appended.
FORKABLE_COMMAND = (sys.executable, "-P", "-m", "ringrift_core.jobs")
READY = b"ready"
CODE_CHANGED = b"the installed code has changed"
MESSAGE_BYTES_MAX = 1 << 20


class ForkRequest(NamedTuple):
    """A job to start. It is sent as a JSON array."""

    spec_path: str
    environment: dict[str, str]
