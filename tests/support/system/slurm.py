"""A real Slurm with one machine, this one, on ports of its own: started and ended as a whole."""

import os
import shutil
import signal
import socket
import subprocess
from contextlib import suppress
from pathlib import Path
from time import monotonic, sleep
from typing import Self

import psutil
import pytest

from tests.support.system.skips import NEEDS_ROOT, skip_missing

TOOLS = ("slurmctld", "slurmd", "munged", "sbatch", "runuser")
START_S = 60.0
CONFIGURATION = """
ClusterName=test
SlurmctldHost={host}(127.0.0.1)
SlurmUser=root
AuthInfo=socket={folder}/run/munge.socket
StateSaveLocation={folder}/state
SlurmdSpoolDir={folder}/spool
SlurmctldPidFile={folder}/run/slurmctld.pid
SlurmdPidFile={folder}/run/slurmd.pid
SlurmctldLogFile={folder}/log/slurmctld.log
SlurmdLogFile={folder}/log/slurmd.log
SlurmctldPort={ports[0]}
SlurmdPort={ports[1]}
CommunicationParameters=NoInAddrAny,NoCtldInAddrAny
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SlurmdParameters=config_overrides
ReturnToService=2
SelectType=select/cons_tres
SelectTypeParameters=CR_Core
KillWait=5
SlurmdTimeout=10
MinJobAge=5
NodeName=n1 NodeHostname={host} NodeAddr=127.0.0.1 CPUs=4 RealMemory=4000 State=UNKNOWN
PartitionName=main Nodes=ALL Default=YES MaxTime=INFINITE State=UP
"""


class SlurmCluster:
    """Sets SLURM_CONF for this process and its children while it runs."""

    def __init__(self, folder: Path) -> None:
        """`folder` must not exist."""
        missing = [name for name in TOOLS if shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin") is None]
        if os.geteuid() != 0:
            pytest.skip(NEEDS_ROOT)
        if missing:
            skip_missing("Slurm")
        for name in ("run", "state", "spool", "log"):
            (folder / name).mkdir(parents=True)
        for each in (folder, *folder.parents):  # munged refuses a socket that others cannot reach
            each.chmod(each.stat().st_mode | 0o011)
        shutil.chown(folder / "run", "munge", "munge")
        self._folder = folder
        self._path = folder / "slurm.conf"
        host = socket.gethostname().partition(".")[0]
        self._path.write_text(CONFIGURATION.format(host=host, folder=folder, ports=free_ports(2)))

    def __enter__(self) -> Self:
        os.environ["SLURM_CONF"] = str(self._path)
        run = self._folder / "run"
        files = [f"--{name}={run / f'munged.{name}'}" for name in ("pid-file", "log-file", "seed-file")]
        try:
            run_command("runuser", "-u", "munge", "--", "munged", f"--socket={run / 'munge.socket'}", *files)
            self.start_controller()
            self.start_machine()
            until = monotonic() + START_S
            while "idle" not in run_command("sinfo", "-h", "-o", "%T", check=False):
                assert monotonic() < until, (self._folder / "log" / "slurmctld.log").read_text()[-1000:]
                sleep(0.5)
            run_command("timeout", str(START_S), "sbatch", "--wait", "--output=/dev/null", "--wrap=true")
        except AssertionError as error:
            self.__exit__()
            pytest.skip(f"no job of Slurm runs on this machine: {error}")
        return self

    def __exit__(self, *_: object) -> None:
        run_command("scancel", "--me", check=False)
        sleep(1.0)
        for name in ("slurmd.pid", "slurmctld.pid", "munged.pid-file"):
            self._end(name)
        del os.environ["SLURM_CONF"]

    def start_controller(self) -> None:
        """Start the controller, which takes up what it did before."""
        run_command("slurmctld")

    def stop_controller(self) -> None:
        """Stop it; jobs go on."""
        self._end("slurmctld.pid")

    def start_machine(self) -> None:
        """Start the service of the machine."""
        run_command("slurmd", "-N", "n1")

    def lose_machine(self) -> None:
        """Kill the service of the machine and all that it has started, as a power cut does."""
        service = psutil.Process(int((self._folder / "run" / "slurmd.pid").read_text()))
        steps = [it for it in psutil.process_iter() if "slurmstepd" in it.name() and self._is_ours(it)]
        for process in [service, *(child for step in steps for child in (step, *step.children(recursive=True)))]:
            if process.is_running():
                process.kill()

    def _is_ours(self, step: psutil.Process) -> bool:
        """Whether a job belongs to this Slurm, and not to another one on the machine: its script is in our folder."""
        return any(str(self._folder / "spool") in word for child in step.children() for word in child.cmdline())

    def _end(self, name: str) -> None:
        path = self._folder / "run" / name
        if path.exists():
            with suppress(psutil.NoSuchProcess):  # it did not start
                process = psutil.Process(int(path.read_text()))
                process.send_signal(signal.SIGTERM)
                process.wait(30)


def free_ports(count: int) -> list[int]:
    """Ports on which nothing listens now."""
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [it.getsockname()[1] for it in sockets]
    for it in sockets:
        it.close()
    return ports


def run_command(*words: str, check: bool = True) -> str:
    """The output of a command."""
    path = f"{os.environ['PATH']}:/usr/sbin"
    done = subprocess.run(words, capture_output=True, text=True, check=False, env={**os.environ, "PATH": path})
    assert done.returncode == 0 or not check, f"{words}: {done.stdout}{done.stderr}"
    return done.stdout
