"""RentedNight: the main story in about twenty virtual minutes. An owner types `ringrift rent --budget`.

    night = RentedNight(cluster, curve)
    night.rent(50)
    night.sleep(15 * 60)
    night.summary()["strength"]["text"]

Jobs, turns on a GPU and the rental's time limits are short, and all other intervals are the shipped ones.
"""

import json
import time
from contextlib import nullcontext

import yaml

from managers.rental.traffic_costs import TrafficPrice
from p2p.rental import cost_forecast, stopped_node  # noqa: F401
from p2p.transport.client.unix_socket import fetch_blocking
from ringrift_core.config.loading import parse_override
from tests.clouds.market import Host, Market, MarketTimings
from tests.support.nodes.process_cluster import COMPUTES
from tests.support.system.cli_runner import run_cli
from tests.support.virtual.fake_jobs import Pace
from tests.support.virtual.rental import API_KEY, UNUSED_URL
from tests.support.virtual.rented_machines import RentedMachines

OWNER = "a"
HOSTS = 16
MACHINES_MAX = 3  # each costs about a CPU second per virtual minute
DOLLARS_PER_HOUR = 0.4
TRAFFIC_PRICE = TrafficPrice(download=0.005, upload=0.02)  # makes traffic about a quarter of the bill
TIMINGS = MarketTimings(making_s=(1, 5), loading_s=(10, 25), listed_s=(0, 10), late_s=(0, 10), billed_s=25)
PACE = Pace(work_s=10.0, shard_s=20.0, shard_games=500, shard_samples=50_000)
RENTAL = {
    "max_nodes": MACHINES_MAX, "check_seconds": 15, "lag_seconds": 30, "proof_seconds": 10, "start_minutes": 1.5,
    "drain_minutes": 1, "lost_minutes": 3, "vast_url": UNUSED_URL, "source": f"{UNUSED_URL}/source.tar",
}  # fmt: skip
INTERNET_URL = "https://provider.invalid"  # its machines cannot reach nodes on loopback
TICK_S = 1.0  # also the least step of the clock


class RentedNight:
    """Nets follow `curve`, a LearningCurve. `cluster.jobs` and `market` have the truth."""

    def __init__(self, cluster, curve, seed=0, *, has_stop_times=False, is_behind_nat=False):
        self.cluster = cluster
        self._rental = dict(RENTAL)
        if is_behind_nat:
            self._rental["vast_url"] = INTERNET_URL
            cluster.scheduler.network.behind_nat.add(OWNER)
        hosts = [Host(f"host-{number}", DOLLARS_PER_HOUR, traffic_price=TRAFFIC_PRICE) for number in range(HOSTS)]
        self.market = Market(hosts, cluster.scheduler.true_time, TIMINGS, seed)
        self.machines = RentedMachines(cluster, self.market, has_stop_times=has_stop_times)
        self.folder = cluster.folder / OWNER
        cluster.jobs.follow_curve(curve)
        cluster.jobs.pace = PACE
        cluster.scheduler.timer_slack_s = TICK_S
        cluster.patch.setattr("p2p.cli.commands.loop.run_foreground_node", self._start_owner)
        cluster.patch.setattr("p2p.rental.sleep_inhibitor.inhibit_sleep", lambda _: nullcontext(""))

    @property
    def owner(self):
        """The owner's latest Node."""
        return self.cluster.nodes[OWNER]

    @property
    def ledger(self):
        return self.owner.renting.ledger

    def rent(self, dollars, *settings, environment=API_KEY):
        """Type the command, with a file that has these further settings. Returns when the node is starting."""
        content = {"rental": dict(self._rental), "node": {"node_id": OWNER, "port": self.cluster.ports[OWNER]}}
        for key, value in map(parse_override, (*self.cluster.settings, COMPUTES, *settings)):
            section, _, name = key.partition(".")
            if name:
                content.setdefault(section, {})[name] = value
            else:
                content[key] = list(value) if isinstance(value, tuple) else value
        file = self.cluster.folder / "rent.yaml"
        file.write_text(yaml.safe_dump(content))
        self.cluster.machines[""].environment = dict(environment)
        self.cluster.machines[OWNER].environment = dict(environment)
        self.command("rent", file, "--budget", dollars)

    def command(self, *words):
        """Run a command on the owner's machine; returns its output."""
        done = run_cli(*words, "--data-dir", self.folder)
        assert done.returncode == 0, f"`ringrift {words[0]}` has failed: {done.stderr}"
        return done.stdout

    def request(self, method, path, body=None):
        """Call the owner's node through its Unix socket, as commands do."""
        return json.loads(fetch_blocking(self.folder, method, path, body))

    def status(self):
        return self.request("GET", "/status")

    def summary(self):
        return self.request("GET", "/summary")

    def sleep(self, seconds, until=lambda: False):
        """Let the night go on; returns whether `until` came true before the time was up."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            if self.cluster.scheduler.run(min(TICK_S, deadline - time.monotonic()), until):
                return True
            self.machines.update()
            self.cluster.raise_node_failures()
        return False

    def _start_owner(self, loaded, options, **_):
        self.cluster.run_node(OWNER, loaded, options)
        return 0
