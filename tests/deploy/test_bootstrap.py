"""What an order runs in the container of a rented machine, with each provider's variables, and a stub for the node."""

import asyncio
import re
import shutil
import subprocess
import sys
import tarfile
import threading
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from managers.rental.proof.failure_reports import STEP_PREFIX
from managers.rental.provider import MachineLaunchSpec, OfferSearchCriteria
from p2p.auth.token_credentials import SecretToken
from p2p.rental import own_machine
from p2p.rental.launch_spec import build_launch_spec
from p2p.rental.providers.provider_factory import open_provider_client
from ringrift_core.config.rental_section import DEFAULT_IMAGE
from tests.clouds.container import Container
from tests.clouds.market import Host, Market, MarketTimings
from tests.clouds.provider_server import KEY, ProviderServer, own_key
from tests.clouds.runpod_server import RunpodServer
from tests.clouds.vast_server import VastServer
from tests.support.system.waiting import wait_until
from tests.tidy import ROOT

SERVERS: dict[str, type[ProviderServer]] = {"vast": VastServer, "runpod": RunpodServer}
PATH = f"/workspace:{sys.base_prefix}/bin:/usr/sbin:/usr/bin:/sbin:/bin"  # of an image without RingRift
# a package without dependencies that pip builds without a network; its first node ends at once
PROJECT = """
[build-system]
requires = []
build-backend = "builder"
backend-path = ["."]
"""
BUILDER = """
import zipfile
NAME = "ringrift-0.1.0"
def build_wheel(folder, settings=None, metadata=None):
    name = f"{NAME}-py3-none-any.whl"
    with zipfile.ZipFile(f"{folder}/{name}", "w") as wheel:
        info = f"{NAME}.dist-info"
        wheel.write("stub_node.py")
        wheel.writestr(f"{info}/METADATA", "Metadata-Version: 2.1\\nName: ringrift\\nVersion: 0.1.0\\n")
        wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n")
        wheel.writestr(f"{info}/entry_points.txt", "[console_scripts]\\nringrift-p2p = stub_node:main\\n")
        wheel.writestr(f"{info}/RECORD", "")
    return name
"""
NODE = """
import sys, time
from pathlib import Path
home = Path("/workspace/ringrift")
def main():
    words = sys.argv[1:]
    if words == ["--version"]:
        return 0
    with (home / "calls").open("a") as calls:
        print(*words, file=calls)
    if words[0] == "tokens":
        Path(words[4]).mkdir()
    elif (home / "again").exists():
        time.sleep(1000)
    else:
        (home / "again").touch()
        return 1
"""
# An installed RingRift that refuses every token
REFUSING_NODE = '#!/bin/sh\n[ "$1" = --version ] || { echo "$*" >> /workspace/calls; exit 1; }\n'
HANGING_NODE = '#!/bin/sh\ncase $1 in --version) ;; tokens) mkdir "$5" ;; *) sleep 1000 ;; esac\n'
STUCK_APT = "echo $1 >> /workspace/ringrift/compiler; sleep 1000"  # in place of compiler.sh


@pytest.fixture
def source(tmp_path: Path) -> Iterator[str]:
    """The URL of an archive with the real scripts and the package that stands for RingRift."""
    project = tmp_path / "source"
    project.mkdir()
    for name, text in (("pyproject.toml", PROJECT), ("builder.py", BUILDER), ("stub_node.py", NODE)):
        (project / name).write_text(text)
    (project / "constraints.txt").touch()
    (tmp_path / "stuck.sh").write_text(STUCK_APT)
    with tarfile.open(tmp_path / "ringrift.tar.gz", "w:gz") as archive:
        archive.add(project, "ringrift-main")
        for name in ("deploy/install_programs.sh", "deploy/bootstrap", "p2p/rental/own_machine.py"):
            archive.add(ROOT / name, f"ringrift-main/{name}")
        archive.add(tmp_path / "stuck.sh", "ringrift-main/deploy/bootstrap/compiler.sh")
    handler = partial(SimpleHTTPRequestHandler, directory=str(tmp_path))
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_address[1]}/ringrift.tar.gz"
        server.shutdown()


def frozen_clock() -> float:
    """The provider's time stands still, so that it is never a stop time that ends a machine."""
    return 1e9


def use(provider: str, folder: Path, order: MachineLaunchSpec, work: Callable[[Container, Market], None]) -> None:
    """Rent a machine at a provider on loopback, and do something with its container."""

    async def run() -> None:
        market = Market([Host("h1")], frozen_clock, MarketTimings(making_s=(0, 0), loading_s=(0, 0)))
        async with SERVERS[provider](market, frozen_clock) as server:
            more = {"PIP_NO_INDEX": "1", "TORCH_BUILD": "cuda", own_machine.URL: server.url}
            sent = replace(order, environment={**order.environment, **more})
            async with open_provider_client(provider, SecretToken(KEY, "test"), frozen_clock, server.url) as account:
                machine_id = await account.rent((await account.search_offers(OfferSearchCriteria()))[0], sent)
            container = Container(folder / "machine", provider, machine_id, market.existing()[0].order, PATH)
            try:
                await asyncio.to_thread(work, container, market)
            finally:
                container.stop(grace_s=0.1)  # nothing looks at the machine after this

    asyncio.run(run())


@pytest.mark.parametrize(("provider", "image"), [("vast", DEFAULT_IMAGE), ("vast", "own"), ("runpod", DEFAULT_IMAGE)])
def test_a_node_is_installed_and_joins_once_and_runs_again_after_each_end_and_start(
    provider, image, tmp_path: Path, source: str
):
    order = build_launch_spec("rr-1", "good-token", source, image=image, options=["--port", "8771"])
    home, data = tmp_path / "machine/volume/ringrift", "/workspace/ringrift/data"
    node = f"--data-dir {data} --host 0.0.0.0 --admin-token-file /workspace/ringrift/admin.token --spot --port 8771"

    def calls() -> list[str]:
        return (home / "calls").read_text().splitlines() if (home / "calls").exists() else []

    def work(container: Container, _: Market) -> None:
        (container.volume / "nvidia-smi").symlink_to("/bin/true")
        container.start("198.51.100.7", 33526)
        wait_until(lambda: len(calls()) == 3, container.log.read_text)
        assert calls() == [f"tokens use good-token --data-dir {data}.new", node, node]
        output = container.log.read_text()
        steps = ["started the container", "fetched the package", "installed the package", "started the node"]
        assert re.findall(f"{STEP_PREFIX}(.*)", output)[:4] == steps
        assert "the node has ended with exit code 1" in output
        assert "a node is already running here" in container.run(
            "sh /workspace/ringrift/source/deploy/bootstrap/node.sh"
        )
        deadline = (home / "deadline").read_text()
        logins = container.run("cat /etc/environment")
        assert "PORT_8770=33526" in logins
        assert "good-token" not in logins
        assert own_key(container.machine_id) not in logins
        container.stop()
        container.start("198.51.100.8", 40000)
        wait_until(lambda: len(calls()) == 4, container.log.read_text)
        assert calls()[3] == node
        assert (home / "deadline").read_text() == deadline
        assert (home / "compiler").read_text().split() == ["install"] * 2, "a restart loses the system's packages"
        assert "PORT_8770=40000" in container.run("cat /etc/environment")
        assert "33526" not in container.run("cat /etc/environment")

    use(provider, tmp_path, order, work)


def install_stub(container: Container, program: str) -> None:
    """Save the seconds of an installation."""
    installed = container.volume / "ringrift/programs/bin/ringrift-p2p"
    installed.parent.mkdir(parents=True)
    installed.write_text(program)
    installed.chmod(0o755)


@pytest.mark.parametrize(("provider", "suffix"), [("vast", ".none"), ("runpod", f"#sha256={'0' * 64}")])
def test_a_machine_that_cannot_fetch_its_package_says_so_and_is_ended(provider, suffix, tmp_path: Path, source: str):
    def work(container: Container, market: Market) -> None:
        container.start("198.51.100.7", 33526)
        wait_until(lambda: not market.computing(), container.log.read_text)
        wait_until(lambda: "cannot fetch the package" in container.log.read_text(), container.log.read_text)

    use(provider, tmp_path, build_launch_spec("rr-1", "good-token", source + suffix, lifetime_s=1), work)


def test_the_watchdog_ends_a_machine_whose_node_hangs_at_the_deadline_of_its_last_renewal(tmp_path: Path, source: str):
    def work(container: Container, market: Market) -> None:
        install_stub(container, HANGING_NODE)
        container.start("198.51.100.7", 33526)
        deadline = container.volume / "ringrift/deadline"
        wait_until(lambda: deadline.exists() and "started the node" in container.log.read_text())
        assert market.computing()
        wait_until(lambda: container.find_process("own_machine.py")).kill()  # it is started again
        own_machine.Deadline(deadline, 0).store(0)
        wait_until(lambda: not market.existing(), container.log.read_text)

    use("vast", tmp_path, build_launch_spec("rr-1", "good-token", source), work)


def test_help_changes_nothing(tmp_path: Path):
    programs = tmp_path / "bin"  # a script that went on would find no program that changes anything
    programs.mkdir()
    for each in ("sh", "cat", "dirname"):
        (programs / each).symlink_to(shutil.which(each))
    words, environment = ["sh", ROOT / "deploy/bootstrap/node.sh"], {"PATH": str(programs), "HOME": str(tmp_path)}
    done = subprocess.run([*words, "--help"], env=environment, capture_output=True, text=True, check=True)
    assert (done.stdout.startswith("usage:"), done.stderr) == (True, "")
    assert subprocess.run([*words, "--other"], env=environment, capture_output=True, check=False).returncode == 2
