"""A rollout over SSH to five machines, each with its own systemd and sshd, on a small internet (tests/hosts).

python -m tests.soak.rollout FOLDER

A cluster is installed; an upgrade meets a machine on which the new version does not start, and stops; once that is
repaired, the same command upgrades all of them, and no game is lost.
Prints a line for each step; exit code 1 where one ended otherwise.
"""

import argparse
import json
import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from time import monotonic

from ringrift_core.config.environment import cache_dir
from tests.deploy.booted_machine import UNIT_OVERRIDES, BootedMachine
from tests.soak.servers import HOSTS, TOKENS, hosts
from tests.tidy import ROOT

NAMES = "abcde"
BROKEN = "d"
SSHD = Path(sys.prefix) / "sshd"
PREPARE = """
set -e
useradd --system --home-dir /run/sshd --shell /usr/sbin/nologin sshd
home=$(getent passwd root | cut -d: -f6)
mkdir -p /run/sshd $home/.ssh
echo '{public_key}' > $home/.ssh/authorized_keys
echo '{host_key}' > /etc/ssh/test_key
chmod 600 $home/.ssh/authorized_keys /etc/ssh/test_key
LD_LIBRARY_PATH='{sshd}' '{sshd}/sshd' -f /dev/null -h /etc/ssh/test_key -o StrictModes=no -o UsePAM=no
for version in one two; do
    mkdir -p /opt/$version/bin
    for program in python ringrift-p2p; do
        printf '#!/bin/sh\\nexec {prefix}/bin/%s "$@"\\n' $program > /opt/$version/bin/$program
        chmod 755 /opt/$version/bin/$program
    done
done
mkdir -p /etc/systemd/system/ringrift-p2p.service.d /var/cache
cp -a '{cache}' /var/cache/ringrift
printf '[Service]\\n{overrides}CPUQuota=100%%\\n' > /etc/systemd/system/ringrift-p2p.service.d/test.conf
"""


def main() -> int:
    """The command line; returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    folder = parser.parse_args().folder.absolute()
    folder.mkdir(parents=True)
    for name in ("key", "host_key"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / name], check=True)
    write_files(folder)
    keys = {"public_key": (folder / "key.pub").read_text(), "host_key": (folder / "host_key").read_text()}
    prepare = PREPARE.format(
        **{name: it.strip() for name, it in keys.items()},
        sshd=SSHD,
        prefix=sys.prefix,
        cache=cache_dir(),
        overrides=UNIT_OVERRIDES,
    )
    net = "rollout"
    hosts(net, "up", "desk/public", *(f"{name}/public" for name in NAMES))
    with ExitStack() as ends:
        ends.callback(hosts, net, "down")
        machines = {}
        for name in NAMES:
            machine = BootedMachine(folder / "machines" / name, name, f"/run/netns/{net}.{name}")
            machines[name] = ends.enter_context(machine)
            said = machine.run(prepare)
            assert not said, said
        return 0 if all(steps(folder, net, machines)) else 1


def write_files(folder: Path) -> None:
    """The hosts file, and the SSH settings of who rolls out: a home folder of its own."""
    lines = ["hosts:"]
    known = []
    public = " ".join((folder / "host_key.pub").read_text().split()[:2])
    for number, name in enumerate(NAMES, 12):
        address = f"198.51.100.{number}"
        lines += [f"  {name}:", f"    ssh_host: {address}", "    ssh_user: root", f"    ssh_key: {folder / 'key'}"]
        known.append(f"{address} {public}\n")
    (folder / "hosts.yaml").write_text("\n".join(lines))
    (folder / "home" / ".ssh").mkdir(parents=True)
    (folder / "home" / ".ssh" / "known_hosts").write_text("".join(known))


def steps(folder: Path, net: str, machines: dict[str, BootedMachine]):
    """Whether each step ended as it should."""

    def rolled_out(version: str) -> tuple[int, str]:
        words = [HOSTS, "exec", "desk", sys.executable, "deploy/deploy_cluster_resilience.py"]
        words += ["--hosts", folder / "hosts.yaml", "--programs", f"/opt/{version}", "--group", "2"]
        told = {**os.environ, **TOKENS, "HOSTS_NET": net, "HOME": str(folder / "home")}
        done = subprocess.run(words, cwd=ROOT, env=told, stdout=subprocess.PIPE, text=True, check=False)
        return done.returncode, done.stdout

    def versions() -> set[str]:
        """Which version the machines run."""
        unit = "grep -o '^ExecStart=/opt/[a-z]*' /etc/systemd/system/ringrift-p2p.service"
        return {machine.run(f"systemctl is-active ringrift-p2p; {unit}") for machine in machines.values()}

    def games() -> int:
        """The games of the cluster, as its first node counts them."""
        status = machines["a"].run(f"{sys.prefix}/bin/ringrift-p2p status --json --data-dir /var/lib/ringrift")
        return sum(game["games"] for game in json.loads(status)["games"]) if status.startswith("{") else 0

    began = monotonic()

    def step(what: str, *, held: bool, said: str) -> bool:
        seconds = round(monotonic() - began, 1)
        print(json.dumps({"step": what, "held": held, "s": seconds, "games": games()}), flush=True)
        if not held:
            print(said, versions(), file=sys.stderr)
        return held

    code, said = rolled_out("one")
    yield step("installed", held=code == 0 and versions() == {"active\nExecStart=/opt/one"}, said=said)

    # Otherwise selfplay rests during the first training run, which may outlast the upgrade.
    endless = "config set selfplay.bootstrap_games=1000000 --data-dir /var/lib/ringrift"
    print(machines["a"].run(f"{sys.prefix}/bin/ringrift-p2p {endless}"), file=sys.stderr)

    before = games()
    breaking = "printf '#!/bin/sh\\nexit 1\\n' > /opt/two/bin/ringrift-p2p"
    kept = machines[BROKEN].run(f"cat /opt/two/bin/ringrift-p2p; {breaking}")
    code, said = rolled_out("two")
    yield step("stopped", held=code == 1 and "the rollout has stopped" in said, said=said)

    machines[BROKEN].run(f"cat > /opt/two/bin/ringrift-p2p <<'END'\n{kept}\nEND")
    code, said = rolled_out("two")
    upgraded = code == 0 and versions() == {"active\nExecStart=/opt/two"} and games() >= before
    yield step("upgraded", held=upgraded, said=said)


if __name__ == "__main__":
    sys.exit(main())
