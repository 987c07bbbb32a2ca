"""`python -m p2p.consensus CONTROL DIALLED`: runs the raft process of a node.

Both arguments are file descriptors of sockets to its control process: CONTROL carries messages
(process/pipe_messages.py), DIALLED the connections that other voters have opened to the node's port. The process ends
when the control process closes CONTROL. It ignores the signals that people send to a node's processes. Its
configuration, including the path of the key, arrives over CONTROL, so neither its arguments nor its environment hold
secrets.
"""

import asyncio
import signal
import socket
import sys

from p2p.consensus.process.main_loop import run_raft_process


def main() -> int:
    """Run until the control socket closes. Returns 0 after a clean end, and 1 if the process could not continue."""
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    sockets = [socket.socket(fileno=int(descriptor)) for descriptor in sys.argv[1:3]]
    return asyncio.run(run_raft_process(*sockets))


if __name__ == "__main__":
    sys.exit(main())
