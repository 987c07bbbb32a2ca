"""An owner and two audited guests on loopback, whose selfplay delivers 20,000 samples a second each.

    python -m tests.soak.full_rate FOLDER [--minutes 20]

The jobs replay recorded games (programs/replaying_node.py). Audits, windows and training are real, but a run has few
steps. Exits with 1 unless every game counts, runs start on time, and no node needs half a core besides its jobs.
"""

import argparse
import sys
from collections import Counter
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from time import monotonic, sleep, time

import psutil

from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import JobStatus
from p2p.membership.join.guest_tokens import redeem_join_token
from p2p.membership.repair.stored_state import read_stopped_node_state
from tests.sim.cluster.night_figures import Figure
from tests.soak.programs import replaying_node
from tests.soak.programs.replaying_node import GO, RECORDED, REPLAY, WRITTEN, read_written
from tests.support.nodes.process_cluster import COMPUTES, SETTINGS, ProcessCluster

GAME = "square8_2p"
OWNER = "owner"
RUN_INTERVAL_S = 60
LATE_S = 20  # a run is on time if it is queued, and then started, within this long
CORES_MAX = 0.5
CLUSTER_SETTINGS = (
    f"games=[{GAME}]",
    "selfplay.bootstrap=expert",
    "selfplay.sims=64",
    "selfplay.full_share=1",
    "training.steps=4",
    "training.size=nano",
    f"training.min_interval_seconds={RUN_INTERVAL_S}",
    "jobs.trained_by=invited",
)


class NodeCpuMeter:
    """The CPU time of each node and its children, except its jobs."""

    def __init__(self, cluster: ProcessCluster) -> None:
        self._cluster = cluster
        self._seconds: dict[tuple[str, int], float] = {}  # by node and process, as last seen

    def read(self) -> Counter[str]:
        for name, process in self._cluster.processes.items():
            node = psutil.Process(process.pid)
            for member in (node, *node.children(recursive=True)):
                with suppress(psutil.Error):
                    if "job" not in member.cmdline():
                        times = member.cpu_times()
                        self._seconds[name, member.pid] = times.user + times.system
        totals = Counter[str]()
        for (name, _), seconds in self._seconds.items():
            totals[name] += seconds
        return totals


def start_nodes(folder: Path) -> ProcessCluster:
    cluster = ProcessCluster(folder, [OWNER, "first", "second"], SETTINGS, ("-m", replaying_node.__name__))
    cluster.start(OWNER, (), *CLUSTER_SETTINGS, environment={REPLAY: str(folder)})
    return cluster


def add_guests(cluster: ProcessCluster) -> None:
    cluster.until(lambda statuses: any(game["current"] for game in statuses[0]["games"]))
    for port_name in ("first", "second"):
        (token,) = cluster.request(OWNER, "POST", "/admin/tokens", {})["tokens"]
        name = token["node"]
        redeem_join_token(cluster.folder / name, token["token"])
        cluster.ports[name] = cluster.ports[port_name]
        cluster.start(name, (), COMPUTES, "node.cores=1", "node.spot=true", environment={REPLAY: str(cluster.folder)})
    cluster.until(lambda statuses: sum(job["status"] == "running" for job in statuses[0]["jobs"]) == 2)
    cluster.until(lambda _: any((cluster.folder / RECORDED).glob("*.json")))


def play(cluster: ProcessCluster, seconds: float) -> list[Figure]:
    """Let the jobs write, wait for the last counts, and return the figures that need running nodes."""
    meter = NodeCpuMeter(cluster)
    cpu_before = meter.read()
    began = monotonic()
    (cluster.folder / WRITTEN).touch()
    (cluster.folder / GO).touch()
    audited_at = set[float | None]()
    while monotonic() < began + seconds:
        sleep(2)
        meter.read()
        duties = cluster.request(OWNER).get("duties", ())
        audited_at |= {duty["last_success_at"] for duty in duties if duty["name"] == "verification"}
    (cluster.folder / GO).unlink()
    cpu_s = meter.read() - cpu_before
    elapsed_s = monotonic() - began

    sleep(LATE_S)
    shards = read_written(cluster.folder)
    games = sum(games for _, games, _ in shards)
    samples = sum(samples for _, _, samples in shards)
    (status,) = (game for game in cluster.request(OWNER)["games"] if game["game"] == GAME)
    unverified = [advice for advice in cluster.request(OWNER, "GET", "/advice")["advice"] if "verif" in advice["why"]]
    return [
        Figure("samples per second and guest", samples / elapsed_s / 2),
        Figure("games written", games, least=1),
        Figure("games that do not count", games - status["games"], least=0, most=0),
        Figure("audits that compared games", len(audited_at - {None}), least=seconds // RUN_INTERVAL_S),
        Figure("problems of verification", len(unverified), most=0),
        *(Figure(f"{name}: cores besides its jobs", cpu_s[name] / elapsed_s, most=CORES_MAX) for name in cpu_s),
    ]


def list_run_figures(state: ClusterState, seconds: float, stopped_at: float) -> list[Figure]:
    jobs = (*state.jobs.finished.values(), *state.jobs.active.values())
    runs = sorted((job for job in jobs if job.kind == "training"), key=lambda job: job.queued_at)
    runs = [run for run in runs if run.queued_at < stopped_at - LATE_S]
    # A run is due an interval after the previous one was queued, or when that one ends.
    queue_delays = [
        later.queued_at - max(earlier.queued_at + RUN_INTERVAL_S, earlier.ended_at) for earlier, later in pairwise(runs)
    ]
    start_delays = [(run.started_at or stopped_at) - run.queued_at for run in runs]
    return [
        Figure("runs", len(runs), least=seconds // (RUN_INTERVAL_S + LATE_S)),
        Figure("runs that succeeded", sum(run.status is JobStatus.SUCCEEDED for run in runs), least=len(runs) - 1),
        Figure("longest delay of a due run until it is queued, s", max(queue_delays, default=0), most=LATE_S),
        Figure("longest time from queueing a run to its start, s", max(start_delays, default=0), most=LATE_S),
        Figure("honest guests withdrawn", len(state.withdrawals), most=0),
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--minutes", type=float, default=20.0)
    options = parser.parse_args()
    folder = options.folder.absolute()
    folder.mkdir(parents=True)
    seconds = 60 * options.minutes

    cluster = start_nodes(folder)
    try:
        add_guests(cluster)
        figures = play(cluster, seconds)
        stopped_at = time()
    finally:
        cluster.end()
    state, _, _ = read_stopped_node_state(NodeFolder(folder / OWNER))
    figures += list_run_figures(state, seconds, stopped_at)
    print(*figures, sep="\n")
    return int(not all(figure.is_met for figure in figures))


if __name__ == "__main__":
    sys.exit(main())
