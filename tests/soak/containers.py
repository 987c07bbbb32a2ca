"""Runs the Compose file and the Kubernetes manifests in namespaces, with late DNS records and changing addresses.

    python -m tests.soak.containers FOLDER [kubernetes] [workloads] [compose]

Needs root, iproute2, bubblewrap and tini. Prints each step with its duration, and stops at the first one that fails.
"""

import argparse
import json
import os
import shutil
import sys
import time
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import expert_net_path
from tests.containers import specs
from tests.containers.network import PodNetwork
from tests.containers.runtime import Container
from tests.support.system.prometheus_programs import require_program
from tests.support.system.waiting import wait_until

VOTERS = ("ringrift-0", "ringrift-1", "ringrift-2")
SERVE = "ringrift-serve-a"
DNS_TTL_S = 30.0  # CoreDNS caches old addresses and missing names this long
OUTAGE_S = 135.0  # longer than the liveness probe tolerates
RECOVERY_S = 90.0
COMPUTE_S = 1200.0


@contextmanager
def step(title):
    started = time.monotonic()
    print(f"{title} ... ", end="", flush=True)
    yield
    print(f"ok, {time.monotonic() - started:.0f} s", flush=True)


class Deployment:
    """The running containers, and the checks that both platforms share."""

    def __init__(self, folder, network):
        self.folder, self.network = folder, network
        self.containers = {}
        self.cluster_ids = set()
        self.last_seed = None

    @property
    def nodes(self):
        return {name: node for name, node in self.containers.items() if "ringrift-p2p" in node.spec.command}

    def close(self):
        self.kill(*self.containers)
        self.network.records.clear()

    def kill(self, *names):
        for name in names:
            self.containers.pop(name).kill()

    def stop(self, *names):
        for name in names:
            container = self.containers.pop(name)
            assert container.stop() == 0, container.read_log()
            assert "Traceback" not in container.read_log(), container.read_log()

    def run(self, name, command):
        result = self.containers[name].exec(*command.split())
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def check_invariants(self):
        for name, container in self.containers.items():
            assert container.process.poll() is None, f"{name} exited: {container.read_log()[-2000:]}"
            assert not container.failed_probe, f"{name} failed its {container.failed_probe} probe"
        self.cluster_ids |= {node.request("/cluster/who")[1].get("cluster_id") for node in self.nodes.values()} - {None}
        assert len(self.cluster_ids) <= 1, "the cluster has split"

    def wait(self, condition, limit_s=RECOVERY_S):
        return wait_until(lambda: self.check_invariants() or condition(), self.find_fault, limit_s=limit_s, poll_s=2)

    def hold(self, seconds, condition=lambda: True):
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self.check_invariants()
            assert condition(), self.find_fault()
            time.sleep(2)

    def find_fault(self):
        """Why the cluster is not whole; "" if all nodes are ready and reach three voters."""
        for name, node in self.nodes.items():
            if not self.is_ready(node):
                return f"{name}: {node.request('/readyz')}"
            voters = node.request("/cluster/voters")[1].get("voters", ())
            assert not any("worker" in voter["node"] for voter in voters), voters
            if len(voters) != 3 or any(voter["trouble"] or voter["missing_s"] for voter in voters):
                return f"{name} has the voters {voters}"
        return ""

    def wait_for_recovery(self):
        """Wait until the cluster is whole, has kept the last write, and accepts a write through each node."""
        self.wait(lambda: not self.find_fault())
        for node in self.nodes.values():
            if self.last_seed is not None:
                self.wait(lambda node=node: read_seed(node) == self.last_seed)
            self.last_seed = (self.last_seed or 100) + 1
            self.wait(lambda node=node: write_seed(node, self.last_seed))

    def halt(self, name):
        """Stop all jobs, so that several nodes fit on a small machine."""
        self.wait(lambda: self.containers[name].request("/admin/halt", {"reason": "soak"})[0] == 200)


class Kubernetes(Deployment):
    """Plays the controllers and the cluster's DNS."""

    def __init__(self, folder, network):
        super().__init__(folder, network)
        self.resources = specs.render_kubernetes()
        self.voters = self.resources["StatefulSet/ringrift"]
        self.domain = f"{self.voters['metadata']['namespace']}.svc.cluster.local"

    def start(self, *names, **options):
        resolver = f"search {self.domain} svc.cluster.local cluster.local\noptions ndots:5"
        for name in names:
            workload = self.voters if name in VOTERS else self.resources[f"Deployment/{name.rpartition('-')[0]}"]
            spec = specs.build_pod_spec(workload, name)
            self.containers[name] = Container(
                spec, self.folder / name, self.network, resolver_options=resolver, **options
            )

    def is_ready(self, pod):
        return pod.is_ready

    def publish(self, names=VOTERS):
        service = self.voters["spec"]["serviceName"]
        for name in names:
            pod = self.containers[name]
            if pod.is_ready or self.resources[f"Service/{service}"]["spec"].get("publishNotReadyAddresses"):
                self.network.records[f"{name}.{service}.{self.domain}"] = pod.address

    def recover_after_dns_delay(self, title):
        self.hold(DNS_TTL_S)
        with step(f"{title}; from the DNS update"):
            self.publish()
            self.wait_for_recovery()

    def is_unavailable(self):
        return not any(pod.is_ready for pod in self.nodes.values())


class Compose(Deployment):
    """Plays the engine."""

    def __init__(self, folder, network):
        super().__init__(folder, network)
        self.project = specs.render_compose()

    def start(self, name, image=None, **options):
        spec = specs.build_service_spec(self.project, name, image or specs.read_image())
        self.containers[name] = Container(spec, self.folder / name, self.network, **options)
        self.network.records[name] = self.containers[name].address

    def is_ready(self, container):
        return container.exec(*container.spec.health_check).returncode == 0


def read_seed(node):
    return node.request("/config")[1].get("settings", {}).get("seed")


def write_seed(node, seed):
    return node.request("/admin/config", {"set": {"seed": seed}})[0] == 200


def start_cluster(cluster):
    with step("pods wait for names that do not resolve"):
        cluster.start(*VOTERS, "ringrift-worker-a")
        cluster.hold(DNS_TTL_S, cluster.is_unavailable)
    with step("the cluster forms as the names appear"):
        for name in reversed(VOTERS):
            cluster.hold(5)
            cluster.publish([name])
        cluster.halt(VOTERS[0])
        cluster.wait_for_recovery()
    for host in ("ringrift:8770", f"ringrift.{cluster.domain}:8770"):
        assert cluster.containers[VOTERS[0]].request("/status", host=host)[0] == 200


def change_addresses(cluster):
    for name in reversed(VOTERS):
        cluster.stop(name)
        cluster.start(name)
        cluster.recover_after_dns_delay(f"rolling update: {name} has a new address")
    cluster.kill(*VOTERS)
    cluster.start(*VOTERS)
    cluster.recover_after_dns_delay("all voters are killed and get new addresses")
    addresses = [cluster.containers[name].address for name in VOTERS]
    cluster.kill(*VOTERS)
    for index, name in enumerate(VOTERS):
        cluster.start(name, address=addresses[index - 1])
    cluster.recover_after_dns_delay("all voters are killed and get each other's addresses")


def survive_outages(cluster):
    with step("pods stay ready while DNS queries time out, and work afterwards"):
        cluster.network.is_dns_down = True
        cluster.hold(60, lambda: all(pod.is_ready for pod in cluster.nodes.values()))
        cluster.network.is_dns_down = False
        cluster.wait_for_recovery()
    with step("pods that start without a quorum are live, but not ready"):
        cluster.kill(*VOTERS, "ringrift-worker-a")
        cluster.start(VOTERS[0], "ringrift-worker-b")
        cluster.publish(VOTERS[:1])
        cluster.hold(OUTAGE_S, cluster.is_unavailable)
    cluster.start(*VOTERS[1:])
    cluster.recover_after_dns_delay("the quorum returns")


def replace_volume(cluster):
    name = VOTERS[2]
    with step("a voter that has lost its volume names the remedy"):
        cluster.kill(name)
        shutil.rmtree(cluster.folder / name / "data")
        cluster.start(name)
        cluster.publish()
        assert cluster.containers[name].process.wait(RECOVERY_S) != 0
        assert f"ringrift nodes remove {name}" in cluster.containers[name].read_log()
        cluster.kill(name)
    with step("it votes again after the remedy"):
        cluster.run(VOTERS[0], f"ringrift-p2p nodes remove {name}")
        cluster.start(name)
        cluster.publish()
        cluster.wait(lambda: cluster.containers[name].request("/status")[1].get("voters") == list(VOTERS), 300)
        cluster.wait_for_recovery()


def run_kubernetes(cluster):
    start_cluster(cluster)
    change_addresses(cluster)
    survive_outages(cluster)
    replace_volume(cluster)


def run_workloads(cluster):
    with step("serve is live, but not ready, while it compiles; SIGTERM stops it"):
        cluster.start(SERVE, cold_cache=True)
        server = cluster.containers[SERVE]
        cluster.wait(lambda: any(server.folder.rglob("*.nbc")), COMPUTE_S)
        port = server.spec.probes["liveness"]["port"]
        assert [server.request(path, port=port)[0] for path in ("/livez", "/readyz")] == [200, 503]
        cluster.stop(SERVE)
    cluster.start(SERVE)
    start_cluster(cluster)
    voter, server = cluster.containers[VOTERS[0]], cluster.containers[SERVE]
    cluster.wait(lambda: server.is_ready, COMPUTE_S)
    with step("serve plays with the cluster's champion"):
        cluster.run(VOTERS[0], "ringrift-p2p config set games=hex8_2p")
        assert voter.request("/admin/resume", {})[0] == 200
        cluster.run(VOTERS[0], "mkdir -p models")
        shutil.copy(expert_net_path(ConfigKey.parse("hex8_2p")), voter.folder / "data/models/net.pth")
        promotion = {"model_path": "net.pth", "board_type": "hex8", "num_players": 2, "force": True, "reason": "soak"}
        assert "number" in (response := voter.request("/admin/promote", promotion)[1]), response
        move = {"game": "hex8_2p", "player": "champion", "sims": 2}
        cluster.wait(lambda: server.request("/move", move, port=8760, token=specs.CALLER_TOKEN)[0] == 200, COMPUTE_S)
    with step("a worker plays games, which outlive its pod"):
        worker = cluster.containers["ringrift-worker-a"]
        cluster.wait(lambda: list_shards(worker), COMPUTE_S)
        cluster.stop("ringrift-worker-a")
        copies = {shard for name in VOTERS for shard in list_shards(cluster.containers[name])}
        assert list_shards(worker) <= copies
    with step("its replacement starts with an empty folder and the same address, and plays"):
        cluster.start("ringrift-worker-b", address=worker.address)
        cluster.wait(lambda: list_shards(cluster.nodes["ringrift-worker-b"]) - copies, COMPUTE_S)
    with step("it trains a candidate"):
        cluster.run(VOTERS[0], "ringrift-p2p config set training.trigger_threshold_games=10 training.steps=5")
        cluster.wait(lambda: voter.request("/events?types=TRAINING_COMPLETED")[1].get("events"), COMPUTE_S)
    with step("SIGTERM stops a pod that is still starting"):
        cluster.start("ringrift-worker-c")
        worker = cluster.containers.pop("ringrift-worker-c")
        wait_until(lambda: any(process.name() == "ringrift-p2p" for process in (worker.init, *worker.init.children())))
        worker.stop()


def list_shards(container):
    """The names of a node's shards before any merge."""
    names = set()
    for path in container.folder.rglob("[0-9a-f]*.npz"):
        with suppress(FileNotFoundError):
            parts = json.loads(path.with_suffix(".json").read_text()).get("parts") or [{"stem": path.stem}]
            names.update(part["stem"] for part in parts)
    return names


def run_compose(cluster):
    names = [name for name, service in cluster.project["services"].items() if "build" in service]
    with step("two of three nodes wait, and are unhealthy"):
        for name in names[1:]:
            cluster.start(name)
        cluster.hold(DNS_TTL_S, lambda: not any(map(cluster.is_ready, cluster.nodes.values())))
    with step("the cluster forms"):
        cluster.start(names[0])
        cluster.halt(names[0])
        cluster.wait_for_recovery()
    with step("down and up: the nodes get each other's addresses"):
        addresses = [cluster.containers[name].address for name in names]
        cluster.stop(*names)
        cluster.network.records.clear()
        for index, name in enumerate(names):
            cluster.start(name, address=addresses[index - 1])
        cluster.wait_for_recovery()
    with step("Prometheus scrapes all nodes and loads the alerts"):
        cluster.start("prometheus", specs.ContainerSpec([require_program("prometheus")], {}, (65534, 65534)))

        def query(path):
            return cluster.containers["prometheus"].request(f"/api/v1/{path}", port=9090, token=None)[1].get("data", {})

        cluster.wait(lambda: len(query("query?query=ringrift_uptime_seconds").get("result", ())) == len(names))
        assert query("rules")["groups"]


SCENARIOS = {
    "kubernetes": (Kubernetes, run_kubernetes),
    "workloads": (Kubernetes, run_workloads),
    "compose": (Compose, run_compose),
}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("scenarios", nargs="*", default=list(SCENARIOS))
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.isolated:  # the namespaces, and all processes in them, end with this process
        unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
        os.execvp("unshare", [*unshare, sys.executable, "-m", __spec__.name, *sys.argv[1:], "--isolated"])
    network = PodNetwork()
    for name in arguments.scenarios:
        platform, run = SCENARIOS[name]
        with closing(platform(arguments.folder.absolute() / name, network)) as cluster:
            run(cluster)
            with step(f"{name}: all containers stop within their grace period"):
                cluster.stop(*reversed(cluster.containers))


if __name__ == "__main__":
    main()
