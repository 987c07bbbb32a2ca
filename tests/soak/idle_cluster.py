"""What idle nodes cost: bytes at each host's network interface, CPU time of each process, memory of the first.

python -m tests.soak.idle_cluster FOLDER [--nodes 8] [--seconds 60] [--shards 1000000]

Each node runs on a host of its own (tests/hosts). One line of JSON for each node. With `--shards` all together have the
games of so many shards, merged as after some months, each on two nodes.
"""

import argparse
import json
import os
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path
from time import monotonic, sleep

import psutil

from benchmarks.many_shards import MIB, MONTH, ShardMaker
from managers.machine.node_folder import NodeFolder
from p2p.exchange.replication.shard_replica_placement import LiveNodes, choose_replica_nodes
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, MANIFEST_SUFFIX, PARTS_MAX
from ringrift_core.storage import make_folder
from tests.soak.servers import GAME, ServerCluster, hindered, is_converged, servers

SETTLED_S = 60.0  # after all agree; until then voters are added and states copied
TOLD = 3  # addresses that each node is told
LETTERS = "abcdefghijklmnopqrstuvwxyz"


def traffic(cluster: ServerCluster, name: str) -> tuple[int, int]:
    """Bytes and packets that a host has sent and received."""
    words = ["ip", "netns", "exec", f"{cluster.net}.{name}", "cat", "/proc/net/dev"]
    lines = subprocess.run(words, capture_output=True, text=True, check=True, timeout=60.0).stdout.splitlines()
    fields = next(it for it in lines if "wan" in it).partition(":")[2].split()
    return int(fields[0]) + int(fields[8]), int(fields[1]) + int(fields[9])


def cpu(cluster: ServerCluster, name: str) -> dict[str, float]:
    """CPU seconds of a node's processes so far."""
    found: dict[str, float] = {}
    node = psutil.Process(cluster.processes[name].pid)
    for process in (node, *node.children(recursive=True)):
        words = " ".join(process.cmdline())
        kind = "raft" if "p2p.consensus" in words else "control" if "--data-dir" in words else ""
        if kind:
            found[kind] = found.get(kind, 0.0) + sum(process.cpu_times()[:2])
    return found


def fill(folder: Path, names: str, shards: int) -> None:
    """Give nodes their shards before they start: each one to its maker and to the node that would copy it."""
    folders, count = {name: NodeFolder(folder / name) for name in names}, shards // PARTS_MAX
    for it in folders.values():
        for place in (it.shards(GAME), it.fetched_shards(GAME)):
            make_folder(place)
    makers = {name: ShardMaker(it.shards(GAME)) for name, it in folders.items()}
    nodes, now = frozenset(names), datetime.now(UTC)
    for number in range(count):
        maker = names[number % len(names)]
        made = makers[maker].write(number, now - MONTH * (1 - number / count), merged=PARTS_MAX)
        for keeper in {*choose_replica_nodes(made.blob.sha256, [maker], LiveNodes(maker, nodes))} - {maker}:
            for ending in (ARRAYS_SUFFIX, MANIFEST_SUFFIX):
                name = f"{made.stem}{ending}"
                os.link(folders[maker].shards(GAME) / name, folders[keeper].fetched_shards(GAME) / name)


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--nodes", type=int, default=8)
    parser.add_argument("--seconds", type=float, default=60.0)
    parser.add_argument("--shards", type=int, default=0)
    wish = parser.parse_args()
    if why := hindered():
        print(why, file=sys.stderr)
        return 1
    names = LETTERS[: wish.nodes]
    wish.folder.mkdir(parents=True)
    fill(wish.folder, names, wish.shards)
    with servers(wish.folder, dict.fromkeys(names, "public")) as cluster:
        cluster.addresses = cluster.addresses[:TOLD]
        for name in names:
            cluster.start(name)
            sleep(2.0)
        voters = max(it for it in (1, 3, 5) if it <= wish.nodes)
        cluster.until(lambda found: is_converged(found) and all(len(list(it["voters"])) == voters for it in found))
        sleep(SETTLED_S)
        status = cluster.request(names[0])
        before = {name: (traffic(cluster, name), cpu(cluster, name)) for name in names}
        began = monotonic()
        sleep(wish.seconds)
        took_s = monotonic() - began
        roles = dict.fromkeys(status["voters"], "voter") | {status["leader_id"]: "leader"}
        for name in names:
            (bytes_before, packets_before), cpu_before = before[name]
            bytes_after, packets_after = traffic(cluster, name)
            row = {
                "node": name,
                "role": roles.get(name, "follower"),
                "bytes_per_s": round((bytes_after - bytes_before) / took_s),
                "memory_mb": round(psutil.Process(cluster.processes[name].pid).memory_info().rss / MIB),
                "packets_per_s": round((packets_after - packets_before) / took_s, 1),
                "cpu_percent": {
                    kind: round(100 * (used - cpu_before.get(kind, 0.0)) / took_s, 2)
                    for kind, used in cpu(cluster, name).items()
                },
            }
            print(json.dumps(row), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
