"""`python -m managers.jobs.fork_server`: forks a job for each request, until the node closes the connection.

The server never computes, so every job starts from the same state. It forks twice while the node adopts orphans. The
job is then the node's own child: waiting, signals and CPU accounting work as usual, and it does not need the server.
The server keeps the priority of the node, which waits for each fork. The job lowers its own.
"""

import json
import os
import socket
import sys
from contextlib import suppress

from managers.jobs.fork_server import linux
from managers.jobs.fork_server.fork_safety import require_forkable, stamp_installed_code
from managers.jobs.fork_server.protocol import CODE_CHANGED, FORKABLE_COMMAND, MESSAGE_BYTES_MAX, READY, ForkRequest
from ringrift_core.config.environment import disable_openmp_spinning, replace_environment
from ringrift_core.jobs import preloading
from ringrift_core.system.parent_process import exit_with_parent

STDIN = 0
OUTPUT_DESCRIPTORS = (1, 2)  # standard output and standard error


def main() -> None:
    """Serve the node. In each fork, run the job and exit with its code."""
    exit_with_parent(sys.exit)
    disable_openmp_spinning()
    with socket.socket(fileno=os.dup(STDIN)) as connection:
        try:
            request = serve_until_forked(connection)
        except Exception as error:  # noqa: BLE001 - the node logs it, and starts its jobs without this server
            with suppress(OSError):
                connection.send(repr(error).encode())
            sys.exit(1)

    exit_code = preloading.run_forked_job(request.spec_path)
    linux.run_exit_handlers()
    os._exit(exit_code)


def serve_until_forked(connection: socket.socket) -> ForkRequest:
    """Load what jobs need, and fork for each request. Only the forks return; the server exits."""
    imported_code = stamp_installed_code()
    preloading.import_job_modules()
    preloading.load_cached_kernels()
    connection.send(READY)

    while True:
        message, pipes, _, _ = socket.recv_fds(connection, MESSAGE_BYTES_MAX, len(OUTPUT_DESCRIPTORS))
        if not message:
            sys.exit()
        if stamp_installed_code() != imported_code:
            connection.send(CODE_CHANGED)
            sys.exit()
        preloading.load_cached_kernels()  # on a new machine, they are compiled after the server has started
        require_forkable()

        if linux.fork_orphan():
            request = ForkRequest(*json.loads(message))
            become_job(request, pipes)
            connection.send(str(os.getpid()).encode())
            return request
        for pipe in pipes:
            os.close(pipe)


def become_job(request: ForkRequest, pipes: list[int]) -> None:
    """Give this fork the streams, environment, command line and process group of a job."""
    sources = (os.open(os.devnull, os.O_RDWR), *pipes)
    for source, target in zip(sources, (STDIN, *OUTPUT_DESCRIPTORS), strict=True):
        os.dup2(source, target)
        os.close(source)
    replace_environment(request.environment)
    linux.set_title([*FORKABLE_COMMAND, request.spec_path], request.environment)
    os.setpgid(0, 0)  # until now, killing the server's group would also end this process


if __name__ == "__main__":
    main()
