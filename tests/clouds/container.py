"""The container of a rented machine: what its order says runs in a copy of this system, with the provider's variables.

As root on Linux. Only /workspace outlives a stop, which is all that a node needs to return.
"""

import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from managers.rental.provider import MachineLaunchSpec
from tests.clouds.provider_server import own_key
from tests.support.system.skips import NEEDS_ROOT
from tests.support.system.waiting import DEADLINE_S

ENTER = """
set -e
mount -t tmpfs tmpfs "$1"
mkdir "$1/up" "$1/work" "$1/top"
mount -t overlay overlay -o "lowerdir=$3,upperdir=$1/up,workdir=$1/work" "$1/top"
mount --rbind /dev "$1/top/dev"
mount -t proc proc "$1/top/proc"
mkdir -p "$1/top/workspace"
mount --bind "$2" "$1/top/workspace"
top=$1/top
shift 3
exec chroot "$top" "$@"
"""
PROGRAMS = f"{Path(sys.executable).parent}:{sys.base_prefix}/bin:/usr/sbin:/usr/bin:/sbin:/bin"
IMAGE_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"  # in the official Python images
GRACE_S = 10.0  # between the signal to end and the kill


class Container:
    """One machine; `start` and `stop` are what its provider does."""

    def __init__(
        self,
        folder: Path,
        provider: str,
        machine_id: str,
        order: MachineLaunchSpec,
        path: str = PROGRAMS,
        root: Path = Path("/"),
    ) -> None:
        """`order` as the provider has received it; `path` and `root`: of the image."""
        if os.geteuid() != 0 or sys.platform != "linux":
            pytest.skip(NEEDS_ROOT)
        self.provider = provider
        self.machine_id = machine_id
        self.order = order
        self.volume = folder / "volume"
        self.log = folder / "container.log"
        self._top = folder / "top"
        self._path = path
        self._root = root
        self._process: subprocess.Popen[bytes] | None = None
        for each in (self.volume, self._top):
            each.mkdir(parents=True)

    def start(
        self, address: str, outer_port: int, within: Sequence[str] = (), **hosts: str
    ) -> "subprocess.Popen[bytes]":
        """Start it, with the first of its ports mapped to this one; `within`: the beginning of the command line."""
        variables = {"PATH": self._path, "HOME": "/root"}
        variables |= variables_of(self.provider, self.machine_id, self.order, address, outer_port)
        if self.order.has_ssh:
            variables["ONSTART"] = self.order.start  # a script
            command = ["sh", "-c", 'printf %s "$ONSTART" > ~/onstart.sh; sh ~/onstart.sh; exec sleep infinity']
        else:
            command = shlex.split(self.order.start)  # a command line
        words = [*within, "unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-c", ENTER, "sh"]
        words += [str(self._top), str(self.volume), str(self._root)]
        words += ["env", "-i", *(f"{name}={it}" for name, it in variables.items())]
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(
                [*words, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd="/",
                env={**os.environ, **hosts},
            )  # fmt: skip
        return self._process

    def stop(self, grace_s: float = GRACE_S) -> None:
        """Ask its first process to end, then kill all of them."""
        assert self._process is not None
        with suppress(psutil.Error):
            for first in psutil.Process(self._process.pid).children():
                first.send_signal(signal.SIGTERM)
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(0.1 if self.order.has_ssh else grace_s)
        self._process.kill()
        self._process.wait(DEADLINE_S)

    def find_process(self, argument: str) -> psutil.Process | None:
        """A process in it that has this argument."""
        assert self._process is not None
        for process in psutil.Process(self._process.pid).children(recursive=True):
            with suppress(psutil.Error):
                if argument in process.cmdline():
                    return process
        return None

    def run(self, script: str) -> str:
        """Run a shell script in it, as the provider would; returns what it prints."""
        assert self._process is not None
        first = psutil.Process(self._process.pid).children()[0]
        words = ["nsenter", f"--target={first.pid}", "--mount", "--pid", "--root", "--wd"]
        done = subprocess.run(
            [*words, "sh", "-c", script],
            env=first.environ(),
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            check=False,
        )
        return done.stdout + done.stderr


def variables_of(
    provider: str, machine_id: str, order: MachineLaunchSpec, address: str, outer_port: int
) -> dict[str, str]:
    """The environment that a provider gives a container whose first port is mapped to `outer_port`."""
    inner = order.ports[0]
    own: Mapping[str, Mapping[str, str]] = {
        "vast": {
            "CONTAINER_ID": machine_id,
            "CONTAINER_API_KEY": own_key(machine_id),
            "PUBLIC_IPADDR": address,
            f"VAST_TCP_PORT_{inner}": str(outer_port),
        },
        "runpod": {
            "RUNPOD_POD_ID": machine_id,
            "RUNPOD_API_KEY": own_key(machine_id),
            "RUNPOD_PUBLIC_IP": address,
            f"RUNPOD_TCP_PORT_{inner}": str(outer_port),
        },
    }
    return {**own[provider], **order.environment}
