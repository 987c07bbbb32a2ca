"""Watches fresh demos in real Chromium, from the first answer to the champion.

    python -m tests.soak.first_minutes FOLDER [--runs 10] [--compiled]

Each run starts the cluster of `make demo` in a terminal of its own, with an empty kernel cache unless `--compiled` is
given, and prints one line of JSON. The folder gets the clusters, pictures of the page and every forecast. Exit code 1
if the page stood still or had no game for too long, the nodes disagreed, a bar went back, the page cost too much, or
fewer than half of the first forecasts held.
"""

import argparse
import asyncio
import json
import os
import pty
import signal
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import asdict, dataclass, field
from itertools import groupby, pairwise
from pathlib import Path

import aiohttp

from p2p.local_cluster.launch_plan import plan_nodes
from p2p.membership.liveness.heartbeat_sender import BEATS_PER_LEASE
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.settings_sections import JobSettings
from tests.browser.chromium import Page, chromium
from tests.support.system.ports import free_port

BIN = Path(sys.executable).parent
NODES = 3
POLL_S = 2.0
RUN_S = 3600.0
STAY_S = 30.0  # that the cluster is watched after its champion
MOVES_S, REPLAY_S = 60.0, 90.0
APART = 0.2  # by which the forecasts of the nodes may differ
# For how long they may differ by more: a job's news takes one heartbeat to the leader, and one more to the other nodes.
APART_S = 2 * JobSettings().lease_seconds / BEATS_PER_LEASE
SOON_S = 20.0  # a forecast below this is not compared
BYTES_MAX, REQUESTS_PER_S = 200_000, 2.0
READY = b"Your champion is ready"
PROGRESS = "document.querySelector('.next')?.innerText ?? ''"
BYTES = "performance.getEntries().reduce((sum, it) => sum + (it.transferSize ?? 0), 0)"
REQUESTS = "performance.getEntriesByType('resource').length"


@dataclass
class DemoRun:
    """What was seen of one demo; times are seconds since its start."""

    answered_s: float | None = None
    moved_s: float | None = None
    first_game_s: float | None = None
    replayed_s: float | None = None
    champion_s: float | None = None
    page_bytes: int = 0  # the larger of a first visit at the start and one after the champion
    requests_per_s: float = 0.0  # in the busiest minute
    stayed: bool = False
    exit_code: int | None = None
    report_code: int | None = None
    errors: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class NodeSample:
    """What one node showed at one moment."""

    at_s: float
    step: int
    share: float | None
    verdict: tuple[float | None, ...]  # low, likely and high seconds from then
    text: str


@asynccontextmanager
async def demo(folder: Path, port: int, run: DemoRun, *, compiled: bool) -> AsyncIterator[bytearray]:
    """The demo in a terminal, and what it has printed; Ctrl-C stops it when the block ends."""
    command = ["up", "--nodes", str(NODES), "--profile", "demo", "--until-champion", "--stay", "--plain"]
    command += ["--data-dir", str(folder / "demo"), "--port", str(port)]
    command += ["--set", "node.metrics_port=0", "--set", "node.health_port=0"]
    cache = {} if compiled else {"RINGRIFT_CACHE_DIR": str(folder / "cache")}
    (reader, terminal), printed, loop = pty.openpty(), bytearray(), asyncio.get_running_loop()
    loop.add_reader(reader, lambda: printed.extend(os.read(reader, 1 << 16)))
    process = await asyncio.create_subprocess_exec(
        BIN / "ringrift-p2p", *command, stdout=terminal, stderr=terminal, env={**os.environ, **cache}
    )
    try:
        yield printed
    finally:
        with suppress(ProcessLookupError):
            process.send_signal(signal.SIGINT)
        run.exit_code = await process.wait()
        loop.remove_reader(reader)
        os.close(reader)
        os.close(terminal)
        (folder / "terminal.log").write_bytes(printed)


class DemoWatcher:
    """Asks the nodes and looks at the page of the first one."""

    def __init__(self, folder: Path, urls: list[str], http: aiohttp.ClientSession, page: Page, run: DemoRun) -> None:
        self._folder, self._urls, self._http, self._page, self._run = folder, urls, http, page, run
        self._began = time.monotonic()
        self._first_text = ""
        self._requests: list[tuple[float, int]] = []  # seconds, and how many the page had made
        self.looks: list[list[NodeSample]] = []  # of all nodes, whenever all answered

    @property
    def now_s(self) -> float:
        return round(time.monotonic() - self._began, 1)

    async def get(self, url: str) -> dict | None:
        with suppress(aiohttp.ClientError, TimeoutError):
            async with self._http.get(url) as answer:
                return await answer.json() if answer.status == 200 else None
        return None

    async def look(self) -> None:
        run, statuses = self._run, await asyncio.gather(*(self.get(f"{url}/status") for url in self._urls))
        if statuses[0] is None:
            return
        at_s, games = self.now_s, [it["games"][0] for it in statuses if it is not None and "games" in it]
        run.answered_s = run.answered_s or at_s
        if "games" not in statuses[0]:  # it is still looking for the others
            return
        if not run.page_bytes:
            await self.visit()
        text = str(await self._page.js(PROGRESS))
        self._first_text = self._first_text or text
        run.moved_s = run.moved_s or (self.now_s if text and text != self._first_text else None)
        run.first_game_s = run.first_game_s or (
            at_s if any(it["games"] + it["unsaved_games"] for it in games) else None
        )
        run.champion_s = run.champion_s or (at_s if any(it["champion"] for it in games) else None)
        if run.first_game_s and not run.replayed_s:
            await self.replay()
        self._count_requests(int(await self._page.js(REQUESTS)))
        if len(games) == NODES and not run.champion_s:
            self.looks.append([look_of(at_s, it) for it in games])
        if len(self.looks) % 15 == 5:
            await self.picture(f"{at_s:04.0f}")

    async def visit(self) -> None:
        """Open the page with an empty cache."""
        await self._page.call("Network.clearBrowserCache")
        await self._page.open(f"{self._urls[0]}/dashboard")
        await self._page.js("performance.setResourceTimingBufferSize(1e6)")
        await self._page.until("document.querySelector('.curves')")
        await asyncio.sleep(POLL_S)  # for the scripts of the other views
        self._run.page_bytes = max(self._run.page_bytes, int(await self._page.js(BYTES)))
        self._requests = []

    async def replay(self) -> None:
        """Open the latest recorded game on the page, once a node can replay it."""
        rows = (await self.get(f"{self._urls[0]}/games?limit=1") or {}).get("games")
        if rows and await self.get(f"{self._urls[0]}/games/{rows[0]['id']}"):
            await self._page.js(f"location.hash = 'games/{rows[0]['id']}/20'")
            await self._page.until("document.querySelector('.middle .board')")
            self._run.replayed_s, self._requests = self.now_s, []
            await self._page.js("location.hash = 'overview'")

    async def picture(self, name: str) -> None:
        (self._folder / f"{name}.png").write_bytes(await self._page.picture())

    def save(self) -> None:
        """Keep what was seen so far, also for a run that does not finish."""
        seen = {**asdict(self._run), "looks": [list(map(asdict, it)) for it in self.looks]}
        (self._folder / "seen.json").write_text(json.dumps(seen))

    def _count_requests(self, count: int) -> None:
        self._requests.append((self.now_s, count))
        if minute := [it for it in self._requests if it[0] <= self.now_s - 60]:
            at_s, before = minute[-1]
            self._run.requests_per_s = max(self._run.requests_per_s, round((count - before) / (self.now_s - at_s), 2))


def look_of(at_s: float, game: dict) -> NodeSample:
    verdict = next((it for it in game["milestones"] if it["what"] == "verdict"), {})
    times = tuple(verdict.get(name) for name in ("in_s_low", "in_s", "in_s_high"))
    return NodeSample(at_s, game["step"]["number"], game["step"]["share"], times, game["step"]["text"])


def forecast_spread(moment: list[NodeSample]) -> float:
    """By how much the nodes' forecasts of the verdict differ, as a share of the latest one."""
    likely_s = [sample.verdict[1] or 0.0 for sample in moment]
    latest_s = max(likely_s)
    return (latest_s - min(likely_s)) / latest_s if latest_s >= SOON_S else 0.0


def longest_disagreement_s(looks: list[list[NodeSample]]) -> float:
    """The longest time for which the nodes' forecasts differed by more than APART at every poll."""
    periods = groupby(looks, key=lambda moment: forecast_spread(moment) > APART)
    disagreements = [list(moments) for is_apart, moments in periods if is_apart]
    return max((round(moments[-1][0].at_s - moments[0][0].at_s, 1) for moments in disagreements), default=0.0)


def forecasts_of(looks: list[list[NodeSample]], champion_s: float) -> dict[str, object]:
    """Whether the nodes agreed, their bars only rose, and the first forecasts of the first candidate held."""
    first = next((looks[:end] for end in range(1, len(looks)) if looks[end][0].step < looks[end - 1][0].step), looks)
    ended_s = champion_s if first is looks else first[-1][0].at_s
    shares = ((a, b) for before, after in pairwise(first) for a, b in zip(before, after, strict=True))
    found: dict[str, object] = {
        "apart_s": longest_disagreement_s(first),
        "most_apart": round(max(map(forecast_spread, first)), 2),
        "bars_back": sum(a.step == b.step and (b.share or 0.0) < (a.share or 0.0) for a, b in shares),
    }
    for name, step, actual_s in (("champion", 0, champion_s), ("verdict", 2, ended_s)):
        look = next(it[0] for it in first if it[0].step >= step and it[0].verdict[0] is not None)
        low, likely_s, high = (round(look.at_s + it) for it in look.verdict)
        found[name] = {"at_s": look.at_s, "range_s": [low, likely_s, high], "actual_s": actual_s}
        found[f"{name}_held"] = low <= actual_s <= high
    return found


async def watch(folder: Path, *, compiled: bool) -> dict:
    """One demo and its figures."""
    await asyncio.to_thread(folder.mkdir, parents=True)
    port, run = free_port(), DemoRun()
    plans = plan_nodes(NodeSettings(port=port), NODES, NODES, many_hosts=sys.platform == "linux", tls=False)
    async with (
        chromium(folder / "profile") as page,
        aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=20)) as http,
        demo(folder, port, run, compiled=compiled) as printed,
        asyncio.timeout(RUN_S),
    ):
        await page.look(1280)
        await page.call("Emulation.setEmulatedMedia", features=[])  # with motion
        watcher = DemoWatcher(folder, [plan.url for plan in plans], http, page, run)
        while READY not in printed or run.champion_s is None:
            await watcher.look()
            watcher.save()
            await asyncio.sleep(POLL_S)
        await asyncio.sleep(STAY_S)
        await watcher.visit()
        await watcher.picture("champion")
        run.stayed = all([await watcher.get(f"{plan.url}/status") for plan in plans])
        run.errors = [it for it in page.errors if "status of 503" not in it and "status of 404" not in it]
    command = ("report", folder / "report.html", "--data-dir", folder / "demo")
    report = await asyncio.create_subprocess_exec(BIN / "ringrift", *command, stdout=asyncio.subprocess.DEVNULL)
    run.report_code = await report.wait()
    return asdict(run) | forecasts_of(watcher.looks, run.champion_s)


def faults_of(found: dict) -> list[str]:
    checks = {
        "the page stood still": found["moved_s"] - found["answered_s"] <= MOVES_S,
        "no game could be replayed": found["replayed_s"] - found["first_game_s"] <= REPLAY_S,
        "the nodes disagreed": found["apart_s"] <= APART_S,
        "a bar went back": not found["bars_back"],
        "the page cost too much": found["page_bytes"] <= BYTES_MAX and found["requests_per_s"] <= REQUESTS_PER_S,
        "the page had errors": not found["errors"],
        "it did not stay, stop and report": found["stayed"] and found["exit_code"] == found["report_code"] == 0,
    }
    return [fault for fault, holds in checks.items() if not holds]


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--runs", type=int, default=10)
    parser.add_argument("--compiled", action="store_true", help="use the kernels that this machine has compiled")
    wish, runs = parser.parse_args(), []
    for number in range(1, wish.runs + 1):
        runs.append(asyncio.run(watch(wish.folder.absolute() / f"run-{number}", compiled=wish.compiled)))
        print(json.dumps({**runs[-1], "faults": faults_of(runs[-1])}), flush=True)
    held = {name: sum(it[f"{name}_held"] for it in runs) for name in ("champion", "verdict")}
    print(json.dumps({"runs": len(runs), "first_forecasts_held": held}))
    return any(map(faults_of, runs)) or 2 * min(held.values()) < len(runs)


if __name__ == "__main__":
    sys.exit(main())
