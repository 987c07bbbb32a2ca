"""The Overview of twelve games answers its three questions at a glance."""

import time

from managers.rental.ledger import RentalPhase
from managers.state.records.learners import Learner
from tests.browser.night_cluster import NightCluster
from tests.browser.test_accessibility import AXE, FOUND
from tests.browser.test_dashboard import TOO_FAINT, browse, go
from tests.browser.test_views import MAIN, shows
from tests.support.builders import nights
from tests.support.system.skips import NPM_TOOLS, skip_missing

GRID = "document.querySelector('.game-grid')"


async def open_night(page, prepared, night):
    prepared.cluster = NightCluster(night)
    await page.open(prepared.url)
    await page.until(f"{GRID}?.children.length === 12")


async def check_layout(page):
    """The grid is below the three answers, and ends on the first screen, or on a phone's second."""
    for width, screens in ((390, 2), (1280, 1)):
        for dark in (False, True):
            await page.look(width, 800, dark=dark)
            assert await page.js(f"{GRID}.getBoundingClientRect().bottom") <= screens * 800
            assert await page.js("document.documentElement.scrollWidth") == width
            assert await page.js(TOO_FAINT) == ""


async def check_spent_budget(page, prepared):
    await open_night(page, prepared, nights.spent_budget(time.time()))
    await check_layout(page)
    await shows(page, "ringrift serve --follow /srv/ringrift")
    await shows(page, "800.0 core-hours reserved so far: 71% selfplay, 8% training, 21% tests.")
    await page.js(AXE.read_text())
    assert await page.js(FOUND.replace("RULES", "undefined")) == []

    await page.click("document.querySelector('.next-step .b')")
    await page.until("document.activeElement.matches('dialog[open] input')")
    await page.press(*"20", "Enter")
    await page.until("!document.querySelector('dialog[open]')")
    assert "'allow_dollars': 20" in prepared.cluster.orders[-1]

    await page.js("document.querySelector('.summary-lead select').focus()")
    await page.press("ArrowDown")
    await shows(page, "Not tested yet")  # within the last hour
    await page.click("document.querySelector('.game-cell')")
    await page.until("document.querySelector('.game h3')?.innerText === 'square8_2p'")


async def check_broken_training(page, prepared):
    await open_night(page, prepared, nights.broken_training(time.time()))
    await check_layout(page)
    assert (await page.js(MAIN)).count("the loss is not a finite number") == 1
    await shows(page, "Stop renting")


async def check_start_from_scratch(page, prepared):
    night = nights.Night(time.time())
    night.learners = {game: Learner(game=game) for game in nights.GAMES}
    night.spend(0.1, machines=2, phase=RentalPhase.STARTING)
    await open_night(page, prepared, night)
    await shows(page, "--profile improve")
    await shows(page, "keep this node running")
    assert await page.js("document.querySelectorAll('main .sign.bad').length") == 0
    await go(page, "machines")
    await shows(page, "Two rented machines are starting.")
    await shows(page, "guest.00000001")


def test_twelve_games():
    if not AXE.exists():
        skip_missing("axe-core", NPM_TOOLS)

    async def use(page, prepared):
        for check in (check_spent_budget, check_broken_training, check_start_from_scratch):
            await check(page, prepared)

    browse(use)
