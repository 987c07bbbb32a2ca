"""The dashboard of a real cluster in real Chromium: what it promises, as figures.

    python -m tests.soak.dashboard_cluster FOLDER

Three nodes learn with tiny settings. The page is that of a node that does not lead; it is loaded once and then shows a
job that goes on, a promotion that nobody asked for, and the cluster without its leader, which is killed. Changes are
refused without the admin token and made with it. One line of JSON; exit code 1 for a fault.
"""

import argparse
import asyncio
import json
import os
import secrets
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path
from time import monotonic, time
from typing import Any

import psutil

from managers.machine.node_folder import NodeFolder
from tests.browser.chromium import Page, chromium
from tests.e2e.programs.loop_process import GAME
from tests.killer.cluster import learning_settings
from tests.support.nodes.process_cluster import JsonResponse, ProcessCluster, is_converged
from tests.support.system.waiting import DEADLINE_S
from tests.tidy import ROOT
from tests.unit.registry.nets import saved_net

NAMES = "abc"
VIEWS = ("overview", "machines", "jobs", "models", "games", "events")
WIDTHS = (390, 768, 1280, 1920)
TOKEN = secrets.token_hex(16)
FIRST_S = 1.0  # limit for the CPU time of the first sentence
GOES_ON_S = 5.0  # limit for the page after the kill
PROMOTION_S = 420.0  # for the first champion on a busy machine
REFUSED = "Failed to load resource: the server responded"  # how Chromium notes a refusal, which the page then explains
# Notes when the first sentence appears, and drops all timers but the short ones with which Preact runs its effects.
WATCH_WITHOUT_TIMERS = """for (const name of ['setTimeout', 'setInterval']) {
  const start = window[name];
  window[name] = (work, ms = 0) => (ms < 100 ? start(work, ms) : 0);
}
new MutationObserver(() => {
  const text = document.querySelector('main h1')?.innerText;
  if (text && !window.firstMs) window.firstMs = performance.now();
}).observe(document, { childList: true, subtree: true, characterData: true })"""
PROGRESS = "[...document.querySelectorAll('.jobs .wy')].map(it => it.innerText).join('|')"
SHOWN = "document.querySelector('.game .big a')?.innerText"  # the champion on the overview
BUTTON = "[...document.querySelectorAll('WHERE button')].find(it => /TEXT/.test(it.innerText) && !it.disabled)"
PROMOTE = """fetch('/admin/promote', { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: `BODY` })
  .then(answer => answer.status)"""


class DashboardSession:
    """A person before the page of one node of a cluster."""

    def __init__(self, cluster: ProcessCluster, page: Page, node: str) -> None:
        self.cluster = cluster
        self.page = page
        self.node = node
        self.figures: dict[str, object] = {}
        self.faults: list[str] = []

    async def until(self, expression: str, limit_s: float) -> float:
        """Wait until an expression is true on the page; the seconds that took. After the limit it is a fault."""
        began = monotonic()
        while not await self.page.js(expression):
            if monotonic() - began > limit_s:
                self.faults.append(f"not within {limit_s:g} s: {expression}")
                break
            await asyncio.sleep(0.02)
        return round(monotonic() - began, 2)

    async def go(self, view: str) -> None:
        """Open a view as a person does."""
        await self.page.click(f"document.querySelector('nav a[href=\"#{view}\"]')")
        await self.page.until(f"document.querySelector('nav [aria-current]')?.hash === '#{view}'")
        await self.page.until("document.querySelector('main h1') && !document.querySelector('[aria-busy]')")

    def limit(self, name: str, value_s: float, limit_s: float) -> None:
        """Enter a figure that has a limit."""
        self.figures[name] = value_s
        if value_s > limit_s:
            self.faults.append(f"{name} is {value_s}, the limit is {limit_s:g}")

    # ---- what is promised ----

    async def opens(self) -> None:
        """With an empty cache, the first sentence waits for no timer, and costs the page and the node little CPU time.

        The time on the clock is only reported, because it includes the wait for the host's cores.
        """
        url = f"http://127.0.0.1:{self.cluster.ports[self.node]}/dashboard"
        node = psutil.Process(self.cluster.processes[self.node].pid)
        watch = await self.page.call("Page.addScriptToEvaluateOnNewDocument", source=WATCH_WITHOUT_TIMERS)
        await self.page.call("Performance.enable", timeDomain="threadTicks")
        node_before_s = cpu_s(node)
        async with asyncio.timeout(DEADLINE_S):
            await self.page.open(url)
            first_ms = await self.page.until("window.firstMs")
        node_s = cpu_s(node) - node_before_s
        metrics = (await self.page.call("Performance.getMetrics"))["metrics"]
        page_s = next(metric["value"] for metric in metrics if metric["name"] == "TaskDuration")
        self.limit("first_sentence_cpu_s", round(node_s + page_s, 2), FIRST_S)
        self.figures["first_sentence_s"] = round(float(str(first_ms)) / 1000, 2)

        await self.page.call("Page.removeScriptToEvaluateOnNewDocument", identifier=watch["identifier"])
        await self.page.open(url)
        await self.page.js("window.isSame = true")  # gone after a reload

    async def shows_a_job_moving(self) -> None:
        """How far a job is changes on the page by itself."""
        await self.go("jobs")
        await self.until(f"/\\d/.test({PROGRESS})", 60)
        self.figures["job_moved_s"] = await self.next_progress()

    async def next_progress(self) -> float:
        """Seconds until the page shows that a job has gone on, with fresh data."""
        before = json.dumps(await self.page.js(PROGRESS))
        return await self.until(f"{PROGRESS} !== {before} && !document.querySelector('.fresh.old, .banner')", 60)

    async def outlives_the_leader(self) -> None:
        """After a kill -9 of the leader the page goes on, and soon changes are possible again."""
        found = await asyncio.to_thread(self.cluster.until, is_converged)
        leader = str(found[0]["leader_id"])
        assert leader != self.node
        await self.go("jobs")
        self.cluster.kill(leader)
        killed = monotonic()
        await asyncio.to_thread(
            self.cluster.until, lambda found: is_converged(found) and found[0]["leader_id"] != leader
        )
        self.figures["next_leader_s"] = round(monotonic() - killed, 2)
        await self.next_progress()
        self.limit("goes_on_after_kill_s", round(monotonic() - killed, 2), GOES_ON_S)
        await self.go("overview")
        if "No majority" in str(await self.page.js("document.querySelector('.next-step').innerText")):
            self.faults.append("two of three nodes are said to be no majority")
        start(self.cluster, leader)

    async def shows_a_promotion(self) -> None:
        """The next champion appears by itself."""
        await self.go("overview")
        before = champion(await asyncio.to_thread(self.cluster.request, self.node))
        began = monotonic()
        while (now := champion(await asyncio.to_thread(self.cluster.request, self.node))) == before:
            if monotonic() - began > PROMOTION_S:
                self.faults.append(f"no promotion within {PROMOTION_S:g} s")
                return
            await asyncio.sleep(0.2)
        shown = f"{SHOWN} === 'v{now['version']}'"
        await self.until(shown, 30)
        self.figures["promotion_shown_s"] = round(time() - float(now["since"]), 2)

    async def changes_with_a_token_only(self) -> None:
        """Promoting and rolling back: refused without the token or with a wrong one, else done."""
        net = saved_net(self.cluster.folder, 1)
        for name in NAMES:
            models = NodeFolder(self.cluster.folder / name).models
            models.mkdir(exist_ok=True)
            shutil.copy(net.path, models / net.path.name)
        wish = {"model_path": net.path.name, "board_type": "hex8", "num_players": 2, "force": True, "reason": "by hand"}
        promote = PROMOTE.replace("BODY", json.dumps(wish))
        refused = await self.page.js(promote)
        await self.page.click(BUTTON.replace("WHERE", "header").replace("TEXT", "Sign in"))
        await self.types(TOKEN)
        await self.page.until("!document.querySelector('dialog[open]')")
        for _ in range(60):  # 503: the node whose leader was killed is still coming back
            if (accepted := await self.page.js(promote)) != 503:
                break
            await asyncio.sleep(1)
        self.figures["promote"] = [refused, accepted]
        await self.until(
            f"fetch('/status').then(it => it.json()).then(it => it.champions['{GAME}'].sha256 === '{net.sha256}')", 60
        )
        await self.page.click(BUTTON.replace("WHERE", "header").replace("TEXT", "Sign out"))

        await self.go("models")
        await self.page.click(BUTTON.replace("WHERE", "main").replace("TEXT", "^Roll back"))
        await self.page.until("document.querySelector('dialog[open] input[type=password]')")
        await self.types(GAME, "wrong")
        await self.page.until("document.querySelector('dialog .error').innerText")
        self.figures["rollback_refused"] = await self.page.js("document.querySelector('dialog .error').innerText")
        if champion(await asyncio.to_thread(self.cluster.request, self.node))["sha256"] != net.sha256:
            self.faults.append("a wrong token has rolled back")
        await self.page.js("document.querySelector('dialog input[type=password]').select()")
        await self.types(TOKEN)
        self.figures["rollback_s"] = await self.until("!document.querySelector('dialog[open]')", 30)
        await self.until(  # a node that follows hears of it a moment later
            f"fetch('/status').then(it => it.json()).then(it => it.champions['{GAME}'].sha256 !== '{net.sha256}')", 10
        )
        if [refused, accepted] != [401, 202]:
            self.faults.append(f"a promotion was answered with {refused} without the token, {accepted} with it")

    async def types(self, *fields: str) -> None:
        """Fill the fields of the dialog, one after the other, and send it."""
        await self.page.until("document.activeElement.closest('dialog[open]')")
        for number, text in enumerate(fields):
            await self.page.press(*(("Tab",) if number else ()), *text)
        await self.page.press("Enter")

    async def fits(self) -> None:
        """No view scrolls sideways."""
        for view in VIEWS:
            await self.page.look(1280)
            await self.go(view)
            for width in WIDTHS:
                await self.page.look(width)
                if (wide := await self.page.js("document.documentElement.scrollWidth")) != width:
                    self.faults.append(f"{view} is {wide} px wide in a window of {width}")

    def ends(self) -> JsonResponse:
        """All figures and faults."""
        refusals = sorted({it.split("/", 3)[-1] for it in self.page.errors if it.startswith(REFUSED)})
        self.faults += [it for it in self.page.errors if not it.startswith(REFUSED)]
        return {**self.figures, "refused_requests": refusals, "faults": self.faults}


def cpu_s(process: psutil.Process) -> float:
    """The CPU time of a process so far, without that of its children."""
    times = process.cpu_times()
    return times.user + times.system


def champion(status: JsonResponse) -> dict[str, Any]:
    """The champion that a node knows; {} if there is none."""
    champions: Any = status.get("champions") or {}
    games: Any = status.get("games") or ()
    return next((it["champion"] for it in games if it["game"] in champions and it["champion"]), {})


def start(cluster: ProcessCluster, name: str) -> None:
    """Start a node that learns and takes changes with the token only."""
    path = os.pathsep.join((str(ROOT), os.environ.get("PYTHONPATH", "")))
    cluster.start(name, NAMES.replace(name, ""), environment={"PYTHONPATH": path, "RINGRIFT_ADMIN_TOKEN": TOKEN})


def three(found: Sequence[JsonResponse]) -> bool:
    """Whether all are together."""
    return len(found) == len(NAMES) and is_converged(found) and found[0]["voters"] == [*NAMES]


async def run(folder: Path) -> JsonResponse:
    """The whole visit."""
    cluster = ProcessCluster(folder, NAMES, learning_settings(), ("-m", "tests.soak.programs.easy_gate_node"))
    try:
        for name in NAMES:
            start(cluster, name)
        leader = (await asyncio.to_thread(cluster.until, three))[0]["leader_id"]
        async with chromium(folder / "profile") as page:
            visit = DashboardSession(cluster, page, next(name for name in NAMES if name != leader))
            await page.look(1280)
            await visit.opens()
            for step in (
                visit.shows_a_job_moving, visit.shows_a_promotion, visit.outlives_the_leader,
                visit.changes_with_a_token_only, visit.fits,
            ):  # fmt: skip
                try:
                    await step()
                except AssertionError as error:
                    visit.faults.append(f"{step.__name__}: {str(error)[:1000]}")
            if not await page.js("window.isSame"):
                visit.faults.append("the page was loaded anew")
            return visit.ends()
    finally:
        cluster.end()


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description="Visits the dashboard of a cluster that learns and loses its leader.")
    parser.add_argument("folder", type=Path)
    folder = parser.parse_args().folder
    folder.mkdir(parents=True)
    found = asyncio.run(run(folder))
    print(json.dumps(found), flush=True)
    return 1 if found["faults"] else 0


if __name__ == "__main__":
    sys.exit(main())
