"""Upgrades a cluster of the released version node by node, under writes: no acknowledged write is lost.

    python -m tests.soak.upgrade FOLDER [--hosts] [--back] [--released COMMIT]

Three nodes run the released commit, taken from git, with the libraries of this environment. They have a champion.
Each node is stopped and started again from the working tree, the leader last, while a client halts and resumes the
loop. Afterwards every node must have all acknowledged halts, all events from before the upgrade and the same champion;
the cluster must be healthy and install a new champion. `--back` then downgrades it in the same way. One line of JSON
per direction; exit code 1 for a fault. `--planted` expects a halt that was never written, which must be reported.

With `--hosts` each node runs on a host of its own (tests/hosts) and plays all the time, with pauses between the halts;
afterwards every game of every shard must count.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from time import monotonic, sleep
from typing import Any

from managers.machine.node_folder import NodeFolder
from ringrift_core.registry.model_files import file_sha256
from tests.soak.servers import ServerCluster, hindered
from tests.support.nodes.process_cluster import SETTINGS as QUIET
from tests.support.nodes.process_cluster import JsonResponse, ProcessCluster, has_active_jobs, is_converged
from tests.support.system.archives import unpack
from tests.tidy import ROOT
from tests.unit.registry.nets import saved_net

RELEASED = "4229e15"
NAMES = "abc"
GAME = "hex8_2p"
SETTINGS = (*QUIET, "exchange.interval_seconds=1")  # a champion is everywhere soon
WAIT_S = 600.0  # on a busy machine
PAUSE_S = 0.2  # between two halts
PLAYING_S = 25.0  # the same where the nodes play, since a halt ends their jobs
PLAYING = (
    "node.disable_local_tasks=false",
    "node.cores=1",
    "selfplay.bootstrap_sims=2",
    "selfplay.sims=2",
    "selfplay.bootstrap_games=1000000",
)
HALTS_MAX = 400  # per direction: after a restart a node has the events of its last 2,000 records only
PAGE = 1000
COUNTED_S = 60.0  # until the last games count everywhere
FIRST_HALTS = 20  # acknowledged before the first node is restarted
FIRST_PLAYING_HALTS = 1
TOLD = ("seq", "type", "timestamp", "source", "event_id", "payload")  # of an event by nodes of both versions
NEVER_WRITTEN = "a halt that was never written"


@dataclass(slots=True)
class Writer:
    """Halts and resumes the loop at one node after the other until the block ends."""

    cluster: ProcessCluster
    pause_s: float
    acknowledged: list[str] = field(default_factory=list)  # reasons, each of its own
    unanswered: int = 0  # mostly by nodes that were down; these may have been written or not
    longest_s: float = 0.0  # from one acknowledged halt to the next
    _ended: threading.Event = field(default_factory=threading.Event)
    _thread: threading.Thread | None = None

    def __enter__(self) -> "Writer":
        self._thread = threading.Thread(target=self._write)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        if self._thread is not None:
            self._thread.join()

    def _write(self) -> None:
        latest = monotonic()
        for number in range(HALTS_MAX):
            name, reason = NAMES[number % len(NAMES)], f"halt {number}"
            if self.cluster.request(name, "POST", "/admin/halt", {"reason": reason}).get("changed"):
                self.acknowledged.append(reason)
                self.longest_s, latest = max(self.longest_s, monotonic() - latest), monotonic()
            else:
                self.unanswered += 1
            self.cluster.request(name, "POST", "/admin/resume", {})
            if self._ended.wait(self.pause_s):
                return


def released_tree(folder: Path, commit: str = RELEASED) -> Path:
    """The files of the released commit; exits where this clone has not got it."""
    tree, pack = folder / "released", folder / "released.tar"
    if tree.exists():
        return tree
    taken = subprocess.run(
        ["git", "archive", "--output", str(pack.absolute()), commit],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    if taken.returncode != 0:
        sys.exit(f"this clone lacks the released commit {commit} (git fetch --unshallow): {taken.stderr.strip()}")
    unpack(pack, tree)
    pack.unlink()
    return tree


def start(cluster: ProcessCluster, name: str, tree: Path) -> None:
    """Start a node from a source tree."""
    peers = "" if isinstance(cluster, ServerCluster) else NAMES.replace(name, "")  # servers are told their addresses
    cluster.start(name, peers, environment={"PYTHONPATH": str(tree)})


def source_of(tree: Path) -> Path:
    """The tree that Python imports our packages from when a tree comes first in its path."""
    command = [sys.executable, "-P", "-c", "import p2p; print(p2p.__file__)"]
    environment = {**os.environ, "PYTHONPATH": str(tree)}
    return Path(
        subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout.strip()
    ).parents[1]


def healthy(found: Sequence[JsonResponse]) -> bool:
    """Whether all three vote, agree and report that they are healthy."""
    return (
        len(found) == len(NAMES)
        and is_converged(found)
        and found[0]["voters"] == [*NAMES]
        and all("'status': 'ok'" in str(it["health"]) for it in found)
    )


def voting(found: Sequence[JsonResponse]) -> bool:
    """Whether all three vote, follow one leader and can write; under writes their versions differ.

    A node that has just started shows the leader from its log before it reaches anybody.
    """
    same = {str([it.get(name) for name in ("cluster_id", "leader_id", "epoch", "voters")]) for it in found}
    return (
        len(found) == len(NAMES)
        and len(same) == 1
        and found[0].get("voters") == [*NAMES]
        and bool(found[0]["leader_id"])
        and all("'reasons': []" in str(it["health"]) for it in found)
    )


def crown(cluster: ProcessCluster, label: int) -> str:
    """Promote a net by hand at the leader and wait until all nodes have installed it; its digest."""
    net, leader = saved_net(cluster.folder, label), str(cluster.until(healthy)[0]["leader_id"])
    models = NodeFolder(cluster.folder / leader).models
    models.mkdir(exist_ok=True)
    shutil.copy(net.path, models / net.path.name)
    wish = {"model_path": net.path.name, "board_type": "hex8", "num_players": 2, "force": True, "reason": "by hand"}
    assert "number" in cluster.request(leader, "POST", "/admin/promote", wish)
    cluster.until(lambda _found: champions(cluster) == {net.sha256})
    return net.sha256


def champions(cluster: ProcessCluster) -> set[str]:
    """Digests of the champion, of every node's file and state; "" where there is none."""
    found = set()
    for name in NAMES:
        path = NodeFolder(cluster.folder / name).models / f"canonical_{GAME}.pth"
        told: Any = cluster.request(name).get("champions") or {}
        found |= {(path.exists() and file_sha256(path)) or "", str(told.get(GAME, {}).get("sha256", ""))}
    return found


def history(cluster: ProcessCluster, name: str) -> dict[str, Mapping[str, Any]]:
    """All replicated events that a node tells, by their ids."""
    rows: dict[str, Mapping[str, Any]] = {}
    cursor = "0"
    while True:
        page: dict[str, Any] = cluster.request(name, "GET", f"/events?since={cursor}&limit={PAGE}")
        rows |= {row["event_id"]: row for row in page["events"] if row["source"] == "cluster"}
        if len(page["events"]) < PAGE:
            return rows
        cursor = page["next"]


def games_played(cluster: ProcessCluster) -> int:
    """Games in the shards on all disks."""
    manifests = {it.stem: it for it in cluster.folder.glob("[abc]/**/*.json") if it.with_suffix(".npz").exists()}
    return sum(json.loads(it.read_bytes())["counts"]["games"] for it in manifests.values())


def games_counted(status: JsonResponse) -> int:
    """Games that a node counts."""
    rows: Any = status["games"]
    return sum(it["games"] for it in rows)


def lost_games(cluster: ProcessCluster) -> Iterator[str]:
    """What does not count of the games that were played, once nobody plays."""
    cluster.until(lambda found: bool(cluster.request(NAMES[0], "POST", "/admin/halt", {"reason": "count"}).get("seq")))
    cluster.until(lambda found: not any(map(has_active_jobs, found)))
    played = games_played(cluster)
    deadline = monotonic() + COUNTED_S
    while (counted := [games_counted(cluster.request(name)) for name in NAMES]) != [played] * len(NAMES):
        if monotonic() > deadline:
            yield f"{played} games were played; the nodes count {counted}"
            break
        sleep(0.5)
    cluster.until(lambda found: bool(cluster.request(NAMES[0], "POST", "/admin/resume", {}).get("seq")))


def since_champion(rows: Mapping[str, Mapping[str, Any]]) -> dict[str, Mapping[str, Any]]:
    """The events from the first champion on: what was before the group was founded is in no log of the group."""
    first = min(row["seq"] for row in rows.values() if row["type"] == "MODEL_PROMOTED")
    return {key: row for key, row in rows.items() if row["seq"] >= first}


def faults(
    name: str, halts: Sequence[str], before: Mapping[str, Mapping[str, Any]], now: Mapping[str, Mapping[str, Any]]
) -> Iterator[str]:
    """Halts that a node has lost, and events that it has lost or changed."""
    known = {row["payload"].get("reason") for row in now.values() if row["type"] == "LOOP_HALTED"}
    yield from (f"{name} has lost {halt}" for halt in halts if halt not in known)
    for key, row in before.items():
        found = now.get(key, {})
        if any(found.get(field) != row.get(field) for field in TOLD):
            yield f"{name} has event {key} as {found}, it was {row}"


def move(cluster: ProcessCluster, tree: Path, planted: Sequence[str]) -> JsonResponse:
    """Restart all nodes from another tree under writes, the leader last; figures and faults."""
    champion = champions(cluster)
    plays = isinstance(cluster, ServerCluster)
    if plays:  # first jobs compile the rules, which a halt would interrupt
        cluster.until(lambda found: games_counted(found[0]) > 0)
    with Writer(cluster, PLAYING_S if plays else PAUSE_S) as writer:
        first = FIRST_PLAYING_HALTS if plays else FIRST_HALTS
        cluster.until(lambda _found: len(writer.acknowledged) >= first)
        before, began = since_champion(history(cluster, NAMES[0])), monotonic()
        leader = str(cluster.until(voting)[0]["leader_id"])
        for name in sorted(NAMES, key=lambda it: it == leader):
            cluster.stop(name)
            start(cluster, name, tree)
            cluster.until(voting)
        sleep(1.0)  # the last node gets a write, too
    took_s = monotonic() - began
    cluster.until(healthy)
    found = [
        it for name in NAMES for it in faults(name, [*writer.acknowledged, *planted], before, history(cluster, name))
    ]
    found += lost_games(cluster) if plays else ()
    if champions(cluster) != champion:
        found.append(f"the champion was {champion}, now the nodes have {champions(cluster)}")
    return {
        "seconds": round(took_s, 1),
        "acknowledged": len(writer.acknowledged),
        "unanswered": writer.unanswered,
        "longest_pause_s": round(writer.longest_s, 1),
        "events_before": len(before),
        "games": games_counted(cluster.request(NAMES[0])),
        "faults": found,
    }


def run(folder: Path, commit: str, *, on_hosts: bool, back: bool, planted: Sequence[str]) -> Iterator[JsonResponse]:
    """The upgrade, and the downgrade if wished."""
    folder.mkdir(parents=True, exist_ok=True)
    released = released_tree(folder, commit).absolute()
    assert source_of(released) == released, "this environment does not let another tree go first"
    if on_hosts:
        cluster: ProcessCluster = ServerCluster(
            folder, f"test-{os.getpid()}", dict.fromkeys(NAMES, "public"), nameless=False
        )
        cluster.settings = (*SETTINGS, *PLAYING)
    else:
        cluster = ProcessCluster(folder, NAMES, SETTINGS)
    cluster.wait_s = WAIT_S
    try:
        for name in NAMES:
            start(cluster, name, released)
        crown(cluster, 1)
        yield {"to": "working tree", **move(cluster, ROOT, planted)}
        crown(cluster, 2)
        if back:
            yield {"to": commit, **move(cluster, released, planted)}
            crown(cluster, 3)
    finally:
        cluster.end()


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description="Upgrades a released cluster node by node, under writes.")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--hosts", action="store_true", help="on hosts of their own, with selfplay; as root")
    parser.add_argument("--back", action="store_true", help="downgrade afterwards")
    parser.add_argument("--planted", action="store_true", help="expect a halt that was never written")
    parser.add_argument("--released", default=RELEASED, help="the commit to upgrade from")
    wish = parser.parse_args()
    if wish.hosts and (why := hindered()):
        print(why, file=sys.stderr)
        return 1
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # ends the nodes, too
    wrong, planted = 0, [NEVER_WRITTEN] if wish.planted else []
    for found in run(wish.folder, wish.released, on_hosts=wish.hosts, back=wish.back, planted=planted):
        print(json.dumps(found), flush=True)
        wrong += bool(found["faults"])
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
