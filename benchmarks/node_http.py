"""Measures how fast a node answers HTTP requests while its cores are busy, against a bare server; prints JSON.

    python -m benchmarks.node_http [--seconds 30] [--clients 200] [--busy selfplay|loops] [--paths /status]

A real node runs in an empty folder. `--busy selfplay` loads the cores with the node's own jobs (the heuristic against
itself, one per core); `--busy loops` runs a busy loop per core with the priority of a job, for shared machines.
`--clients` connections request `/status` once a second each, or one of several `--paths`, as open dashboards do with
/status,/advice,/models,/jobs; one more requests `/health` ten times a second. Latency is counted from the moment at
which a request is due, so it includes the wait for the previous answer and any delay of the client. For comparison, a
bare aiohttp server in its own process answers as many bytes, right after the node and under the same load;
`health_p99_ratio` is the latency of the node divided by that of the bare server. `jobs_keep` is the share of the cores
that answering leaves to the jobs.
"""

import argparse
import asyncio
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from time import monotonic, sleep

import numpy as np
import psutil
from aiohttp import web
from aiohttp.typedefs import Handler

from benchmarks.node_process import Connection, NodeProcess, cpu_s, load_of_machine, running_node
from ringrift_core.commands.bench.engine import cpu_name
from ringrift_core.errors import RulesError
from ringrift_core.system.resources import usable_cores

HEALTH = "/health"
ASKED_EVERY_S = 1.0
HEALTH_EVERY_S = 0.1
PLAYING_S = 300.0  # until jobs play: the first one compiles the kernels
QUIET_S = 10.0  # time without requests, to measure the node's own CPU use
BARE = "--bare"
LOOP = "import os; os.nice(10)\nwhile True: pass"  # nice as a job is
SELFPLAY = {"selfplay.bootstrap_games": "10000000", "selfplay.minutes_per_job": "60"}
IDLE = {"node.disable_local_tasks": "true"}


@dataclass(slots=True)
class Latencies:
    """The latencies of one kind of request."""

    took_s: list[float] = field(default_factory=list)
    errors: int = 0

    def figures(self) -> dict[str, float]:
        """Quantiles in milliseconds; RulesError without any answer."""
        if not self.took_s:
            raise RulesError(f"nothing was answered, {self.errors} questions failed")
        middle, late, last = 1000 * np.quantile(self.took_s, (0.5, 0.99, 1.0))
        return {
            "answers": len(self.took_s),
            "errors": self.errors,
            "p50_ms": round(middle, 2),
            "p99_ms": round(late, 1),
            "max_ms": round(last, 1),
        }


async def ask_regularly(port: int, number: int, path: str, every_s: float, begin: float, end: float) -> Latencies:
    """Send requests at regular intervals over one connection, which is reopened after an error."""
    times = Latencies()
    connection = await Connection.open(port, number)
    due = begin
    while due < end:
        await asyncio.sleep(max(0.0, due - monotonic()))
        try:
            status, _ = await connection.ask(path)
            times.took_s.append(monotonic() - due)
            times.errors += status != 200
        except OSError, TimeoutError:
            times.errors += 1
            connection.abort()
            connection = await Connection.open(port, number)
        due += every_s
    connection.abort()
    return times


async def run_clients(port: int, clients: int, paths: Sequence[str], seconds: float) -> dict[str, Latencies]:
    """Send all requests of one run; return the latencies of `/health` and of all others."""
    begin = monotonic() + 1.0 + clients / 200  # time to open the connections
    end = begin + seconds
    others = (
        ask_regularly(
            port, number, paths[number % len(paths)], ASKED_EVERY_S, begin + ASKED_EVERY_S * number / clients, end
        )
        for number in range(clients)
    )
    health, *per_client = await asyncio.gather(
        ask_regularly(port, clients, HEALTH, HEALTH_EVERY_S, begin, end), *others
    )
    combined = Latencies(
        [latency_s for times in per_client for latency_s in times.took_s], sum(times.errors for times in per_client)
    )
    return {"health": health, "others": combined}


def measured(
    process: psutil.Process, port: int, clients: int, paths: Sequence[str], seconds: float
) -> dict[str, dict[str, float]]:
    """Measure the latencies of a server and the CPU time that its process used."""
    before = cpu_s(process), monotonic()
    latencies = asyncio.run(run_clients(port, clients, paths, seconds))
    share = (cpu_s(process) - before[0]) / (monotonic() - before[1])
    return {**{path: times.figures() for path, times in latencies.items()}, "cpu": {"cores": round(share, 3)}}


# ---- what keeps the cores busy ----


@contextmanager
def busy_loops(count: int) -> Iterator[list[psutil.Process]]:
    """Run so many busy loops until the block ends."""
    loops = [subprocess.Popen([sys.executable, "-c", LOOP]) for _ in range(count)]  # noqa: S603 - ours
    try:
        yield [psutil.Process(loop.pid) for loop in loops]
    finally:
        for loop in loops:
            loop.kill()
            loop.wait()


@contextmanager
def playing(node: NodeProcess) -> Iterator[list[psutil.Process]]:
    """Wait until the jobs of a node play, and yield their processes."""
    until = monotonic() + PLAYING_S
    while not any(job["progress"] for job in json.loads(node.get("/jobs?status=running"))["jobs"]):
        if monotonic() > until:
            raise RulesError(f"no job plays after {PLAYING_S:g} s")
        sleep(0.5)
    yield node.process.children(recursive=True)


# ---- the bare server ----


def serve_bare(sizes: Mapping[str, int]) -> None:
    """Run a server that gives so many bytes for each path; it prints its port and runs until it is killed."""

    async def run() -> None:
        app = web.Application()
        for path, size in sizes.items():
            app.router.add_get(path, _constant(bytes(size)))
        runner = web.AppRunner(app, access_log=None)
        await runner.setup()
        site = web.TCPSite(runner, "127.0.0.1", 0, backlog=1024)
        await site.start()
        print(runner.addresses[0][1], flush=True)
        await asyncio.Event().wait()

    asyncio.run(run())


def _constant(content: bytes) -> Handler:
    async def answer(_request: web.Request) -> web.Response:
        return web.Response(body=content, content_type="application/json")

    return answer


@contextmanager
def bare_server(sizes: Mapping[str, int]) -> Iterator[tuple[psutil.Process, int]]:
    """Run `serve_bare` in a process until the block ends; yield the process and its port."""
    words = [sys.executable, "-m", "benchmarks.node_http", BARE, json.dumps(sizes)]
    root = Path(__file__).parent.parent
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True, cwd=root) as process:  # noqa: S603 - ours
        try:
            assert process.stdout is not None
            yield psutil.Process(process.pid), int(process.stdout.readline())
        finally:
            process.kill()


def run(seconds: float, clients: int, busy: str, paths: Sequence[str]) -> dict[str, object]:
    """Measure the node and the bare server under the same load."""
    cores = usable_cores()
    settings = SELFPLAY if busy == "selfplay" else IDLE
    with (
        tempfile.TemporaryDirectory(prefix="ringrift-bench-") as name,
        running_node(Path(name), settings) as node,
        playing(node) if busy == "selfplay" else busy_loops(cores) as burners,
    ):
        used = cpu_s(node.process)
        sleep(QUIET_S)
        alone = (cpu_s(node.process) - used) / QUIET_S  # cores
        sizes = {path: len(node.get(path)) for path in (HEALTH, *paths)}
        began = monotonic()
        before = sum(map(cpu_s, burners))
        results = measured(node.process, node.port, clients, paths, seconds)
        with bare_server(sizes) as (process, port):
            bound = measured(process, port, clients, paths, seconds)
        burnt = (sum(map(cpu_s, burners)) - before) / (monotonic() - began)
        lag_s = node.metric("event_loop_lag_seconds")
    kept = 1 - (results["cpu"]["cores"] - alone) / cores
    return {
        "clients": clients, "seconds": seconds, "busy": busy, "busy_cores": round(burnt, 2),
        "jobs_keep": round(kept, 3), "bytes": sizes,
        "node": results, "node_lag_ms": round(1000 * lag_s, 1), "bare": bound,
        "health_p99_ratio": round(results["health"]["p99_ms"] / bound["health"]["p99_ms"], 2),
    }  # fmt: skip


def main() -> None:
    """Print the figures of one machine."""
    if BARE in sys.argv[1:2]:
        serve_bare(json.loads(sys.argv[2]))
        return
    parser = argparse.ArgumentParser()
    parser.add_argument("--seconds", type=float, default=30.0)
    parser.add_argument("--clients", type=int, default=200)
    parser.add_argument("--busy", choices=("selfplay", "loops"), default="selfplay")
    parser.add_argument("--paths", default="/status")
    options = parser.parse_args()
    report = run(options.seconds, options.clients, options.busy, options.paths.split(","))
    print(json.dumps({**report, "cpu": cpu_name(), **load_of_machine()}, indent=1))


if __name__ == "__main__":
    main()
