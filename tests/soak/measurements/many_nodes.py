"""What nodes cost at work: many real nodes behind one address, with the shipped limits and jobs that compute nothing.

python -m tests.soak.measurements.many_nodes FOLDER NODES [--cores 4] [--seconds 60] [--strangers 200]

Prints a line of JSON with medians by role. Strangers hold idle connections to the leader meanwhile. At the end a net is
promoted. Linux only; each node takes 110 MB of memory and a port from 26000 on.
"""

import argparse
import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from statistics import median
from time import monotonic, sleep
from typing import Any

import psutil

from p2p.membership.liveness.heartbeat_sender import UNHEARD
from tests.soak.programs.fake_jobs_node import GO, SHARD_GAMES, SHARD_S
from tests.support.nodes.file_holder import GAME

PORT = 26000
SETTINGS = (
    f"games=[{GAME}]", "selfplay.bootstrap_games=9000000", "training.trigger_threshold_games=9000000",
    "node.disk_floor_gb=0", "node.metrics_port=0", "node.health_port=0",
)  # fmt: skip
AT_ONCE = 8  # nodes that start together
FORMED_S = 45.0  # after the last start; until then voters are added
SETTLED_S = 30.0  # after the jobs have begun
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[3])}
WAIT_S = 600.0
SAMPLE_S = 5.0


def ask(number: int, path: str = "/status") -> dict[str, Any]:
    """The answer of a node; empty if there is none."""
    with suppress(OSError, ValueError), closing(HTTPConnection("127.0.0.1", PORT + number, timeout=30)) as connection:
        connection.request("GET", path)
        return dict(json.loads(connection.getresponse().read()))
    return {}


def wait_until(holds: Callable[[], object]) -> float:
    """Seconds until something holds."""
    began = monotonic()
    while not holds():
        assert monotonic() - began < WAIT_S, "it does not happen"
        sleep(0.5)
    return monotonic() - began


@contextmanager
def running(folder: Path, count: int, cores: int) -> Iterator[list[psutil.Popen]]:
    """The processes of a cluster that has formed."""
    nodes: list[psutil.Popen] = []
    try:
        for number in range(count):
            peers = ",".join(f"127.0.0.1:{PORT + it}" for it in range(min(number, 3)))
            words = [sys.executable, "-m", "tests.soak.programs.fake_jobs_node", "--node-id", f"n{number}"]
            words += ["--port", str(PORT + number), "--data-dir", str(folder / f"n{number}")]
            words += [f"--set={it}" for it in (*SETTINGS, f"node.cores={cores}")] + ["--peers", peers] * bool(peers)
            with (folder / f"n{number}.log").open("wb") as log:
                nodes.append(
                    psutil.Popen(words, stdout=log, stderr=log, cwd=folder, env=ENVIRONMENT, start_new_session=True)
                )
            if number % AT_ONCE == 0 or number == count - 1:
                wait_until(lambda number=number: ask(number).get("leader_id"))
        sleep(FORMED_S)
        (folder / GO).touch()
        yield nodes
    finally:
        for node in nodes:
            node.kill()
        psutil.wait_procs(nodes, WAIT_S)


def sockets() -> dict[tuple[str, str], tuple[int, int]]:
    """The process and the bytes so far of each end of a connection to a node, by its two addresses."""
    ports = f"( sport >= {PORT} and sport < {PORT + 1000} ) or ( dport >= {PORT} and dport < {PORT + 1000} )"
    text = subprocess.run(["ss", "-OHtinp", ports], capture_output=True, text=True, check=True, timeout=WAIT_S).stdout
    found = {}
    for line in text.splitlines():
        if pid := re.search(r"pid=(\d+)", line):
            moved = sum(map(int, re.findall(r"bytes_(?:sent|received):(\d+)", line)))
            found[line.split()[3], line.split()[4]] = int(pid[1]), moved
    return found


def measure(nodes: list[psutil.Popen], leader: int, seconds: float, strangers: int) -> dict[str, list[float]]:
    """Figures of each node's control process; the connections are those at its port, without the strangers'."""
    pids, last, moved, held = [it.pid for it in nodes], sockets(), Counter[int](), []
    before, began = [sum(it.cpu_times()[:2]) for it in nodes], monotonic()
    while monotonic() - began < seconds:
        with ExitStack() as stack:
            idle = [
                stack.enter_context(socket.create_connection(("127.0.0.1", PORT + leader))) for _ in range(strangers)
            ]
            foreign = {f"127.0.0.1:{it.getsockname()[1]}" for it in idle}
            sleep(SAMPLE_S)
            now = sockets()
        for ends, (pid, count) in now.items():
            moved[pid] += max(0, count - last.get(ends, (0, 0))[1])
        held.append(Counter(own for (own, other), (pid, _) in now.items() if pid in pids and other not in foreign))
        last = now
    took_s = monotonic() - began
    return {
        "cpu_percent": [100 * (sum(it.cpu_times()[:2]) - was) / took_s for it, was in zip(nodes, before, strict=True)],
        "kb_per_s": [moved[pid] / took_s / 1000 for pid in pids],
        "connections": [median(it[f"127.0.0.1:{PORT + number}"] for it in held) for number in range(len(nodes))],
    }


def promoted_s(folder: Path, leader: int, count: int) -> float:
    """Seconds from a person's promotion until the last node has installed the net."""
    words = [str(Path(sys.executable).with_name("ringrift")), "promote", "--model=expert", "--force", f"--game={GAME}"]
    subprocess.run([*words, "--data-dir", str(folder / f"n{leader}")], check=True, capture_output=True, timeout=WAIT_S)
    wait_until(lambda: len(list(folder.glob("n*/models/canonical_*.pth"))) == count)
    times = [path.stat().st_mtime for path in folder.glob("n*/models/canonical_*.pth")]
    return max(times) - min(times)


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("nodes", type=int)
    parser.add_argument("--cores", type=int, default=4)
    parser.add_argument("--seconds", type=float, default=60.0)
    parser.add_argument("--strangers", type=int, default=0)
    wish = parser.parse_args()
    wish.folder = wish.folder.absolute()
    wish.folder.mkdir(parents=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the nodes end, too

    def late() -> int:
        return sum(path.read_text().count(UNHEARD) for path in wish.folder.glob("n*/logs/*.log"))

    with running(wish.folder, wish.nodes, wish.cores) as nodes:
        sleep(SETTLED_S)
        leader = int(ask(0)["leader_id"][1:])
        first, late_before, began = ask(leader), late(), monotonic()
        figures = measure(nodes, leader, wish.seconds, wish.strangers)
        last, took_s = ask(leader), monotonic() - began
        voters = {int(name[1:]) for name in last["voters"]}
        roles = {"leader": {leader}, "voters": voters - {leader}, "others": {*range(wish.nodes)} - voters}
        row: dict[str, object] = {
            name: {role: round(median(values[it] for it in some), 1) for role, some in roles.items() if some}
            for name, values in figures.items()
        }
        games = sum(it["games"] for it in last["games"]) - sum(it["games"] for it in first["games"])
        row |= {
            "commands_per_s": round((last["seq"] - first["seq"]) / took_s, 1),
            "jobs": last["work_queue"]["running"],
            "games_counted": round(games / took_s / (wish.nodes * wish.cores * SHARD_GAMES / SHARD_S), 2),
            "failed_heartbeats": late() - late_before,
            "same_leader": last["leader_id"] == first["leader_id"],
            "health": ask(leader, "/health").get("status"),
        }
        print(json.dumps({"nodes": wish.nodes, **row}), flush=True)
        print(json.dumps({"promoted_s": round(promoted_s(wish.folder, leader, wish.nodes), 1)}))


if __name__ == "__main__":
    main()
