"""Each sync strategy delivers nets from the leader to eight real nodes on shaped links (tests/hosts).

python -m tests.soak.sync_strategies FOLDER [--parts strategies baseline]

As root. One receiver is behind NAT and two are spot nodes. Prints a line of JSON per net: the seconds from its
promotion until all running nodes have installed it, and the bytes that each host has sent, in copies of the net.

strategies   each one by the setting, and by the route while a receiver loses power and restarts
baseline     the default against the last commit without strategies
"""

import argparse
import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from itertools import count
from pathlib import Path
from statistics import median
from time import monotonic, sleep, time

from managers.machine.node_folder import NodeFolder
from p2p.exchange.manifests import NET_CHUNK_BYTES
from p2p.exchange.transfer.weight_compression import encode_frame
from p2p.transport.tcp import TcpOption
from ringrift_core.commands.net import create_net_file
from ringrift_core.registry.model_files import file_sha256
from tests.soak.servers import GAME, ServerCluster, hindered, hosts, is_converged, servers

ROOT = Path(__file__).parents[2]
BASELINE = "ceb9be0b"
NAMES, FOUNDERS, SPOT, NAT = "abcdefghi", "abc", "gh", "i"
STRATEGIES = ("hybrid", "broadcast", "ephemeral", "auto")
RATE, SIZE = "50mbit", "small"
ROUNDS = 5
POLL_S = 1.0  # nodes look for new champions this often, so their times vary by as much
ROUTE = "/admin/distribute-model"
SEEDS = count(1)


@dataclass(frozen=True)
class Delivery:
    """The measurements for one net."""

    sha256: str
    wire_bytes: int
    leader: str
    restarted: str
    seconds: float
    copies_sent: dict[str, float]


def wait_for(condition: Callable[[], object], interval_s: float = 0.05) -> None:
    deadline = monotonic() + 300
    while not condition():
        assert monotonic() < deadline, "timed out; see the logs of the nodes"
        sleep(interval_s)


def export(commit: str, folder: Path) -> Path:
    tree = folder / commit
    tree.mkdir(parents=True, exist_ok=True)
    archive = subprocess.run(["git", "-C", ROOT, "archive", commit], check=True, capture_output=True).stdout
    subprocess.run(["tar", "-x", "-C", tree], input=archive, check=True)
    # The baseline needs a constant that some builds of Python lack.
    (tree / "sitecustomize.py").write_text(f"import socket\nsocket.TCP_NOTSENT_LOWAT = {TcpOption.NOTSENT_LOWAT:d}\n")
    return tree


def start(cluster: ServerCluster, name: str, tree: Path = ROOT, *settings: str) -> None:
    cluster.start(name, "", f"node.spot={name in SPOT}", *settings, environment={"PYTHONPATH": str(tree)})


def wait_until_joined(cluster: ServerCluster) -> None:
    def has_joined() -> bool:
        statuses = [cluster.request(name) for name in cluster.processes]
        return is_converged(statuses) and all(status["alive_peer_count"] == len(statuses) - 1 for status in statuses)

    wait_for(has_joined, 1.0)


@contextmanager
def running(folder: Path, tree: Path) -> Iterator[ServerCluster]:
    """Nodes of `tree`."""
    folder.mkdir(parents=True)
    with servers(folder, {name: f"{'nat' if name == NAT else 'public'}/{RATE}" for name in NAMES}) as cluster:
        cluster.addresses = cluster.addresses[: len(FOUNDERS)]
        for names in (FOUNDERS, NAMES.removeprefix(FOUNDERS)):
            for name in names:
                start(cluster, name, tree)
            wait_until_joined(cluster)
        deliver(cluster, "warm-up")
        yield cluster


def read_sent_bytes(cluster: ServerCluster) -> dict[str, int]:
    """What the bridge has received from each host, by the kernel's count."""
    links = json.loads(subprocess.check_output(["ip", "-n", cluster.net, "-j", "-s", "link"]))
    return {link["ifname"]: link["stats64"]["rx"]["bytes"] for link in links}


def is_installed(cluster: ServerCluster, name: str, content: bytes) -> bool:
    path = NodeFolder(cluster.folder / name).models / f"canonical_{GAME}.pth"
    if not path.exists():
        return False
    with path.open("rb") as file:
        head = file.read(NET_CHUNK_BYTES)
        return content.startswith(head) and head + file.read() == content


def cut_power(cluster: ServerCluster, leader: str, sha256: str) -> str:
    """Silence the first receiver in the middle of its download, without closing its connections."""
    parts = {name: NodeFolder(cluster.folder / name).incoming_nets / f"{sha256}.part" for name in NAMES}
    del parts[leader], parts[NAT]
    wait_for(lambda: any(path.exists() for path in parts.values()), 0.01)
    victim = next(name for name, path in parts.items() if path.exists())
    sleep(0.4)
    hosts(cluster.net, "cut", victim)
    cluster.kill(victim)
    assert parts[victim].exists(), "the download ended before the power cut"
    return victim


def deliver(cluster: ServerCluster, label: str, *, restart: bool = False, **fields: str) -> Delivery:
    """Make a new net the champion, and wait until every node has installed it."""
    leader, seed = str(cluster.until(is_converged)[0]["leader_id"]), next(SEEDS)
    net, models = cluster.folder / f"net-{seed}.pth", NodeFolder(cluster.folder / leader).models
    create_net_file(net, GAME, SIZE, seed)
    models.mkdir(exist_ok=True)
    shutil.copy(net, models)
    content, sha256 = net.read_bytes(), file_sha256(net)
    offsets = range(0, len(content), NET_CHUNK_BYTES)
    wire_bytes = sum(len(encode_frame(content[offset : offset + NET_CHUNK_BYTES])) for offset in offsets)
    request = {"model_path": net.name, "board_type": "hex8", "num_players": 2, "force": True, **fields}
    response = cluster.request(leader, "POST", ROUTE, request)
    assert "number" in response, response
    before = read_sent_bytes(cluster)
    victim = cut_power(cluster, leader, sha256) if restart else ""
    for name in cluster.processes:
        wait_for(lambda name=name: is_installed(cluster, name, content))
    installed_at = time()
    if victim:
        hosts(cluster.net, "heal")
        start(cluster, victim)
        wait_for(lambda: is_installed(cluster, victim, content))
    after = read_sent_bytes(cluster)
    statuses = cluster.until(lambda statuses: sha256 in statuses[0]["model_distribution"])
    seconds = round(installed_at - statuses[0]["champions"][GAME]["since"], 1)
    copies = {name: round((after[name] - before[name]) / wire_bytes, 2) for name in NAMES}
    delivery = Delivery(sha256, wire_bytes, leader, victim, seconds, copies)
    print(json.dumps({"round": label, **asdict(delivery), "sha256": sha256[:8]}), flush=True)
    wait_until_joined(cluster)
    return delivery


def check_receipts(cluster: ServerCluster, node: str, delivery: Delivery, expected: dict[str, str]) -> Iterator[str]:
    def read_strategies() -> dict[str, str]:
        receipts = cluster.request(node)["model_distribution"][delivery.sha256]["receipts"]
        return {name: receipt["strategy"] for name, receipt in receipts.items()}

    expected = {name: strategy for name, strategy in expected.items() if name != delivery.leader}
    expected |= {name: "ephemeral" if name in SPOT else "hybrid" for name in expected if expected[name] == "auto"}
    wait_for(lambda: read_strategies().keys() == expected.keys(), 1.0)
    if (strategies := read_strategies()) != expected:
        yield f"the receipts show {strategies}, not {expected}"


def check_traffic(strategy: str, delivery: Delivery) -> Iterator[str]:
    """Headers add a tenth. A node that enters a chain at its head, being faster or restarted, adds a copy."""
    copies = dict(delivery.copies_sent)
    from_leader, expected = copies.pop(delivery.leader), {"broadcast": 8, "auto": 2}.get(strategy, 1)
    if not expected <= from_leader <= 1.15 * (expected + 1):
        yield f"{strategy}: the leader has sent {from_leader} copies instead of about {expected}"
    forwarders = sum(sent > 0.7 for sent in copies.values())
    if forwarders > 0 if strategy == "broadcast" else forwarders < 4:
        yield f"{strategy}: {forwarders} receivers have passed the net on"


def check_strategies(folder: Path) -> Iterator[str]:
    with running(folder / "strategies", ROOT) as cluster:
        for restart in (False, True):
            for strategy in STRATEGIES:
                if restart:
                    delivery = deliver(cluster, strategy, restart=True, strategy=strategy.upper())
                else:
                    cluster.request(NAT, "POST", "/admin/config", {"set": {"exchange.strategy": strategy}})
                    wait_for(lambda strategy=strategy: cluster.request(NAT).get("sync_strategy") == strategy)
                    delivery = deliver(cluster, strategy)
                yield from check_traffic(strategy, delivery)
                yield from check_receipts(cluster, delivery.leader, delivery, dict.fromkeys(NAMES, strategy))
                if strategy == "ephemeral" and delivery.seconds > (10 if restart else 5):  # 5 s more to reroute
                    yield f"ephemeral took {delivery.seconds} s"


def check_baseline(folder: Path) -> Iterator[str]:
    seconds, copies = {}, {}
    for label, tree in (("baseline", export(BASELINE, folder)), ("default", ROOT)):
        with running(folder / label, tree) as cluster:
            deliveries = [deliver(cluster, label) for _ in range(ROUNDS)]
        seconds[label] = median(delivery.seconds for delivery in deliveries)
        copies[label] = min(delivery.copies_sent[delivery.leader] for delivery in deliveries)
    print(json.dumps({"median_seconds": seconds, "fewest_copies_from_leader": copies}), flush=True)
    if seconds["default"] > seconds["baseline"] + POLL_S or copies["default"] > 1.05 * copies["baseline"]:
        yield f"the default is slower than {BASELINE}, or its leader uploads more"


def main() -> int:
    parts = {"strategies": check_strategies, "baseline": check_baseline}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--parts", nargs="+", choices=parts, default=list(parts))
    arguments = parser.parse_args()
    if reason := hindered():
        print(reason, file=sys.stderr)
        return 1
    failures = [failure for part in arguments.parts for failure in parts[part](arguments.folder.absolute())]
    print("\n".join(failures) or "all checks passed")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
