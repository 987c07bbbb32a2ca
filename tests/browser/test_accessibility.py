"""axe-core finds no serious barrier in any view, light or dark."""

import sys
from pathlib import Path

from tests.browser.chromium import Page
from tests.browser.server import FakeDashboardApi
from tests.browser.test_dashboard import ONE_BOARD, browse, go
from tests.support.system.skips import NPM_TOOLS, skip_missing

AXE = Path(sys.executable).parent / "axe.min.js"  # tests/get_axe.sh puts it there
FOUND = """axe.run(document, { resultTypes: ['violations'], runOnly: RULES }).then(({ violations }) => violations
  .filter(({ impact }) => impact === 'serious' || impact === 'critical')
  .map(({ id, nodes }) => `${id}: ${nodes.slice(0, 3).map(it => it.html.slice(0, 200)).join(' ')}`))"""
COLOURS = "['color-contrast']"  # the theme changes nothing else


async def check_accessibility(page: Page) -> None:
    """Check the page as it is now. The test below reports it if axe-core is missing."""
    if AXE.exists():
        if not await page.js("'axe' in window"):
            await page.js(AXE.read_text())
        assert await page.js(FOUND.replace("RULES", "undefined")) == []


def test_no_view_has_a_serious_barrier():
    if not AXE.exists():
        skip_missing("axe-core", NPM_TOOLS)

    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        await page.look(1280)
        await page.open(prepared.url)
        await page.js(AXE.read_text())
        wrong = {}
        for place in ONE_BOARD:
            await go(page, place)
            for dark in (False, True):
                await page.look(1280, dark=dark)
                if found := await page.js(FOUND.replace("RULES", COLOURS if dark else "undefined")):
                    wrong[f"{place}, {'dark' if dark else 'light'}"] = found
        assert wrong == {}
        await page.js("document.querySelector('h1').outerHTML = '<img src=\"dashboard/mark.svg\">'")
        assert "image-alt" in str(await page.js(FOUND.replace("RULES", "['image-alt']"))), "a planted barrier is found"

    browse(use)
