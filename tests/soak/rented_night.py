"""The main job with real processes: a small owner rents machines over the internet, and ends up with stronger nets.

python -m tests.soak.rented_night FOLDER [--sleep-seconds 300]

`ringrift-p2p rent FILE` runs against a fake Vast.ai, with TLS, on an owner that runs no jobs. Three rented nodes play,
train and evaluate on one CPU core each, behind links with 50 ms of delay each way. One machine vanishes
without notice, and the owner is suspended. Prints progress, then its figures as JSON; exit code 1 if a check fails.
Needs root, and what tests/hosts needs for delays.
"""

import argparse
import asyncio
import hashlib
import json
import os
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import psutil

from p2p.transport.client.unix_socket import request_json
from ringrift_core.players.names import NET_FREE_DIGESTS
from tests.clouds.market import Host, RentedMachine
from tests.soak.harness.rented_hosts import HOME, NamespaceHosts
from tests.soak.harness.rented_machines import FIXED, Owner, RentedMachines, process_tree
from tests.soak.servers import HOSTS, hindered, hosts
from tests.support.system.certificates import write_certificate
from tests.tidy import ROOT

MACHINES = 3
OWNER_LINK, RENTED_LINK = "/20mbit", "/100mbit/50ms"
BUDGET_DOLLARS = 10.0
FRESH_GAMES = 30  # finished just before a machine is reclaimed
COUNTED_MIN = 0.9
JOIN_S, CHAMPION_S, RELEASE_S = 600.0, 2400.0, 900.0  # deadlines
POLL_S, PRINT_S = 3.0, 30.0
# Proving a small gain takes hours on CPUs. So the first net is trained briefly and admitted by lower win rates against
# the built-in players; its successor must beat it in the default test.
LEARNING = {
    "games": ["square8_2p"],
    "selfplay": {"bootstrap_games": 4000},
    "training": {"bootstrap_steps": 200, "steps": 1500},
    "evaluation": {"time_share": 1},
    "promotion": {"random_win_rate": 0.5, "heuristic_win_rate": 0.1},
}
GAME_LOGGING_SITE = ROOT / "tests/soak/game_logging_site"
DOWNLOAD = "import sys, urllib.request; sys.stdout.buffer.write(urllib.request.urlopen(sys.argv[1], timeout=60).read())"


class ComputingMachines(RentedMachines):
    """Machines that run jobs. They download the package of their order, but run this checkout."""

    settings = (*(setting for setting in FIXED if "disable_local_tasks" not in setting), "node.cores=1")

    def _begin(self, machine: RentedMachine) -> None:
        order = machine.order.environment
        command = [HOSTS, "exec", machine.host.host, sys.executable, "-c", DOWNLOAD, order["RENTAL_SOURCE"]]
        environment = {"PATH": os.environ["PATH"], **self.places.environment}
        package = subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=False).stdout
        if hashlib.sha256(package).hexdigest() == order["RENTAL_SHA256"]:  # else it is tried again
            super()._begin(machine)


class NightRun:
    """The owner's node from its start, and what happens to it."""

    def __init__(self, cloud: ComputingMachines, network: str) -> None:
        self.cloud, self.network = cloud, network
        machines = [{"provider": "vast", "gpus": 0}]
        self.owner = owner = Owner(cloud.folder / "owner", cloud)
        certificate, key = write_certificate(cloud.folder, cloud.places.provider_address)
        owner.settings |= LEARNING
        owner.settings["node"] |= {"tls_cert": str(certificate), "tls_key": str(key)}
        owner.settings["rental"] = {
            "machines": machines, "max_nodes": MACHINES, "budget_dollars": BUDGET_DOLLARS, "vast_url": cloud.url,
            "check_seconds": 10.0, "lag_seconds": 10.0, "proof_seconds": 5.0,  # the fake provider is prompt
            "drain_minutes": 1.5, "follow_gains": False,  # the faults need three machines from the start
        }  # fmt: skip
        self.suspended_file, self.slept_s = cloud.folder / "suspended", 0.0
        self.suspended_file.write_bytes(struct.pack("d", 0.0))
        site = f"{Path(__file__).parent / 'suspend_site'}:{ROOT}"
        self.process = owner.start(PYTHONPATH=site, SUSPENDED_FILE=str(self.suspended_file))
        self.began = self.printed_at = time.monotonic()
        self.status, self.game, self.cost_report = {}, {}, {}
        self.champions: dict[str, dict] = {}  # whose files the owner has installed, by digest

    def log(self, text: str) -> None:
        self.printed_at = time.monotonic()
        minutes, seconds = divmod(round(self.printed_at - self.began), 60)
        print(f"{minutes:3}:{seconds:02} {text}", flush=True)

    def read_played(self) -> list[list[str]]:
        """Host and player of each finished game."""
        return [line.split() for line in (self.cloud.folder / "played").read_text().splitlines()]

    def count_working(self) -> int:
        return len({job["node"] for job in self.status["jobs"] if job["status"] == "running"})

    async def poll(self) -> None:
        self.status = await request_json(self.owner.folder, "GET", "/status")
        self.cost_report = await request_json(self.owner.folder, "GET", "/costs")
        (self.game,) = self.status["games"]
        champion, installed = self.game["champion"], self.owner.folder.glob("models/canonical_*.pth")
        if champion and champion["sha256"] in {hashlib.sha256(path.read_bytes()).hexdigest() for path in installed}:
            self.champions[champion["sha256"]] = champion

    async def wait_for(self, event: str, condition: Callable[[], object], timeout_s: float) -> None:
        deadline = time.monotonic() + timeout_s
        await self.poll()
        while not condition():
            assert time.monotonic() < deadline, f"not within {timeout_s:.0f} s: {event}"
            if time.monotonic() - self.printed_at >= PRINT_S:
                jobs = ", ".join(job["kind"] for job in self.status["jobs"] if job["status"] == "running")
                counted = f"{self.game['games']} of {len(self.read_played())} games counted"
                self.log(
                    f"  {len(self.cost_report['machines'])} rented, {counted}, nets: {self.game['nets']}, jobs: {jobs}"
                )
            await asyncio.sleep(POLL_S)
            await self.poll()
        self.log(event)

    async def reclaim_machine(self) -> None:
        """Take away a machine without notice while it is finishing games. The autoscaler may replace it."""
        before = len(self.read_played())
        await self.wait_for(
            "games are being played", lambda: len(self.read_played()) >= before + FRESH_GAMES, CHAMPION_S
        )
        host, _ = self.read_played()[-1]
        (machine,) = (machine for machine in self.cloud.market.computing() if machine.host.host == host)
        self.cloud.market.lose(machine.machine_id)
        hosts(self.network, "cut", host)
        self.log(f"{machine.order.name} was reclaimed")
        await self.wait_for("it is no longer billed", lambda: machine not in self.cloud.market.existing(), JOIN_S)
        hosts(self.network, "heal")

    async def suspend_owner(self, seconds: float) -> None:
        """Stop the owner's processes, its network and its monotonic clock."""
        processes, played = process_tree(self.process.pid), len(self.read_played())
        self.log(f"the owner is sleeping for {seconds:.0f} s")
        try:
            for process in processes:
                with suppress(psutil.NoSuchProcess):
                    process.suspend()
            hosts(self.network, "cut", HOME)
            await asyncio.sleep(seconds)
            self.slept_s = seconds
            with self.suspended_file.open("r+b") as file:
                file.write(struct.pack("d", seconds))
            hosts(self.network, "heal")
        finally:
            for process in processes:
                with suppress(psutil.NoSuchProcess):
                    process.resume()
        self.log(f"the owner woke up; {len(self.read_played()) - played} games were played meanwhile")

    async def run(self, sleep_s: float, *, is_short: bool) -> None:
        await self.owner.until(lambda _costs: True, JOIN_S)
        await self.wait_for("all machines are working", lambda: self.count_working() == MACHINES, JOIN_S)
        if not is_short:
            await self.wait_for("the first net is trained", lambda: self.game["nets"], CHAMPION_S)
            await self.wait_for("the owner has a champion", lambda: self.champions, CHAMPION_S)
        await self.suspend_owner(sleep_s)
        earlier, played = set(self.champions), len(self.read_played())
        await self.wait_for("the count has caught up", lambda: self.game["games"] >= played, JOIN_S)
        await self.reclaim_machine()

        def has_successor() -> bool:
            later = (champion for digest, champion in self.champions.items() if digest not in earlier)
            return any(champion["kind"] == "gate" and champion["previous"] in self.champions for champion in later)

        if not is_short:
            await self.wait_for("the owner has the next champion", has_successor, CHAMPION_S)
        self.owner.settings["rental"]["max_nodes"] = 0
        assert await asyncio.to_thread(self.owner.start().wait, JOIN_S) == 0, "the new plan was refused"
        await self.wait_for("all machines are released", lambda: self.cost_report["nothing_left"], RELEASE_S)

    def measure(self) -> dict[str, object]:
        awake_s, played = time.monotonic() - self.began - self.slept_s, self.read_played()
        cpu_s = sum(sum(process.cpu_times()[:4]) for process in process_tree(self.process.pid))
        link = Path(f"/proc/{self.process.pid}/net/dev").read_text().partition("wan:")[2].split()
        return {
            "minutes": round((awake_s + self.slept_s) / 60, 1),
            "slept_s": self.slept_s,
            "champion_elos": [champion["elo"] for champion in self.champions.values()],
            "games_played": len(played),
            "games_played_by_nets": sum(player not in NET_FREE_DIGESTS for _, player in played),
            "games_counted": self.game["games"],
            "counted_share": round(self.game["games"] / len(played), 4),
            "machines_rented": len(self.cloud.market.every),
            "machines_left": len(self.cloud.market.existing()),
            "billed_dollars": round(self.cloud.market.dollars(), 3),
            "ledger_dollars": round(self.cost_report["dollars"], 3),
            "owner_cores": round(cpu_s / awake_s, 3),
            "owner_down_mbit_per_s": round(8e-6 * int(link[0]) / awake_s, 3),
            "owner_up_mbit_per_s": round(8e-6 * int(link[8]) / awake_s, 3),
        }


async def run_night(folder: Path, sleep_s: float, *, is_short: bool) -> None:
    """AssertionError if the night fails."""
    offers = [Host(f"h{number}", gpu="", gpus=0) for number in range(MACHINES + 2)]
    with NamespaceHosts([offer.host for offer in offers], "vast", OWNER_LINK, RENTED_LINK) as places:
        places.environment |= {"PLAYED_FILE": str(folder / "played"), "PYTHONPATH": f"{GAME_LOGGING_SITE}:{ROOT}"}
        async with ComputingMachines(folder, offers, "vast", places) as cloud:
            night = NightRun(cloud, places.net)
            try:
                await night.run(sleep_s, is_short=is_short)
                figures = night.measure()
            finally:
                night.process.terminate()
                await asyncio.to_thread(night.process.wait)
    print(json.dumps(figures, indent=1))
    assert COUNTED_MIN <= figures["counted_share"] <= 1, "too many games were lost, or some were counted twice"
    assert figures["machines_left"] == 0, "machines are still rented"
    assert figures["machines_rented"] <= MACHINES + 1, "a healthy machine was replaced"
    assert figures["ledger_dollars"] >= figures["billed_dollars"], "the ledger has missed costs"


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--sleep-seconds", type=float, default=300.0)
    parser.add_argument("--short", action="store_true", help="wait for no champions")
    options = parser.parse_args()
    if reason := hindered():
        sys.exit(reason)
    options.folder.mkdir(parents=True)
    (options.folder / "played").touch()
    try:
        asyncio.run(run_night(options.folder.absolute(), options.sleep_seconds, is_short=options.short))
    except AssertionError as error:
        sys.exit(f"FAILED: {error}; the logs are in {options.folder}")


if __name__ == "__main__":
    main()
