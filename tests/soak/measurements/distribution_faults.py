"""A champion reaches all nodes while a disk is full, shards exceed the quotas and the leader is killed.

python -m tests.soak.measurements.distribution_faults FOLDER

As root. Five servers (tests/hosts) with links of 50 Mbit/s. One line for each step; exit code 1 if a file is half
installed or lost anywhere.
"""

import argparse
import os
import subprocess
import sys
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from time import monotonic, sleep

from benchmarks.many_shards import ShardMaker
from managers.machine.node_folder import NodeFolder
from ringrift_core.commands.net import create_net_file
from ringrift_core.registry.model_files import file_sha256
from ringrift_core.selfplay.shard_errors import ShardError
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import read_shard
from tests.soak.servers import GAME, ServerCluster, hindered, is_converged, promote, servers

NAMES = "abcde"
FULL = "e"  # the node whose disk is full
MAKER = "a"  # the node that has made all shards
DISK_MB = 256
FREE_BYTES = 3 << 20  # on the full disk: less than a net needs
SHARDS = 1500
QUOTA_GB = 0.0003  # on each node, for about a tenth of the shards
PARTIAL_S = 90.0  # until another node begins to fetch


def said(text: str, began: float) -> None:
    """One line."""
    print(f"{monotonic() - began:6.1f} s  {text}", flush=True)


def fill(folder: Path) -> Path:
    """Leave FREE_BYTES on the disk of a folder; returns the file that takes the rest."""
    file, found = folder / "filler", os.statvfs(folder)
    with file.open("wb") as stream:
        os.posix_fallocate(stream.fileno(), 0, found.f_bavail * found.f_frsize - FREE_BYTES)
    return file


def faults(cluster: ServerCluster, champion: str) -> Iterator[str]:
    """What is half installed or lost; a node may lack the champion, but may not have another file in its place."""
    for name in NAMES:
        folder = NodeFolder(cluster.folder / name)
        canonical = folder.models / f"canonical_{GAME}.pth"
        if canonical.exists() and file_sha256(canonical) != champion:
            yield f"{canonical} is not the champion"
        for net in (folder.models / "versions").glob("*.pth"):
            if file_sha256(net) != net.stem:
                yield f"{net} is damaged"
        for shards in (folder.shards(GAME), folder.fetched_shards(GAME)):
            for path in list_shard_paths(shards) if shards.exists() else ():
                try:
                    read_shard(path)
                except ShardError as error:
                    yield str(error)
    if (left := len(list_shard_paths(NodeFolder(cluster.folder / MAKER).shards(GAME)))) != SHARDS:
        yield f"{left} of {SHARDS} shards are left"


def has_champion(cluster: ServerCluster, name: str, champion: str) -> bool:
    """Whether a node has installed it."""
    path = NodeFolder(cluster.folder / name).models / f"canonical_{GAME}.pth"
    return path.exists() and file_sha256(path) == champion


def kill_in_the_middle(cluster: ServerCluster, leader: str, others: Iterable[str]) -> None:
    """Kill the leader when another node has a part of the champion."""
    folders, end = [NodeFolder(cluster.folder / name).incoming_nets for name in others], monotonic() + PARTIAL_S
    while not any(folder.exists() and any(folder.iterdir()) for folder in folders):
        assert monotonic() < end, "no node fetches the champion"
        sleep(0.02)
    cluster.kill(leader)


def run(cluster: ServerCluster) -> list[str]:
    """All steps; returns what is wrong at the end."""
    began, shards = monotonic(), NodeFolder(cluster.folder / MAKER).shards(GAME)
    shards.mkdir(parents=True)
    maker = ShardMaker(shards)
    for number in range(SHARDS):
        maker.write(number, datetime.now(UTC) - timedelta(seconds=SHARDS - number))
    for name in NAMES:
        cluster.start(name, "", f"exchange.shards_gb={QUOTA_GB}")
    cluster.until(is_converged)
    said(f"five nodes agree; {MAKER} has {SHARDS} shards, of which the others may keep a part", began)
    filler = fill(cluster.folder / FULL)
    net = cluster.folder / "big.pth"
    create_net_file(net, GAME, "base", 1)
    champion = file_sha256(net)
    leader = str(cluster.until(is_converged)[0]["leader_id"])
    source, *others = [name for name in NAMES if name not in {leader, FULL}]  # `source` has trained it
    promote(cluster, source, net)
    kill_in_the_middle(cluster, leader, others)
    said(f"the leader {leader} is killed while others fetch a champion of {net.stat().st_size >> 20} MiB", began)
    steady = [name for name in NAMES if name not in {leader, FULL}]
    cluster.until(lambda _found: all(has_champion(cluster, name, champion) for name in steady))
    said(f"{', '.join(steady)} have installed it", began)
    cluster.start(leader, "", f"exchange.shards_gb={QUOTA_GB}")
    cluster.until(lambda _found: has_champion(cluster, leader, champion) or leader == FULL)
    said(f"{leader} is back and has it, too; {FULL} has a full disk", began)
    found = [*faults(cluster, champion)]
    filler.unlink()
    cluster.until(lambda _found: has_champion(cluster, FULL, champion))
    said(f"{FULL} has space again, and the champion", began)
    return [*found, *faults(cluster, champion)]


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description="A champion is sent out while much goes wrong.")
    parser.add_argument("folder", type=Path)
    folder = parser.parse_args().folder.absolute()
    if why := hindered():
        print(why, file=sys.stderr)
        return 1
    disk = folder / FULL
    disk.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MB}m", "tmpfs", str(disk)], check=True)
    try:
        with servers(folder, dict.fromkeys(NAMES, "public/50mbit")) as cluster:
            found = run(cluster)
    finally:
        subprocess.run(["umount", str(disk)], check=True)
    print("\n".join(found) or "nothing is half installed, nothing is lost")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
