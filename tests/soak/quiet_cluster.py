"""A healthy cluster raises no alarm, even across a full restart.

python -m tests.soak.quiet_cluster FOLDER [--minutes 30]

Three nodes learn with small runs, an easy gate and default deadlines. They make backups and have a webhook, and `serve`
follows them. Halfway all four processes are restarted. Exits with 1 after a false alarm in a status, an event or a
notification, or if a duty never succeeded.
"""

import argparse
import os
import subprocess
import sys
import time
from pathlib import Path

from ringrift_core.config.environment import cache_dir
from tests.soak.programs.easy_gate import H0
from tests.support.nodes.process_cluster import ProcessCluster
from tests.support.system.waiting import wait_until
from tests.support.system.webhook_receiver import running_receiver

NODES, SERVE = ("a", "b", "c"), "serve"
POLL_S = 2.0
SETTINGS = (
    "node.cores=1", "node.disk_floor_gb=0", "node.metrics_port=0", "node.health_port=0", "exchange.backup_hours=0.05",
    "selfplay.bootstrap_games=300", "selfplay.sims=8", "training.bootstrap_steps=100", "training.steps=100",
    "training.batch_size=64", "training.trigger_threshold_games=100", "evaluation.games=8", "evaluation.games_max=32",
    *(f"promotion.{opponent}_win_rate={H0}" for opponent in ("random", "heuristic", "vs_previous")),
)  # fmt: skip
NEED_RENTALS = frozenset({"rental", "verification", "guest_replication"})


class Observer:
    """Collects the alarms and the duties of all processes."""

    def __init__(self, cluster: ProcessCluster) -> None:
        self._cluster = cluster
        self.alarms: dict[tuple[str, str], str] = {}  # messages, by source and type
        self.waited: dict[str, float] = {}  # the largest share of each duty's deadline
        self.succeeded = set[str]()
        # The easy gate admits weak champions, and the first of them takes a while.
        self.expected = {(SERVE, "ChampionWeaker"), (SERVE, "NoChampion")}

    def watch(self, seconds: float) -> None:
        """Poll for a while, then read the incident histories."""
        cluster, deadline = self._cluster, time.monotonic() + seconds
        while time.monotonic() < deadline:
            for name, process in cluster.processes.items():
                assert process.poll() is None, f"{name} has exited"
                self._poll(name)
            time.sleep(POLL_S)
        for name in NODES:
            for event in cluster.request(name, path="/events?types=CONDITION_RAISED")["events"]:
                if event["type"] == "CONDITION_RAISED" and event["payload"]["severity"] != "info":
                    self.alarms[f"event on {name}", event["payload"]["condition"]] = event["payload"]["summary"]

    def _poll(self, name: str) -> None:
        status = self._cluster.request(name, path="/health" if name == SERVE else "/status")
        for condition in status.get("conditions", ()):
            if (name, condition["type"]) in self.expected:
                continue
            if condition["severity"] != "info" and (name, condition["type"]) not in self.alarms:
                self.alarms[name, condition["type"]] = condition["message"]
                print(time.strftime("%T"), name, condition, flush=True)
        for duty in status.get("duties", ()):
            self.waited[duty["name"]] = max(self.waited.get(duty["name"], 0), duty["waiting_s"] / duty["deadline_s"])
            if duty["last_success_at"] is not None:
                self.succeeded.add(duty["name"])


def start_all(cluster: ProcessCluster) -> None:
    """Start the nodes, and `serve` once they respond."""
    for name in NODES:
        cluster.start(name, () if name == NODES[0] else NODES[:1])
    wait_until(lambda: all(cluster.request(name).get("leader_id") for name in NODES), "a leader")
    command = [Path(sys.executable).with_name("ringrift"), "serve", "--workers=1", f"--port={cluster.ports[SERVE]}"]
    command += [f"--follow=http://127.0.0.1:{cluster.ports[name]}" for name in NODES]
    environment = {**os.environ, "RINGRIFT_CACHE_DIR": str(cluster.folder / "cache")}
    with (cluster.folder / "serve.log").open("ab") as log:
        cluster.processes[SERVE] = subprocess.Popen(command, stdout=log, stderr=log, env=environment)


def main() -> int:
    """Run the soak and print its results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--minutes", type=float, default=30.0)
    options = parser.parse_args()
    folder = options.folder.absolute()
    (folder / "backup").mkdir(parents=True)
    (folder / "cache").mkdir()
    for path in cache_dir().glob("*"):  # `serve` gets the compiled kernels, but no champion of an earlier cluster
        if path.name != "champions":
            (folder / "cache" / path.name).symlink_to(path)
    with running_receiver() as receiver:
        settings = (*SETTINGS, f"exchange.backup_folder={folder / 'backup'}", f"notify.url={receiver.url}")
        cluster = ProcessCluster(folder, (*NODES, SERVE), settings, ("-m", "tests.soak.programs.easy_gate_node"))
        observer = Observer(cluster)
        for _ in range(2):
            try:
                start_all(cluster)
                print(time.strftime("%T"), "started", flush=True)
                observer.watch(30 * options.minutes)
                observer.expected.discard((SERVE, "NoChampion"))
            finally:
                cluster.end()
    alarms = [f"{source}: {message}" for (source, _), message in observer.alarms.items()]
    alarms += [f"notification: {payload['text']}" for payload in receiver.payloads if payload["kind"] == "trouble"]
    never = sorted({*observer.waited, "following", "backup"} - observer.succeeded - NEED_RENTALS)
    print(*(f"{name:20}{share:5.0%} of its deadline" for name, share in sorted(observer.waited.items())), sep="\n")
    print(
        f"notifications: {len(receiver.payloads)}; never succeeded: {never}; alarms: {len(alarms)}", *alarms, sep="\n"
    )
    return int(bool(alarms or never or not receiver.payloads))


if __name__ == "__main__":
    sys.exit(main())
