"""A copy of this system, or of another one, that boots with its own systemd, as a machine of its own.

The root folder is an overlay over the real one, so what happens in the copy is gone afterwards. It has a network of its
own, or that of a given namespace.
"""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from time import monotonic, sleep
from typing import Self

import psutil
import pytest

from tests.support.system.skips import NEEDS_ROOT, skip_missing
from tests.tidy import ROOT

BOOT = """
set -e
mount -t tmpfs tmpfs "$1"
mkdir "$1/up" "$1/work" "$1/top"
mount -t overlay overlay -o "lowerdir=$2,upperdir=$1/up,workdir=$1/work" "$1/top"
rm -rf "$1"/top/etc/systemd/system/*.wants "$1/top/etc/machine-id"  # services of the real system stay out
: > "$1/top/etc/fstab"
ln -sf /dev/null "$1/top/etc/systemd/system/systemd-networkd-wait-online.service"  # tests give it its network, if any
# The checkout may be in /tmp, which would otherwise be hidden by a tmpfs or emptied at boot.
mkdir -p "$1/top/etc/tmpfiles.d"
ln -sf /dev/null "$1/top/etc/tmpfiles.d/tmp.conf"
ln -sf /dev/null "$1/top/etc/systemd/system/tmp.mount"
export SYSTEMD_NSPAWN_TMPFS_TMP=0
shift 2
exec systemd-nspawn --register=no --keep-unit --boot --console=pipe "$@"
"""
VARIABLES = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root"}
# Lets a unit run the Python of the tests, which may be in a home folder or a temporary one
UNIT_OVERRIDES = "ProtectHome=no\nPrivateTmp=no\n"
BOOT_S = 150.0
END_S = 30.0


class BootedMachine:
    """Runs commands as root on the machine, from the checkout."""

    def __init__(self, folder: Path, name: str = "machine", network: str = "", system: Path = Path("/")) -> None:
        """`network`: the path of a network namespace; `system`: the root folder to copy, with the checkout in it."""
        if os.geteuid() != 0 or sys.platform != "linux":
            pytest.skip(NEEDS_ROOT)
        if shutil.which("systemd-nspawn") is None:
            skip_missing("systemd-nspawn")
        folder.mkdir(parents=True, exist_ok=True)
        own = [f"--network-namespace-path={network}"] if network else ["--private-network"]
        words = [
            "unshare",
            "--mount",
            "sh",
            "-c",
            BOOT,
            "sh",
            str(folder),
            str(system),
            "-D",
            str(folder / "top"),
            "-M",
            name,
            *own,
        ]
        self._log = folder.parent / f"{name}.log"
        with self._log.open("w") as log:
            self._process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self._init = 0

    def __enter__(self) -> Self:
        until = monotonic() + BOOT_S
        while not self._has_booted():
            if self._process.poll() is not None:
                pytest.skip(f"no copy of this system boots: {self._log.read_text()[-300:]}")
            if monotonic() > until:
                self.__exit__()
                pytest.fail(f"the copy has not booted after {BOOT_S:.0f} s: {self._log.read_text()[-300:]}")
            children = psutil.Process(self._process.pid).children()
            self._init = next((it.pid for it in children if "systemd" in it.name()), 0)
            sleep(0.2)
        if self.run("test -f pyproject.toml && echo found") != "found":
            self.__exit__()
            pytest.skip(f"the copy lacks {ROOT}. To enable: move the checkout to the root file system")
        readable = {it for path in (ROOT, Path(sys.prefix), Path(sys.base_prefix)) for it in (path, *path.parents)}
        self.run(f"chmod a+rx {' '.join(map(repr, map(str, sorted(readable))))}")  # for the users of services
        return self

    def _has_booted(self) -> bool:
        if not self._init:
            return False
        # If the copy lacks the checkout, an error from `cd` precedes the state.
        return self.run("systemctl is-system-running").endswith(("running", "degraded"))

    def __exit__(self, *_: object) -> None:
        for number in (signal.SIGTERM, signal.SIGTERM, signal.SIGKILL):  # halt, halt at once, end
            if self._process.poll() is None:
                self._process.send_signal(number)
                try:
                    self._process.wait(END_S / 3)
                except subprocess.TimeoutExpired:
                    continue

    def run(self, script: str, timeout_s: float = 120.0) -> str:
        """Run a shell script in the checkout; returns its output without the last line end."""
        words = ["nsenter", "-t", str(self._init), "--all", "sh", "-c", f"cd '{ROOT}'\n{script}"]
        done = subprocess.run(  # with the variables of that machine, not of this one
            words,
            env=VARIABLES,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=timeout_s,
            check=False,
        )
        return done.stdout.rstrip("\n")

    def until(self, script: str, expected: str, limit_s: float = 120.0) -> None:
        """Repeat a script until its output contains a text."""
        until = monotonic() + limit_s
        while expected not in (said := self.run(script)):
            assert monotonic() < until, f"{script}: {said}"
            sleep(0.5)
