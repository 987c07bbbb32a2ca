"""Keeps the owner's machine awake while it rents: without it, rented machines cost money and learn nothing."""

import select
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from managers.runtime.child_processes import start_child

START_S = 5.0
# Runs under the inhibitor until its input closes, so the lock ends with this process even after a SIGKILL
HOLDER = ("sh", "-c", "echo ready; exec cat")
READY = b"ready\n"


def inhibitor_command() -> tuple[str, ...]:
    """The command that prevents sleep on this system while it runs another one; empty if there is none."""
    if sys.platform == "darwin":
        return ("caffeinate", "-i", "-s")
    systemd = ("systemd-inhibit", "--what=sleep", "--who=RingRift", "--why=Rented machines depend on this node")
    return systemd if Path("/run/systemd/system").is_dir() else ()


@contextmanager
def inhibit_sleep(command: Sequence[str]) -> Iterator[str]:
    """Prevent sleep until the block ends; yields why that failed, "" if it worked."""
    if not command:
        yield "this system has neither systemd nor caffeinate"
        return
    try:
        process = start_child(
            [*command, *HOLDER], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            start_new_session=True,  # no password prompt on the terminal, and Ctrl-C reaches the node first
        )  # fmt: skip
    except OSError as error:
        yield f"cannot run {command[0]}: {error.strerror}"
        return
    with process:
        assert process.stdout is not None
        try:
            readable, _, _ = select.select([process.stdout], [], [], START_S)
            output = process.stdout.read(200) if readable else b""
            yield "" if output == READY else f"{command[0]}: {output.decode(errors='replace').strip() or 'no response'}"
        finally:
            process.kill()
