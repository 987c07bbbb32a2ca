"""What the page itself costs in real Chromium, with prepared answers.

    python -m tests.soak.dashboard_page [--machines 1000] [--events 3600]

One line of JSON: milliseconds of script, style and layout for each redraw of the view of all machines after new data;
then the memory and the elements of the page before and after an hour of events, one a second, sent thirty times as
fast, in the overview and in the list of events.
"""

import argparse
import asyncio
import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.browser.chromium import Page, chromium
from tests.browser.fake_cluster import FakeCluster
from tests.browser.server import FakeDashboardApi, fake_server
from tests.browser.test_dashboard import go

WORK = ("ScriptDuration", "LayoutDuration", "RecalcStyleDuration")  # what a redraw consists of, in seconds
REDRAWS = 20
FASTER = 30.0  # than an event a second
SETTLED_S = 5.0


async def metrics(page: Page) -> dict[str, float]:
    """The counters of the page."""
    return {it["name"]: it["value"] for it in (await page.call("Performance.getMetrics"))["metrics"]}


async def redraw_ms(page: Page, prepared: FakeDashboardApi) -> float:
    """The mean of some redraws after the first."""
    await go(page, "machines")
    prepared.events_per_s = 2.0  # after each the page asks again
    await asyncio.sleep(SETTLED_S)
    before, count = await metrics(page), prepared.answered["/nodes"]
    while prepared.answered["/nodes"] < count + REDRAWS:  # noqa: ASYNC110 - a browser does it
        await asyncio.sleep(0.1)
    after, redraws = await metrics(page), prepared.answered["/nodes"] - count
    prepared.events_per_s = 0.0
    return round(1000 * sum(after[name] - before[name] for name in WORK) / redraws, 1)


async def held(page: Page) -> dict[str, int]:
    """What the page holds after all garbage is collected."""
    await asyncio.sleep(SETTLED_S)
    await page.call("HeapProfiler.collectGarbage")
    counters = await metrics(page)
    return {"kilobytes": round(counters["JSHeapUsedSize"] / 1000), "elements": round(counters["Nodes"])}


async def run(machines: int, events: int) -> dict[str, object]:
    """All figures."""
    with TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        async with fake_server(Path(folder)) as prepared, chromium(Path(folder) / "profile") as page:
            prepared.cluster = FakeCluster(machines=machines)
            await page.call("Performance.enable")
            await page.look(1280)
            await page.open(prepared.url)
            found: dict[str, object] = {"machines": machines, "redraw_ms": await redraw_ms(page, prepared)}
            for view in ("overview", "events"):
                await go(page, view)
                found[f"{view}_before"] = await held(page)
                prepared.events_per_s = FASTER
                await asyncio.sleep(events / FASTER)
                prepared.events_per_s = 0.0
                found[f"{view}_after"] = await held(page)
            return {**found, "events": prepared.cluster.happened, "errors": page.errors}


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--machines", type=int, default=1000)
    parser.add_argument("--events", type=int, default=3600, help="in each of the two views")
    wish = parser.parse_args()
    found = asyncio.run(run(wish.machines, wish.events))
    print(json.dumps(found))
    return bool(found["errors"])


if __name__ == "__main__":
    sys.exit(main())
