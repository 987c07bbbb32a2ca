"""What open dashboards cost the selfplay of the node that they ask, and how fast it answers meanwhile.

python -m tests.soak.dashboard_load FOLDER [--clients 49] [--turns 5] [--seconds 60]

One node plays on all cores. Chromium shows its overview all the time; the requests that the page sends in half a minute
are recorded. In every other turn so many clients send the same requests at the same intervals, each with a stream of
events; instead of the recorded live game they watch the one that goes on now. One more asks for `/health` ten times a
second. Prints the latencies, the decisions per second with and without these clients, their ratio, and the cores that
the node uses without its jobs, as JSON. The clients themselves take cores from selfplay, too, as nowhere else:
`clients_cores`.
"""

import argparse
import asyncio
import json
import sys
from collections.abc import Sequence
from itertools import count
from pathlib import Path
from statistics import median
from time import monotonic, process_time
from urllib.parse import urlsplit

import psutil

from benchmarks.node_http import HEALTH, HEALTH_EVERY_S, Latencies, ask_regularly
from benchmarks.node_process import HERE, Connection, cpu_s
from tests.browser.chromium import Page, chromium
from tests.soak.measurements.broadcast_load import Turn, lines, played_per_s
from tests.support.nodes.process_cluster import ProcessCluster

NODE = "a"
SETTINGS = ("node.disable_local_tasks=false", "selfplay.bootstrap_games=10000000", "selfplay.minutes_per_job=60")
RECORDED_S = 30.0
WARM_S = 20.0  # for selfplay to reach its speed
SETTLED_S = 3.0  # between two turns
ASKED = """performance.getEntriesByType('resource').filter(it => it.initiatorType === 'fetch')
  .map(it => [it.startTime / 1000, it.name])"""
STREAM = f"GET /events HTTP/1.1\r\nHost: {HERE}\r\nAccept: text/event-stream\r\n\r\n"
LIVE = "/games/live"
Request = tuple[float, str]  # seconds since the first one, and a path with its query


async def recorded(page: Page) -> list[Request]:
    """The requests that the open page sends in RECORDED_S."""
    await page.js("performance.clearResourceTimings()")
    await asyncio.sleep(RECORDED_S)
    found = await page.js(ASKED)
    assert isinstance(found, list), found
    assert found, "the page asks nothing"
    first = min(at for at, _ in found)
    return [(at - first, url.partition(urlsplit(url).netloc)[2]) for at, url in found]


async def replay(port: int, number: int, phase: float, requests: Sequence[Request], times: Latencies) -> None:
    """Send the recorded requests again and again, beside a stream of events, until cancelled; not all pages at once."""
    connection, stream = await Connection.open(port, 2 * number), await Connection.open(port, 2 * number + 1)
    reading = asyncio.create_task(_read(stream))
    opened, watched = monotonic(), LIVE
    begin = opened - RECORDED_S * phase
    try:
        for turn in count():
            for at, path in requests:
                due = begin + RECORDED_S * turn + at
                if due < opened:
                    continue
                await asyncio.sleep(due - monotonic())
                status, content = await connection.ask(watched if path.startswith(f"{LIVE}/") else path)
                if path == LIVE:
                    watched = newest(content)
                times.took_s.append(monotonic() - due)
                times.errors += status != 200
    finally:
        reading.cancel()
        connection.abort()
        stream.abort()


def newest(content: bytes) -> str:
    """The path that asks how the first game of a list goes on."""
    rows = json.loads(content)["games"]
    return f"{LIVE}/{rows[0]['id']}?from={rows[0]['plies']}" if rows else LIVE


async def _read(stream: Connection) -> None:
    stream.writer.write(STREAM.encode())
    while await stream.reader.read(1 << 16):
        pass


async def crowd(
    port: int, clients: int, requests: Sequence[Request], seconds: float, times: dict[str, Latencies]
) -> None:
    """Let so many clients ask for some time."""
    others = times["others"]
    asking = [asyncio.create_task(replay(port, it, it / clients, requests, others)) for it in range(clients)]
    began = monotonic()
    health = await ask_regularly(port, 2 * clients, HEALTH, HEALTH_EVERY_S, began, began + seconds)
    times["health"].took_s += health.took_s
    times["health"].errors += health.errors
    for task in asking:
        task.cancel()
    ended = await asyncio.gather(*asking, return_exceptions=True)
    times["others"].errors += sum(not isinstance(it, asyncio.CancelledError) for it in ended)


def answering_s(node: psutil.Process) -> float:
    """CPU time of a node without its jobs."""
    others = [it for it in node.children(recursive=True) if "ringrift_core.jobs" not in it.cmdline()]
    return sum(map(cpu_s, (node, *others)))


async def run(folder: Path, clients: int, turns: int, seconds: float) -> dict[str, object]:
    """All figures."""
    cluster = ProcessCluster(folder, (NODE,))
    cluster.start(NODE, (), *SETTINGS, module=("-m", "benchmarks.load_node"))
    port, node = cluster.ports[NODE], psutil.Process(cluster.processes[NODE].pid)
    found: dict[str, list[tuple[Turn, float]]] = {"without": [], "with": []}
    asking = list[float]()  # cores that the clients use, by turn
    times = {"health": Latencies(), "others": Latencies()}
    try:
        async with chromium(folder / "profile") as page:
            while not lines(folder, (NODE,), "played"):  # noqa: ASYNC110 - another process writes them
                await asyncio.sleep(1.0)
            await page.open(f"http://{HERE}:{port}/dashboard")
            requests = await recorded(page)
            await asyncio.sleep(WARM_S)
            for _ in range(turns):
                for kind, known in found.items():
                    began, used_s, own_s = monotonic(), answering_s(node), process_time()
                    if kind == "with":
                        await crowd(port, clients, requests, seconds, times)
                    else:
                        await asyncio.sleep(seconds)
                    ended = monotonic()
                    known.append(((began, ended), (answering_s(node) - used_s) / (ended - began)))
                    if kind == "with":
                        asking.append((process_time() - own_s) / (ended - began))
                    await asyncio.sleep(SETTLED_S)
            errors = page.errors
    finally:
        cluster.stop(NODE)
    played = lines(folder, (NODE,), "played")
    speeds = {kind: median(played_per_s(played, turn) for turn, _ in known) for kind, known in found.items()}
    return {
        "clients": clients, "requests_per_s": round(clients * len(requests) / RECORDED_S, 1),
        **{name: it.figures() for name, it in times.items()},
        "decisions_per_s": {kind: round(it) for kind, it in speeds.items()},
        "node_cores": {kind: round(median(cores for _, cores in known), 3) for kind, known in found.items()},
        "clients_cores": round(median(asking), 3),
        "selfplay_ratio": round(speeds["with"] / speeds["without"], 3), "page_errors": errors,
    }  # fmt: skip


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description="What open dashboards cost the selfplay of the node that they ask.")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--clients", type=int, default=49)
    parser.add_argument("--turns", type=int, default=5, help="of each kind")
    parser.add_argument("--seconds", type=float, default=60.0)
    wish = parser.parse_args()
    wish.folder.mkdir(parents=True)
    print(json.dumps(asyncio.run(run(wish.folder.absolute(), wish.clients, wish.turns, wish.seconds)), indent=1))
    return 0


if __name__ == "__main__":
    sys.exit(main())
