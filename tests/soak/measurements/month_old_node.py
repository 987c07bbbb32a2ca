"""A real node whose state is that of many machines after a month: its start, `/status`, and its longest pauses.

python -m tests.soak.measurements.month_old_node FOLDER MACHINES

The log after the snapshot is as long as it gets, so the start replays the most. The node then leads. Some jobs
are cancelled, which makes a snapshot due, while `/health` is asked 100 times a second. `/status` is built at most once
a second: `new_status_ms` is the delay of a request that has to wait for that.
"""

import argparse
import asyncio
import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from time import monotonic, sleep, time

from benchmarks.node_process import NodeProcess, load_of_machine, running_node
from managers.log.disk import DiskFolder
from managers.log.durable_log import DurableLog
from managers.log.local_consensus import LogWriteLimits
from managers.machine.node_folder import NodeFolder
from managers.state.commands import CommandEnvelope, ReportSelfplayCount, encode
from managers.state.records.learners import SelfplayCount
from managers.state.state_machine import StateMachine
from p2p.transport.client.unix_socket import request_json
from tests.sim.month_state import month_state
from tests.support.builders.cluster_state import GAME

SETTINGS = {"games": f"[{GAME}]", "node.disable_local_tasks": "true", "jobs.lease_seconds": "3600"}
SNAPSHOTS = "snapshot-*"
ROOM = 20  # commands until the next snapshot
WATCHED_S = 15.0


def write_state(folder: Path, machines: int) -> list[str]:
    """Write a snapshot, and counts of games after it; return the running jobs."""
    state, log = month_state(machines, time()), DurableLog(DiskFolder(folder))
    nodes, last = list(state.members), SelfplayCount(games=10**7, rows=6 * 10**8)

    def count(number: int) -> bytes:
        more = last.model_copy(update={"games": last.games + number})
        body = ReportSelfplayCount(game=GAME, node=nodes[number % machines], count=more)
        return encode(CommandEnvelope(client="counts", sequence=number, at=state.now, body=body))

    log.recover()
    log.append([count(1)])
    log.compact(StateMachine().dump(state))
    log.append([count(number) for number in range(1, LogWriteLimits().compact_records - ROOM)])
    log.close()
    return list(state.jobs.active)


def delays_ms(node: NodeProcess, path: str, seconds: float, pause_s: float) -> list[float]:
    """How long a node needs for each answer, when it is asked again and again for a while."""
    found, until = [], monotonic() + seconds
    while (began := monotonic()) < until:
        node.get(path)
        found.append(round(1000 * (monotonic() - began), 1))
        sleep(pause_s)
    return found


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("machines", type=int)
    wish = parser.parse_args()
    log = NodeFolder(wish.folder / "node").log
    log.mkdir(parents=True)
    jobs = write_state(log, wish.machines)
    before, began = {*log.glob(SNAPSHOTS)}, monotonic()
    with running_node(wish.folder, SETTINGS) as node, ThreadPoolExecutor(1) as beside:
        row: dict[str, object] = {"start_s": round(monotonic() - began, 1)}
        row["new_status_ms"] = median(delays_ms(node, "/status", WATCHED_S, 1.1))
        row["status_ms"] = median(delays_ms(node, "/status", WATCHED_S, 0.1))
        assert {*log.glob(SNAPSHOTS)} == before
        pauses = beside.submit(delays_ms, node, "/health", WATCHED_S, 0.01)
        for job in jobs[:ROOM]:
            asyncio.run(request_json(wish.folder / "node", "POST", f"/admin/jobs/{job}/cancel", {}))
            sleep(WATCHED_S / ROOM / 4)
        row |= {"health_ms": median(pauses.result()), "longest_ms": sorted(pauses.result())[-3:]}
        assert {*log.glob(SNAPSHOTS)} > before
    print(json.dumps(row | load_of_machine()))


if __name__ == "__main__":
    main()
