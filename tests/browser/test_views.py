"""What the views say of jobs, nets and machines, how they lead to each other, and charts under the pointer."""

from pydantic import BaseModel

from tests.browser.chromium import Page
from tests.browser.fake_cluster import FakeCluster, digest
from tests.browser.server import FakeDashboardApi
from tests.browser.test_dashboard import browse, go

MAIN = "document.querySelector('main').innerText"
PLOT = "document.querySelector('.curve .plot')"
LATER = "{ const real = performance.now.bind(performance); performance.now = () => real() + 40000 }"


async def shows(page: Page, text: str) -> None:
    await page.until(f"{MAIN}.includes({text!r})")


async def follow(page: Page, text: str, place: str) -> None:
    """Use the link with this text, which leads to that place."""
    link = f"[...document.querySelectorAll('main a, dialog a')].find(it => it.innerText === {text!r})"
    await page.until(f"{link} ? ({link}.click(), true) : false")
    await page.until(f"location.hash === '#{place}'")


async def jobs_have_a_bar_their_end_and_filters(page: Page) -> None:
    await go(page, "jobs")
    for text in ("70%", "about 18 minutes left", "14 to 26 minutes", "ended 5 minutes ago", "ran for 4 hours"):
        await shows(page, text)
    assert await page.js("document.querySelector('.done .bar i').style.width") == "70%"
    heads = "[...document.querySelectorAll('main h2')].find(it => it.innerText === 'Waiting').parentElement"
    assert await page.js(f"{heads}.nextElementSibling.querySelectorAll('tr').length") == 2, "as the sentence counts"
    await page.js("document.querySelector('.filters select').focus()")
    await page.press("g")
    await page.until(
        "[...document.querySelectorAll('.jobs b')].map(it => it.innerText.split(' ')[0]) == 'gauntlet,gauntlet'"
    )


async def all_is_linked(page: Page) -> None:
    await go(page, "models")
    await shows(page, "Training job")
    await follow(page, "Training job", "jobs/training-hex8_2p-t3")
    await follow(page, "v6", f"models/{digest('hex8_2p', 6)}")
    await follow(page, "Gauntlet job", "jobs/gauntlet-hex8_2p-g3")
    await page.until("document.querySelector('.job .links a')?.hash.startsWith('#games/')")
    game = (await page.js("document.querySelector('.job .links a').hash"))[1:]
    await follow(page, "node-011", "machines/node-011")
    await page.until("document.querySelector('.name')?.innerText === 'node-011'")
    await page.js("document.querySelector('.name').click()")
    await follow(page, "Show its jobs", "jobs/on/node-011")
    await shows(page, "412 games")
    assert "step 4,210" not in await page.js(MAIN), "that job is on another machine"
    assert not await page.js("!!document.querySelector('dialog[open]')")
    await go(page, game)
    links = "[...document.querySelectorAll('.beside .links a')].map(it => it.hash.split('/')[0])"
    await page.until(f"{links}.includes('#models') && {links}.includes('#machines')")
    await go(page, f"models/{digest('hex8_2p', 1)}")
    await shows(page, "hex8_2p v1 beat the search without a net: 80% of 50 games.")
    await shows(page, "hex8_2p v1 wins 38% against the bundled net")


async def charts_answer(page: Page) -> None:
    await page.look(1280, 2000)  # nothing has to be scrolled
    await go(page, "overview")
    await page.until("document.querySelector('.game .plot')?.textContent.includes('bundled net')")
    svg = f"{PLOT}?.querySelector('svg')"
    found = await page.until(f"{svg}?.clientWidth <= {PLOT}?.clientWidth + 1 && {svg}.getBoundingClientRect().toJSON()")
    middle = found["top"] + found["height"] / 2

    async def mouse(event: str, x: float) -> None:
        await page.call("Input.dispatchMouseEvent", type=event, x=x, y=middle, button="left", clickCount=1)

    await mouse("mouseMoved", found["right"] - 2)
    await page.until(f"{PLOT}.innerText.includes('2,100 games')")  # as in the status, not the older last sample
    await mouse("mousePressed", found["right"] - 2)
    await mouse("mouseMoved", found["right"] - 60)
    await page.until(f"{PLOT}.querySelector('.doubt')")
    await mouse("mouseReleased", found["right"] - 60)
    lowest = f"{PLOT}.querySelector('text.end').textContent"
    await page.until(f"{PLOT}.querySelector('button') && {lowest} !== '0'")
    await page.js(f"{PLOT}.querySelector('svg').focus()")
    await page.press("-")
    await page.until(f"!{PLOT}.querySelector('button') && {lowest} === '0'")
    before = await page.js(f"{PLOT}.querySelector('.readout').innerText.split(' · ')[1]")
    await page.press("ArrowLeft")
    await page.until(f"{PLOT}.querySelector('.readout').innerText.split(' · ')[1] !== {before!r}")


def test_jobs_nets_and_machines_have_their_numbers_and_lead_to_each_other():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        await page.look(1280)
        await page.open(prepared.url)
        await jobs_have_a_bar_their_end_and_filters(page)
        await all_is_linked(page)
        await charts_answer(page)

    browse(use)


def after_the_demo(found: BaseModel, path: str) -> object:
    """A node that has just restarted; its second machine is not measured yet, and its third only votes."""
    answer = found.model_dump(mode="json", by_alias=True)
    if path == "/nodes":
        answer["nodes"][1] |= {"games_per_h": None}
        answer["nodes"][2] |= {"games_per_h": None, "expected_per_h": 0, "cores": 0, "causes": [], "speed": None}
    elif path == "/status":
        over = {"at": answer["at"] - 6, "event": "recovered", "weight": "outcome", "text": "Resolved: it had no leader"}
        answer |= {"uptime_s": 10, "recent": [over]}
    return answer


def test_a_small_cluster_claims_nothing_that_it_does_not_know():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        prepared.cluster, prepared.changed = FakeCluster(machines=3), after_the_demo
        await page.open(prepared.url)
        await shows(page, "3 of 3 games got stronger (3 unconfirmed).")
        assert "Resolved" not in await page.js(MAIN)
        await follow(page, "Play", "games/new/against/hex8_2p/champion")
        await go(page, "machines/+")
        await shows(page, "running at 95% of their expected speed.")
        for text in ("of the paid GPU time reached training", "Games not counted (bottleneck)\t28%"):
            await shows(page, text)
        shown = await page.js(MAIN)
        for text in ("One machine has not been measured yet.", "only votes", "Add another machine"):
            assert text in shown
        shown = shown.replace(await page.js("document.querySelector('.money').innerText"), "")
        assert [it for it in ("unknown", "Needs attention") if it in shown] == []
        assert "\n0%" not in shown.partition("Average use")[0]  # the axes of its charts begin at 0%
        prepared.is_silent = True
        await page.until(f"document.querySelector('.banner') || (() => {LATER})()")
        await shows(page, "The node may have stopped")
        assert "Training continues" not in await page.js(MAIN)
        page.ignore_errors("net::ERR")

    browse(use)


def with_changes(found: BaseModel, path: str) -> object:
    """A net has a name, and queued jobs are left from an earlier run."""
    answer = found.model_dump(mode="json", by_alias=True)
    if path == "/models":
        for net in answer["models"]:
            net["name"] = "Night owl" if net["sha256"] == digest("hex8_2p", 6) else ""
    elif path == "/jobs":
        for job in answer["jobs"]:
            if job["status"] == "queued":
                job.update(reason="the node is shutting down", attempts=0)
    return answer


def test_all_views_agree_on_names_and_pauses():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        prepared.changed = with_changes
        await page.look(390, 720)
        await page.open(prepared.url)
        for place, where in (("overview", ".big"), ("jobs/training-hex8_2p-t3", ".job"), ("models", ".lineage")):
            await go(page, place)
            await page.until(f"document.querySelector('{where}')?.innerText.includes('Night owl')")
        label = "getComputedStyle(document.querySelector('.nets td.r'), '::before').content"
        assert await page.js(label) == '"Wins vs bundled net"'
        await page.until("performance.getEntries().some(it => it.name.includes('gate=latest'))")

        await go(page, "jobs")
        await shows(page, "Waiting")
        assert "shutting down" not in await page.js(MAIN)
        await page.open(f"{prepared.url}#machines/100%")
        await page.until("document.querySelector('input[type=search]')?.value === '100%'")
        await page.until(
            "[...document.querySelectorAll('.money .bar')].filter(it => it.clientWidth > 200).length === 2"
        )
        await page.open(f"{prepared.url}#machines/node-009")
        await page.until("document.querySelector('.machines .tag')?.innerText === 'Paused'")
        await page.click("document.querySelector('.name')")
        assert "Pause" not in await page.until("document.querySelector('dialog[open] .acts')?.innerText")

    browse(use)
