"""A report (`ringrift report`) in a real browser, opened from the disk."""

import asyncio
from pathlib import Path
from tempfile import TemporaryDirectory

from p2p.cli.report.command import BYTES_MAX, report
from tests.browser.chromium import Page
from tests.browser.fake_cluster import FakeCluster
from tests.browser.server import FakeDashboardApi
from tests.browser.test_dashboard import browse, go

STRANGER = "</script><script>document.title='harmed'</script><img src=x onerror=\"document.title='harmed'\">"
PLACES = {
    "overview": "Strength", "machines": "machines are", "jobs": "Waiting", "jobs/training-square8_2p-t1": "Loss",
    "models/square8_2p/curves": "Policy loss", "models": "Lineage", "events": "Since", "games": "Before search",
}  # fmt: skip
CHANGES = (
    "Halt all jobs|Cancel job|Roll back|Drain|Sign in|Play a game|Play from here|Play against|Learn the game|Puzzles"
    "|Review this game"
)
ASKED = "performance.getEntriesByType('resource').filter(it => !it.name.startsWith('data:')).length"
PLY = "Number(document.querySelector('input[type=range]').value)"
RINGS = "document.querySelectorAll('.board ellipse').length"


def test_a_report_shows_every_view_from_the_disk_without_a_node():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        prepared.cluster = FakeCluster(stranger=STRANGER, games=("hex8_2p", "square8_2p"))
        with TemporaryDirectory() as folder:
            file = Path(folder) / "run.html"
            await asyncio.to_thread(report, file, prepared.url.removesuffix("/dashboard"))
            prepared.is_silent = True
            assert file.stat().st_size < BYTES_MAX
            await page.look(1280)
            await page.open(file.as_uri())
            for place, text in PLACES.items():
                await go(page, place)
                await page.until(f"document.querySelector('main').innerText.includes('{text}')")
                shown = str(await page.js("document.body.innerText"))
                assert not await page.js(f"/{CHANGES}|Not in this report/.test(document.body.innerText)"), shown
            rings = await page.js(RINGS)
            await page.press("ArrowDown", "ArrowDown", "ArrowDown")
            await page.until(f"{PLY} > 2 && {RINGS} > {rings}")
            await page.press("2")
            await page.until(f"document.body.innerText.includes({STRANGER!r})")
            assert "harmed" not in str(await page.js("document.title"))
            assert await page.js(ASKED) == 0

    browse(use)
