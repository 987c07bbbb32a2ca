"""Keeps the owner's machine awake while it rents: without it, rented machines cost money and learn nothing."""

import re
import select
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from managers.runtime.child_processes import start_child

START_S = 5.0
# Runs under the inhibitor until its input closes, so the lock ends with this process even after a SIGKILL
HOLDER = ("sh", "-c", "echo ready; exec cat")
READY = b"ready\n"
SYSTEMD_BINDING_VERSION = 257  # earlier versions ignore a lock when its own user requests the suspend


def inhibitor_command() -> tuple[str, ...]:
    """The command that prevents sleep on this system while it runs another one; empty if there is none."""
    if sys.platform == "darwin":
        return ("caffeinate", "-i", "-s")
    systemd = ("systemd-inhibit", "--what=sleep", "--who=RingRift", "--why=Rented machines depend on this node")
    return systemd if Path("/run/systemd/system").is_dir() else ()


def explain_weak_inhibitor(command: Sequence[str]) -> str:
    """Return why the desktop may suspend this machine despite a working inhibitor, or "" if it cannot."""
    if Path(command[0]).name != "systemd-inhibit":
        return ""
    with start_child([command[0], "--version"], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        output = _read_first_output(process.stdout)
        process.kill()
    version = re.match(rb"systemd (\d+)", output)
    if version is not None and int(version[1]) >= SYSTEMD_BINDING_VERSION:
        return ""
    return f"systemd before version {SYSTEMD_BINDING_VERSION} does not block a desktop's automatic suspend; turn it off"


@contextmanager
def inhibit_sleep(command: Sequence[str]) -> Iterator[str]:
    """Prevent sleep until the block ends; yields why the machine may still sleep, or "" if it cannot."""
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
        try:
            output = _read_first_output(process.stdout)
            if output == READY:
                yield explain_weak_inhibitor(command)
            else:
                yield f"{command[0]}: {output.decode(errors='replace').strip() or 'no response'}"
        finally:
            process.kill()


def _read_first_output(pipe: IO[bytes] | None) -> bytes:
    """Return what a process prints first, or nothing if it stays silent for START_S."""
    assert pipe is not None
    readable, _, _ = select.select([pipe], [], [], START_S)
    return pipe.read(200) if readable else b""
