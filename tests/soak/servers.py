"""Three servers that know nothing but each other's addresses are one cluster, in whatever order they start.

python -m tests.soak.servers FOLDER

Each node runs on a host of its own (tests/hosts) that resolves no name but its own, with the same list of peers. For
each of the six orders: three healthy voters, a champion on all three, kill -9 of the leader, its return, new addresses
for all. One line of JSON for each; exit code 1 where the voters were not healthy in time.
"""

import argparse
import http.client
import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import permutations
from pathlib import Path
from time import monotonic, sleep

import pytest

from managers.machine.node_folder import NodeFolder
from p2p.transport.socket_path import read_socket_record
from ringrift_core.registry.model_files import file_sha256
from tests.forkserver.prepared import build_fork_arguments
from tests.support.nodes.process_cluster import SETTINGS, JsonResponse, ProcessCluster, is_converged
from tests.support.system.skips import NEEDS_ROOT, skip_missing
from tests.unit.registry.nets import saved_net

HOSTS = Path(__file__).parents[1] / "hosts"
TOOLS = ("ip", "nft")
PORT = 8770
NAMES = "abc"
HEALTHY_S = 45.0  # since the last start
APART_S = (0.0, 4.0)  # between two starts
GAME = "hex8_2p"
TOKENS = {
    "RINGRIFT_ADMIN_TOKEN": "admin-token-of-the-test",
    "RINGRIFT_CLUSTER_AUTH_TOKEN": "cluster-token-of-the-test",
}


class ServerCluster(ProcessCluster):
    """Nodes on hosts of their own, with nothing said but where they all are; asked through their Unix sockets."""

    def __init__(self, folder: Path, net: str, kinds: Mapping[str, str], *, nameless: bool = True) -> None:
        """`kinds` are those of tests/hosts, by name; all nodes are told what can be dialled, or all.

        `nameless`: no host can resolve the name of another one, which the released version needs.
        """
        super().__init__(folder, "".join(kinds), (*SETTINGS[:2], "jobs.stop_seconds=1"))
        self.net = net
        self.joins_hosts = False  # True: a node starts here, where it can be a fork, and then moves to its host
        hosts(net, "up", *(["--nameless"] if nameless else []), *(f"{name}/{kind}" for name, kind in kinds.items()))
        self.ports = {name: int(kind.partition("=")[2] or PORT) for name, kind in kinds.items()}  # seen from outside
        self.outside = {name: f"198.51.100.{number}" for number, name in enumerate(kinds, 11)}
        self.last = 10 + len(kinds)  # of the addresses that are used
        known = [it for it, kind in kinds.items() if kind != "nat"] or [*kinds]
        self.addresses = [f"{self.outside[it]}:{self.ports[it]}" for it in known]

    def start(
        self,
        name: str,
        peers: str = "",
        *own: str,
        module: Sequence[str] = (),
        environment: Mapping[str, str] | None = None,
    ) -> None:
        """A life of a node; `peers` are not said one by one: each is told the whole list."""
        assert not peers
        on_host = [str(HOSTS), "exec", name]
        program = [sys.executable, *(module or self.module)]
        if self.joins_hosts:
            words = [sys.executable, *build_fork_arguments(program, wrapper=on_host)]
        else:
            words = [*on_host, *program]
        words += ["--host", "0.0.0.0", "--data-dir", str(self.folder / name)]
        words += ["--peers", ",".join(self.addresses)] if self.addresses else []
        settings = {setting.partition("=")[0]: setting for setting in (*self.settings, *own)}
        words += [word for setting in settings.values() for word in ("--set", setting)]
        told = {**os.environ, **TOKENS, "HOSTS_NET": self.net, **(environment or {})}
        with (self.folder / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=told)

    def move(self, name: str) -> str:
        """Give a host another address, the next free one."""
        hosts(self.net, "move", name)
        self.last += 1
        return f"198.51.100.{self.last}:{PORT}"

    def connection(self, name: str, timeout_s: float) -> http.client.HTTPConnection:
        """A connection to the node's socket, which is a file and so the same on all hosts."""
        record = read_socket_record(self.folder / name)
        if record is None:
            raise ConnectionRefusedError(f"{name} does not run")
        return SocketConnection(record.socket, timeout_s)

    def end(self) -> None:
        """End all nodes and remove the hosts."""
        super().end()
        hosts(self.net, "down")


class SocketConnection(http.client.HTTPConnection):
    """HTTP over a Unix socket."""

    def __init__(self, path: str, timeout_s: float) -> None:
        super().__init__("localhost", timeout=timeout_s)
        self._path = path

    def connect(self) -> None:
        """Connect to the socket in the place of a port."""
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


def hosts(net: str, *words: str) -> None:
    """One command of tests/hosts, which says itself what is wrong."""
    subprocess.run([str(HOSTS), *words], env={**os.environ, "HOSTS_NET": net}, check=True, timeout=60.0)


def rented_environment(cluster: ServerCluster, name: str, kind: str) -> Mapping[str, str]:
    """The variables that a provider sets in a container with mapped ports; none elsewhere."""
    if not kind.startswith("mapped"):
        return {}
    return {"PUBLIC_IPADDR": cluster.outside[name], f"VAST_TCP_PORT_{PORT}": str(cluster.ports[name])}


def hindered() -> str:
    """Why there can be no hosts on this machine; "" where there can."""
    if missing := [name for name in TOOLS if shutil.which(name) is None]:
        return f"{' and '.join(missing)} missing: sh tests/get_network_tools.sh"
    if os.geteuid() != 0:
        return "only root may make network namespaces"
    allowed = subprocess.run(["unshare", "--net", "true"], capture_output=True, check=False, timeout=60.0)
    return "" if allowed.returncode == 0 else "this system allows no network namespaces"


def require_hosts() -> None:
    """Skip the test unless this machine can have hosts in network namespaces."""
    for name in TOOLS:
        if shutil.which(name) is None:
            skip_missing(name)
    if reason := hindered():
        pytest.skip(NEEDS_ROOT if os.geteuid() else reason)


@contextmanager
def servers(folder: Path, kinds: Mapping[str, str] = dict.fromkeys(NAMES, "public")) -> Iterator[ServerCluster]:
    """Hosts without nodes until the block ends."""
    made = ServerCluster(folder, f"test-{os.getpid()}", kinds)
    try:
        yield made
    finally:
        made.end()


def voting(found: Sequence[JsonResponse]) -> bool:
    """Whether all three vote, and all nodes agree."""
    return len(found) >= len(NAMES) and is_converged(found) and found[0]["voters"] == [*NAMES]


def healthy(found: Sequence[JsonResponse]) -> bool:
    """Whether they also have nothing to complain of."""
    return voting(found) and all("'status': 'ok'" in str(it["health"]) for it in found)


def outlive_the_leader(cluster: ServerCluster) -> float:
    """Kill -9 of the leader: another one leads and writes, and the killed one comes back; s until that."""
    leader = str(cluster.until(healthy)[0]["leader_id"])
    cluster.kill(leader)
    began = monotonic()
    found = cluster.until(lambda found: is_converged(found) and found[0]["leader_id"] != leader)
    next_one, took_s = str(found[0]["leader_id"]), monotonic() - began
    assert cluster.request(next_one, "POST", "/admin/halt", {"reason": "written"}).get("changed")
    cluster.start(leader)
    back = cluster.until(lambda found: voting(found) and all("written" in str(it["halt"]) for it in found))
    assert cluster.request(str(back[0]["leader_id"]), "POST", "/admin/resume", {}).get("changed")
    cluster.until(healthy)
    return took_s


def move_everybody(cluster: ServerCluster) -> float:
    """All machines have new addresses at once, and a person starts the nodes with the new list; s until all know."""
    for name in NAMES:
        cluster.kill(name)
    cluster.addresses = [cluster.move(name) for name in NAMES]
    began = monotonic()
    for name in NAMES:
        cluster.start(name)
    cluster.until(lambda found: voting(found) and recorded(cluster) == cluster.addresses)
    cluster.until(healthy)
    return monotonic() - began


def recorded(cluster: ServerCluster) -> list[str]:
    """The first address of each node, as the state has it."""
    rows = cluster.request(NAMES[0], path="/nodes").get("nodes")
    assert isinstance(rows, list)
    return [next(iter(it["addresses"]), "") for it in sorted(rows, key=lambda it: str(it["node_id"]))]


def crown(cluster: ServerCluster, names: Collection[str] = NAMES) -> str:
    """A champion that a person promotes at the leader; its digest, once these nodes have installed it."""
    net, leader = saved_net(cluster.folder, 1), str(cluster.until(healthy)[0]["leader_id"])
    promote(cluster, leader, net.path)
    places = [NodeFolder(cluster.folder / name).models / f"canonical_{GAME}.pth" for name in names]
    cluster.until(lambda _found: {file_sha256(it) if it.exists() else "" for it in places} == {net.sha256})
    return net.sha256


def promote(cluster: ProcessCluster, leader: str, net: Path) -> None:
    """Order the leader to make a net champion, as a person does; it begins at once."""
    models = NodeFolder(cluster.folder / leader).models
    models.mkdir(exist_ok=True)
    shutil.copy(net, models / net.name)
    wish = {"model_path": net.name, "board_type": "hex8", "num_players": 2, "force": True, "reason": "first"}
    response = cluster.request(leader, "POST", "/admin/promote", wish)
    assert "number" in response, response


def run(folder: Path, order: Sequence[str], apart_s: float) -> JsonResponse:
    """One order of starts."""
    folder.mkdir(parents=True)
    with servers(folder) as cluster:
        for name in order:
            sleep(apart_s)
            cluster.start(name)
        began = monotonic()
        cluster.until(healthy)
        healthy_s = monotonic() - began
        crown(cluster)
        crowned_s = monotonic() - began - healthy_s
        led_s = outlive_the_leader(cluster)
        moved_s = move_everybody(cluster)
    return {
        "order": "".join(order),
        "apart_s": apart_s,
        "healthy_s": round(healthy_s, 1),
        "champion_everywhere_s": round(crowned_s, 1),
        "next_leader_s": round(led_s, 1),
        "moved_s": round(moved_s, 1),
        "ok": healthy_s <= HEALTHY_S,
    }


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description="Three servers that know each other by address alone.")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--orders", default="", help="only these, such as abc,cba")
    wish = parser.parse_args()
    if why := hindered():
        print(why, file=sys.stderr)
        return 1
    orders = [it for it in permutations(NAMES) if not wish.orders or "".join(it) in wish.orders.split(",")]
    faults = 0
    for number, order in enumerate(orders):
        found = run(wish.folder / "".join(order), order, APART_S[number % len(APART_S)])
        print(json.dumps(found), flush=True)
        faults += not found["ok"]
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
