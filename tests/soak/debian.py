"""RingRift in a Debian of its own: services, packages and the container image, with the commands that users type.

    python -m tests.soak.debian FOLDER [--parts services packages image]

As root; needs debootstrap, micromamba, systemd-nspawn, podman and runc. The system is made in FOLDER once. What pip
needs is taken from this machine's index before, so that the system itself needs no network. Prints a line for each
step; exit code 1 where one went wrong.
"""

import argparse
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from time import monotonic, sleep

from tests.deploy.booted_machine import BootedMachine
from tests.soak.harness.debian_root import make_debian_root
from tests.tidy import ROOT

PACKAGES = "ca-certificates,curl,dbus,git,iproute2,sudo,systemd,systemd-sysv"
# as documents/deployment.md prints them, for somebody in the folder deploy
LOOP = (
    "sudo ./install-services.sh unified-ai-loop",
    "sudo systemctl start unified-ai-loop",
    "sudo systemctl enable unified-ai-loop",
    "journalctl -u unified-ai-loop -f",
)
SERVICES = (
    "sudo ./install-services.sh all",
    "sudo systemctl start streaming-data-collector",
    "sudo systemctl start shadow-tournament",
    "sudo systemctl start model-promoter",
)
NODE = "./setup_node_resilience.sh <node-id> <coordinator-url>"
# as docs/guide/serve.md prints them, with the node on this machine
SERVE = (
    "echo 'SERVE_OPTIONS=--follow http://localhost:8770' | sudo install -m 600 /dev/stdin /etc/ringrift/serve.conf",
    "sudo cp deploy/serve/ringrift-serve.service /etc/systemd/system/",
    "sudo systemctl enable --now ringrift-serve",
)
MOVE = """curl -s localhost:8760/move -d '{"game": "hex8_2p", "plies": ["P 0,0 2"]}'"""
TOKENS = "RINGRIFT_CLUSTER_AUTH_TOKEN=0123456789abcdef RINGRIFT_ADMIN_TOKEN=fedcba9876543210"
PASSING = ("/proc", "/run", "/sys", "/tmp", "/var/log", "/var/tmp", "/var/lib/systemd", "/etc/*-")
PYTHON_CACHES = "/usr/local/lib/*/__pycache__"  # of the standard library, which any use of Python writes
SKIPPED = " -o ".join(f"-path '{path}'" for path in (*PASSING, PYTHON_CACHES))
FIND = f"find / -xdev \\( {SKIPPED} \\) -prune -o"
FILES = f"({FIND} -type f -print0 | xargs -0 sha1sum; {FIND} ! -type f -printf '%y %p %l\\n') | sort"
IMAGE = "localhost/ringrift-test"
SERVE_IMAGE = "localhost/ringrift-serve-test"
BASE = "localhost/debian-test"
Step = tuple[str, str]  # what was done, and what went wrong: "" is nothing


def make_system(folder: Path) -> Path:
    """A Debian with this checkout, and with the packages that it needs from pip."""
    system = folder / "system"
    if not system.exists():
        made = folder / "system.new"
        run("rm", "-rf", made)
        make_debian_root(made, "bookworm", PACKAGES)
        made.rename(system)
    wheels, source = system / "wheels", system / str(ROOT)[1:]
    run("rm", "-rf", source)
    run("git", "clone", "--quiet", ROOT, source)
    pip = (sys.executable, "-m", "pip", "wheel", "--quiet", "--wheel-dir", wheels, "--constraint")
    run(*pip, ROOT / "constraints.txt", source, "setuptools")
    run("git", "-C", source, "clean", "-fdxq")
    (system / "etc/pip.conf").write_text("[global]\nno-index = true\nfind-links = /wheels\n")
    return system


def services(folder: Path, system: Path) -> Iterator[Step]:
    """The documented commands, each installer twice; then everything is removed."""
    with BootedMachine(folder / "services", "services", system=system) as machine:
        deploy = "cd deploy\n"
        before = machine.run(FILES)
        assert "/usr/local/bin/python3" in before, before
        for command in (LOOP[0], *LOOP, SERVICES[0], *SERVICES):
            bounded = command.replace("journalctl", "timeout 10 journalctl")
            said = machine.run(f"{deploy}{bounded}\necho code $?", 600)
            well = said.endswith("code 0") or ("training hex8_2p" in said and said.endswith("code 124"))
            yield command, "" if well else said
        yield "curl http://localhost:8770/health", wrong(machine, "curl -s http://localhost:8770/health", '"ok"')
        yield from served(machine)
        node = NODE.replace("<node-id>", "gpu-1").replace("<coordinator-url>", "http://198.51.100.11:8770")
        for _ in range(2):
            said = machine.run(f"{deploy}{TOKENS} {node}\necho code $?", 600)
            yield node, "" if said.endswith("code 0") else said
        yield "--remove", missing(machine.run("sh deploy/install-services.sh --remove all"), "removed: ")
        yield "--purge", missing(machine.run("sh deploy/install-services.sh --purge"), "removed everything")
        left = set(machine.run(FILES).splitlines()) ^ set(before.splitlines())
        yield "nothing is left", "\n".join(sorted(left))


def served(machine: BootedMachine) -> Iterator[Step]:
    """The unit of `ringrift serve` beside a node: it answers, also after a kill; then it is removed."""
    for command in SERVE:
        said = machine.run(f"{command}\necho code $?", 1300)
        yield command, "" if said.endswith("code 0") else said + machine.run("journalctl -n 20 -u ringrift-serve")
    yield MOVE, missing(machine.run(MOVE), '"ply"')
    machine.run("systemctl kill --signal=KILL ringrift-serve")
    yield "the same after a kill", wrong(machine, MOVE, '"ply"')
    machine.run("systemctl disable --now ringrift-serve")
    yield "systemctl stop", missing(machine.run("systemctl show -p Result ringrift-serve"), "=success")
    machine.run("rm -r /etc/systemd/system/ringrift-serve.service /etc/ringrift/serve.conf /var/cache/ringrift")


def packages(folder: Path, system: Path) -> Iterator[Step]:
    """From a wheel and from a Git repository, by a user without rights, outside the checkout: to a champion."""
    with BootedMachine(folder / "packages", "packages", system=system) as machine:
        machine.run("useradd --create-home ada; git config --system --add safe.directory '*'")
        wheel = next(path.name for path in (system / "wheels").glob("ringrift-*.whl"))
        for name, what in (("wheel", f"/wheels/{wheel}"), ("git", f"git+file://{ROOT}")):
            said = machine.run(
                f"cd /home/ada; runuser -u ada -- sh -c 'python3 -m venv {name}"
                f" && {name}/bin/pip install --quiet {what} && {name}/bin/ringrift --version'",
                600,
            )
            yield f"pip install {what}", "" if re.fullmatch(r"[0-9.]+", said) else said
        up = "git/bin/ringrift-p2p up --nodes 1 --profile demo --until-champion --minutes 60 --plain"
        said = machine.run(f"cd /home/ada; runuser -u ada -- {up}; echo code $?", 3700)
        yield up, "" if said.endswith("code 0") else said[-2000:]


def image(folder: Path, system: Path) -> Iterator[Step]:
    """The container files of a node and of `ringrift serve`, built on this Debian and run."""
    archive = folder / "system.tar"
    run("tar", "--create", "--file", archive, "--directory", system, "--exclude=./dev/*", ".")
    run("podman", "import", "--quiet", archive, BASE)
    archive.unlink()
    build = ("podman", "build", "--isolation=chroot", "--network=host", "--format=docker", "--quiet")
    for tag, file, variables, arguments in (
        (IMAGE, "deploy/Containerfile", (f"BASE={BASE}", "TORCH_BUILD=cpu"), ()),
        (SERVE_IMAGE, "deploy/serve/Containerfile", (f"NODE_IMAGE={IMAGE}",), ("--public",)),
    ):
        done = run(*build, *(f"--build-arg={it}" for it in variables), "--tag", tag, "--file", file, ROOT)
        yield f"podman build --file {file}", "" if done.returncode == 0 else done.stderr
        if done.returncode == 0:
            yield from container(folder / "data", tag, *arguments)
    run("podman", "rmi", "--force", SERVE_IMAGE, IMAGE, BASE)


def container(data: Path, tag: str, *arguments: str) -> Iterator[Step]:
    """An image at work; its health check is run by hand, as podman needs systemd for that."""
    data.mkdir(exist_ok=True)
    data.chmod(0o777)
    podman, name = ("podman", "--runtime=runc"), "ringrift-test"
    limits = ("--ulimit=nofile=4096:4096", "--ulimit=nproc=4096:4096", "--network=none", "--no-healthcheck")
    check = json.loads(run("podman", "image", "inspect", "--format={{json .HealthCheck.Test}}", tag).stdout)[1:]
    try:
        done = run(*podman, "run", "--detach", *limits, "--name", name, "--volume", f"{data}:/data", tag, *arguments)
        yield "podman run", done.stderr
        until = monotonic() + 900  # the server compiles the rules first
        while (found := run(*podman, "exec", name, *check)).returncode and monotonic() < until:
            sleep(2)
        yield "its health check", found.stdout + found.stderr if found.returncode else ""
        run(*podman, "stop", "--time=60", name)
        code = run("podman", "inspect", "--format={{.State.ExitCode}}", name).stdout.strip()
        yield "podman stop", "" if code == "0" else f"exit code {code}: {run('podman', 'logs', name)}"
    finally:
        run("podman", "rm", "--force", name)


def wrong(machine: BootedMachine, command: str, expected: str, limit_s: float = 180.0) -> str:
    """What a command says if it does not say what it should within some time."""
    until = monotonic() + limit_s
    while expected not in (said := machine.run(command)):
        if monotonic() > until:
            return said
        sleep(1)
    return ""


def missing(said: str, expected: str) -> str:
    """What was said, unless it has what is expected."""
    return "" if expected in said else said


def run(*words: str | Path) -> "subprocess.CompletedProcess[str]":
    """Run a program to its end."""
    return subprocess.run(words, capture_output=True, text=True, check=False, cwd=ROOT)


PARTS = {"services": services, "packages": packages, "image": image}


def main() -> int:
    """The command line; returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--parts", nargs="+", choices=tuple(PARTS), default=tuple(PARTS))
    wish = parser.parse_args()
    folder = wish.folder.absolute()
    folder.mkdir(parents=True, exist_ok=True)
    system = make_system(folder)
    well = True
    for part in wish.parts:
        for what, fault in PARTS[part](folder, system):
            well = well and not fault
            print(f"{part}: {what}: {fault or 'ok'}", flush=True)
    return 0 if well else 1


if __name__ == "__main__":
    sys.exit(main())
