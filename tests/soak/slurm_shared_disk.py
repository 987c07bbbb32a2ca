"""An hour of learning through a real Slurm of two machines, on a shared folder whose lists are up to 60 s old.

python -m tests.soak.slurm_shared_disk FOLDER [--minutes 60]

The node and the controller are on the host `login`, jobs run on `n1` and `n2` in turn, one at a time (tests/hosts).
Each host has its own stale view of the folder (tests/support/system/fake_nfs_mount.py). One job is suspended for longer
than a job may be silent. Prints a line of JSON; exit code 1 if a job was lost, failed or done twice. Needs root.
"""

import argparse
import json
import os
import shutil
import socket
import subprocess
import sys
from collections import Counter
from pathlib import Path
from time import monotonic, sleep

from managers.jobs.local.launcher import WatchdogAndLogSettings
from tests.killer.loop import LoopKiller, LoopProcess
from tests.soak.servers import hosts
from tests.support.system.slurm import CONFIGURATION, START_S, run_command

NET = "slurm"
MACHINES = ("n1", "n2")
STALE_S = 60
TURN_S = 20.0  # after which Slurm prefers the other machine
CROWN_S = 600.0  # between two champions by hand, so that canaries run too
SUSPENDED_S = WatchdogAndLogSettings().hang_s + 30
MOUNTED = """hostname "$3"
/usr/bin/python3 "$0" "$1/disk" "$1/shared" "$2" &
until mountpoint -q "$1/shared"; do kill -0 $! || exit 1; sleep 0.2; done; shift 3; exec "$@" """
BAD = ("job_failed", "job_retried", "job_lost")


def on(host: str, folder: Path, *words: str) -> "subprocess.Popen[bytes]":
    """Start a command on a host, with that host's view of the shared folder."""
    entered = ["nsenter", f"--net=/run/netns/{NET}.{host}", "unshare", "--mount", "--uts"]  # keeps the cgroups visible
    program = Path(__file__).parents[1] / "support/system/fake_nfs_mount.py"
    mounted = ["sh", "-c", MOUNTED, program, folder, str(STALE_S), host]
    return subprocess.Popen([*entered, *mounted, *words], env={**os.environ, "PATH": f"{os.environ['PATH']}:/usr/sbin"})


def configuration(folder: Path) -> str:
    """slurm.conf for the three hosts, with a log of all ended jobs."""
    single = CONFIGURATION.format(host="login", folder=folder, ports=(6817, 6818)).replace("127.0.0.1", "198.51.100.11")
    lines = [it for it in single.splitlines() if not it.startswith(("NodeName", "Communication", "SlurmdTimeout"))]
    lines = [it.replace("/slurmd.", "/%n.").replace("/spool", "/spool/%n") for it in lines]
    machines = f"NodeName={','.join(MACHINES)} NodeAddr=198.51.100.[12-13] CPUs=2 RealMemory=4000 State=UNKNOWN"
    return "\n".join([machines, *lines, "JobCompType=jobcomp/filetxt", f"JobCompLoc={folder}/log/ended", ""])


def outside(folder: Path, minutes: float) -> int:
    """Make the hosts, start Slurm on them and run the loop on `login`; returns the exit code."""
    for name in ("run", "state", "log", "disk", "shared", *(f"spool/{it}" for it in MACHINES)):
        (folder / name).mkdir(parents=True)
    shutil.chown(folder / "run", "munge", "munge")
    (folder / "slurm.conf").write_text(configuration(folder))
    os.environ["SLURM_CONF"] = str(folder / "slurm.conf")
    files = [f"--{name}={folder}/run/munge.{name}" for name in ("socket", "pid-file", "log-file", "seed-file")]
    hosts(NET, "up", "login/public", *(f"{it}/public" for it in MACHINES))
    try:
        hosts(NET, "exec", "login", "runuser", "-u", "munge", "--", "munged", "--force", *files)
        hosts(NET, "exec", "login", "slurmctld")
        for machine in MACHINES:
            on(machine, folder, "slurmd", "-N", machine).wait()
        return on("login", folder, sys.executable, "-m", __spec__.name, str(folder), f"--minutes={minutes}").wait()
    finally:
        hosts(NET, "down")


def inside(folder: Path, minutes: float) -> int:
    """Run the loop and compare what it says with what Slurm has run; returns the exit code."""
    until = monotonic() + START_S
    while run_command("sinfo", "-h", "-o", "%D %T", check=False).split() != [str(len(MACHINES)), "idle"]:
        assert monotonic() < until, f"Slurm has not started: see {folder}/log"
        sleep(1.0)
    killer = LoopKiller(folder / "shared", 1, "slurm")
    try:
        life = killer.born()
        learn(killer, life, minutes * 60)
        killer.settled(life, STALE_S)
    finally:
        killer.close()
    runs = [dict(it.partition("=")[::2] for it in line.split()) for line in (folder / "log" / "ended").open()]
    completed = Counter(it["Name"].split("-", 2)[2] for it in runs if it["JobState"] == "COMPLETED")
    succeeded = {name for name, fact in killer.ledger.jobs.items() if fact["status"] == "succeeded"}
    faults = killer.faults + [f"{killer.counts[it]} times {it}" for it in BAD if it in killer.counts]
    faults += [f"{name} was completed {times} times" for name, times in completed.items() if times > 1]
    faults += [f"{name} has no completed run" for name in succeeded - completed.keys()]
    faults += [
        f"run {it['JobId']}: {it['JobState']}" for it in runs if it["JobState"] not in {"COMPLETED", "CANCELLED"}
    ]
    machines = Counter(it["NodeList"] for it in runs)
    faults += [f"no job ran on {it}" for it in MACHINES if it not in machines]
    kinds = Counter(killer.ledger.jobs[it]["kind"] for it in succeeded)
    states = Counter(it["JobState"] for it in runs)
    figures = {"runs": states, "machines": machines, "succeeded": kinds, "games": killer.ledger.count.get("games")}
    print(json.dumps({"minutes": minutes, **figures, "champions": len(killer.ledger.reigns), "faults": faults}))
    return 1 if faults else 0


def learn(killer: LoopKiller, life: LoopProcess, seconds: float) -> None:
    """Let the loop run while Slurm prefers each machine in turn; suspend one job after a third of the time."""
    began, turn, crowned_at, was_suspended = monotonic(), 0, monotonic(), False
    while (now := monotonic()) < began + seconds:
        turn += 1
        for number, machine in enumerate(MACHINES):
            run_command("scontrol", "update", f"nodename={machine}", f"weight={1 + (turn + number) % len(MACHINES)}")
        killer.await_(life, lambda _names: False, TURN_S)
        if now > crowned_at + CROWN_S:
            killer.ordered(life, "crown")
            crowned_at = now
        if (
            not was_suspended
            and now > began + seconds / 3
            and (job := run_command("squeue", "-h", "-t", "R", "-o", "%i"))
        ):
            run_command("scontrol", "suspend", job.split()[0], check=False)
            if was_suspended := bool(run_command("squeue", "-h", "-t", "S")):
                killer.await_(life, lambda _names: False, SUSPENDED_S)
                run_command("scontrol", "resume", job.split()[0], check=False)
    killer.faults += [] if was_suspended else ["no job was suspended"]


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("folder", type=Path)
    parser.add_argument("--minutes", type=float, default=60.0)
    asked = parser.parse_args()
    sys.exit((inside if socket.gethostname() == "login" else outside)(asked.folder.absolute(), asked.minutes))
