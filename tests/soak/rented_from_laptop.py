"""`rent --budget` on a laptop behind NAT, without an address: two machines with tunnels train a champion. Needs root.

python -m tests.soak.rented_from_laptop FOLDER [--cases NAME ...]

The machines run the real start script. In `champion` the first is an empty Debian, which installs OpenSSH and RingRift
from files that were downloaded beforehand; that needs debootstrap. Midway the laptop is cut off for a minute, and
returns with another address. `short` only changes the address. The other cases change a key in each order of
`rent --trial`, whose report must name it. Prints progress and figures; the exit code is 1 if a check fails.
"""

import argparse
import asyncio
import json
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from managers.machine.node_folder import NodeFolder
from managers.rental.ledger import RentalEndCause
from managers.rental.ledger_storage import read_ledger
from p2p.auth.node_key import NodeKey
from p2p.rental.network.tunnels import SshTunnels
from p2p.rental.source_package import build_source_package
from p2p.transport.client.unix_socket import request_json
from ringrift_core.config.environment import copy_environment
from tests.clouds.container import IMAGE_PATH
from tests.soak.harness.laptop import LAPTOP, LaptopNetwork, TunnelledMachines
from tests.soak.harness.rented_machines import FIXED
from tests.soak.rented_from_node import make_debian
from tests.soak.servers import hindered, hosts
from tests.tidy import ROOT

CUT_S = 60.0
COUNTED_MIN = 0.95
DEADLINE_S = 2400.0
POLL_S = 3.0
DOWNLOAD = """
apt-get -qq update && apt-get -qq --no-install-recommends --download-only install openssh-server
python3 -m venv /tmp/pip && /tmp/pip/bin/pip download -q --dest /wheels -c /constraints.txt /ringrift.tar.gz setuptools
rm -r /tmp/pip /ringrift.tar.gz /wheels/ringrift*
"""
OTHER_KEYS = SshTunnels("other", NodeKey(bytes(32)), lambda: None).build_order("other")
WRONG_KEYS = {
    "wrong-client-key": ("RENTAL_SSH_CLIENT_KEY", OTHER_KEYS.client_key, "it has refused this node's key"),
    "wrong-host-key": ("RENTAL_SSH_PRIVATE_KEY", OTHER_KEYS.host_key, "its host key is not the one that was sent"),
}


class ComputingMachines(TunnelledMachines):
    settings = (*(setting for setting in FIXED if "disable_local_tasks" not in setting), "node.cores=1")

    def __init__(self, folder, network):
        super().__init__(folder, network)
        self.variables = {"PYTHONPATH": "/workspace/site", "PLAYED_FILE": "/workspace/played"}
        self.variables |= {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": "/wheels", "TORCH_BUILD": "cuda"}

    def prepare(self, container):
        shutil.copytree(ROOT / "tests/soak/game_logging_site", container.volume / "site")
        (container.volume / "played").touch()

    def count_played(self):
        """The games that each machine has finished."""
        return [len((container.volume / "played").read_text().splitlines()) for container in self.containers]


def make_offline_debian(folder):
    """Make the root of an image with nothing but Python, and the packages that a machine would download."""
    root = make_debian(folder)
    shutil.copy(ROOT / "constraints.txt", root)
    (root / "ringrift.tar.gz").write_bytes(build_source_package().archive)
    variables = {name: value for name, value in copy_environment().items() if name.startswith(("PIP_", "SSL_"))}
    subprocess.run(
        ["chroot", root, "sh", "-ec", DOWNLOAD], env=variables | {"PATH": IMAGE_PATH, "PIP_FIND_LINKS": ""}, check=True
    )
    return root


class LaptopRun:
    def __init__(self, cloud):
        self.cloud = cloud
        times = {"start_minutes": 30, "lag_seconds": 60, "proof_seconds": 6, "drain_minutes": 2, "check_seconds": 5}
        self.owner = cloud.create_owner(max_nodes=2, follow_gains=True, **times)
        self.owner.settings["profile"] = "demo"
        self.process = self.owner.start("--budget", "12")
        self.began = time.monotonic()
        self.game = {}
        self.working = {}  # the kind of job, by node
        self.conditions = set()

    @property
    def ledger(self):
        return read_ledger(NodeFolder(self.owner.folder).rental)

    async def wait_for(self, event, condition):
        deadline = time.monotonic() + DEADLINE_S
        while True:
            status = await request_json(self.owner.folder, "GET", "/status")
            (self.game,) = status["games"]
            self.working = {job["node"]: job["kind"] for job in status["jobs"] if job["status"] == "running"}
            self.conditions |= {condition["type"] for condition in status["conditions"]}
            if condition():
                break
            assert time.monotonic() < deadline, f"not within {DEADLINE_S:.0f} s: {event}"
            end = self.ledger and self.ledger.end
            assert end is None or end.cause is RentalEndCause.INTERRUPTED, end.reason
            await asyncio.sleep(POLL_S)
        print(f"{time.monotonic() - self.began:5.0f} s  {event}", flush=True)

    async def change_network(self, cut_s):
        """Returns how long the tunnels take to come back."""
        net = self.cloud.places.net
        hosts(net, "cut", LAPTOP)
        await asyncio.sleep(cut_s)
        opened = self._count_opened_tunnels() + len(self.cloud.market.computing())
        hosts(net, "move", LAPTOP)
        hosts(net, "heal")
        healed_at = time.monotonic()
        await self.wait_for("the tunnels are back", lambda: self._count_opened_tunnels() >= opened)
        return time.monotonic() - healed_at

    def _has_passed_proof(self):
        ledger = self.ledger
        return ledger is not None and "vast" in ledger.proofs and ledger.proofs["vast"].has_passed

    def _read_link_counters(self):
        return Path(f"/proc/{self.process.pid}/net/dev").read_text().partition("lan:")[2].split()

    def _count_opened_tunnels(self):
        return (NodeFolder(self.owner.folder).logs / "coordination.log").read_text().count("opened the tunnel")

    async def run(self, *, is_short):
        await self.owner.until(lambda _costs: True)
        await self.wait_for("the proof has passed", self._has_passed_proof)  # it replaces a machine
        await self.wait_for("two machines are working", lambda: len(self.working) == 2)
        await self.wait_for("games are being played", lambda: "selfplay" in self.working.values())
        played_before = sum(self.cloud.count_played())
        reconnect_s = await self.change_network(0 if is_short else CUT_S)
        played_during_cut = sum(self.cloud.count_played()) - played_before
        if not is_short:
            await self.wait_for("there is a champion", lambda: self.game["champion"])
        link = self._read_link_counters()
        seconds = time.monotonic() - self.began

        # The last count is read while the node waits for the provider to confirm that the machines are gone.
        self.process.send_signal(signal.SIGINT)
        await self.wait_for("Ctrl-C has destroyed the machines", lambda: not self.cloud.market.existing())
        await asyncio.to_thread(self.process.wait, DEADLINE_S)
        played = self.cloud.count_played()
        return {
            "minutes": round(seconds / 60, 1),
            "reconnect_s": round(reconnect_s),
            "games_played": played,
            "games_played_without_tunnels": played_during_cut,
            "counted_share": round(self.game["games"] / sum(played), 4),
            "machines_left": len(self.cloud.market.existing()),
            "billed_dollars": round(self.cloud.market.dollars(), 3),
            "ledger_dollars": round(self.ledger.spent_dollars, 3),
            "owner_down_mbit_per_s": round(8e-6 * int(link[0]) / seconds, 3),
            "owner_up_mbit_per_s": round(8e-6 * int(link[8]) / seconds, 3),
            "conditions": sorted(self.conditions),
        }


async def rent_from_laptop(folder, roots, *, is_short):
    with LaptopNetwork(3, "nat/20mbit") as network:
        async with ComputingMachines(folder, network) as cloud:
            cloud.roots = roots
            figures = await LaptopRun(cloud).run(is_short=is_short)
    print(json.dumps(figures, indent=1))
    assert COUNTED_MIN <= figures["counted_share"] <= 1, "too many games were lost, or some were counted twice"
    assert figures["machines_left"] == 0, "machines are still rented"
    assert figures["ledger_dollars"] >= figures["billed_dollars"], "the ledger has missed costs"


async def fail_trial(folder, variable, key, cause):
    with LaptopNetwork(6) as network:
        async with TunnelledMachines(folder, network) as cloud:
            cloud.variables = {variable: key}
            owner = cloud.create_owner(start_minutes=0.6, proof_seconds=6)
            assert await asyncio.to_thread(owner.start("--trial").wait, DEADLINE_S) == 1, "the exit code is not 1"
            assert not cloud.market.existing(), "machines are left"
    report = (owner.folder / "rental-trial.txt").read_text()
    print(report, flush=True)
    assert report.count(cause) == report.count("last step: started the SSH server") >= 4, "the report lacks the cause"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    cases = ["champion", *WRONG_KEYS]
    parser.add_argument("--cases", nargs="+", choices=["short", *cases], default=cases)
    options = parser.parse_args()
    if reason := hindered():
        sys.exit(reason)
    for case in options.cases:
        folder = options.folder.absolute() / case
        folder.mkdir(parents=True)
        try:
            if case in WRONG_KEYS:
                asyncio.run(fail_trial(folder, *WRONG_KEYS[case]))
            else:
                roots = [make_offline_debian(folder)] if case == "champion" else []
                asyncio.run(rent_from_laptop(folder, roots, is_short=case == "short"))
        except AssertionError as error:
            sys.exit(f"FAILED: {error}; the logs are in {folder}")


if __name__ == "__main__":
    main()
