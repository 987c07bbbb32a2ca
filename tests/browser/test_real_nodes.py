"""The dashboard of real nodes: a run in progress, a crash, sessions, and a rental at the fake provider."""

import asyncio

import pytest

from managers.machine.node_folder import NodeFolder
from managers.rental.ledger_storage import read_ledger
from tests.browser.test_dashboard import browse, go
from tests.browser.test_learning import button, shows
from tests.browser.test_settings import ADMIN_TOKEN, post, submit
from tests.clouds.market import Host
from tests.killer.cluster import learning_settings
from tests.soak.harness.rented_machines import Owner, RentedMachines
from tests.soak.rented_budget import SelfEndingHosts
from tests.support.nodes.process_cluster import ProcessCluster, is_converged
from tests.support.system.waiting import DEADLINE_S

SESSION_BUTTONS = "[...document.querySelectorAll('header button.wide')].map(it => it.innerText).join()"
PROGRESS = "[...document.querySelectorAll('.jobs .wy')].map(it => it.innerText).join()"


def start(cluster, name):
    """Only `a` computes."""
    settings = ("node.disable_local_tasks=true",) if name == "b" else ()
    cluster.start(name, "a" if name == "b" else (), *settings, environment={"RINGRIFT_ADMIN_TOKEN": ADMIN_TOKEN})


@pytest.fixture
def cluster(tmp_path):
    cluster = ProcessCluster(tmp_path, "ab", learning_settings())
    try:
        for name in "ab":
            start(cluster, name)
        cluster.until(is_converged)
        yield cluster
    finally:
        cluster.end()


async def watch_the_run(page):
    await go(page, "jobs")
    await page.until(shows("selfplay hex8_2p", ".jobs"))
    await page.until(f"{PROGRESS} !== {await page.js(PROGRESS)!r}")
    await go(page, "overview")
    await page.until("document.querySelector('.small .board') && document.querySelector('.pipe .on')")
    await page.until("/[1-9]\\d* games played/.test(document.querySelector('main').innerText)")


async def follow_the_session(page, url):
    await page.until(f"{SESSION_BUTTONS} === 'Sign in'")
    await page.click("document.querySelector('header button.wide')")
    await page.until("document.activeElement.matches('dialog[open] input')")
    await page.press(*f" {ADMIN_TOKEN} ", "Enter")
    await page.until(f"{SESSION_BUTTONS} === 'Sign out'")
    created = await post(page, "admin/tokens", "{look: true}")

    await page.js("sessionStorage.clear()")  # as in a second tab
    await page.open(url)
    await page.until(f"{SESSION_BUTTONS} === 'Sign out'")
    await page.call("Network.clearBrowserCookies")
    await page.open(url)
    await page.until(f"{SESSION_BUTTONS} === 'Sign in'")
    await post(page, "session", {"token": created["tokens"][0]["token"]})
    await page.open(url)
    await page.until(f"{SESSION_BUTTONS} === 'Sign in,Sign out'")
    await page.look(390, 720)
    assert await page.js("document.documentElement.scrollWidth") == 390


def test_a_page_follows_a_run_the_crash_of_another_node_and_its_session(cluster):
    async def use(page, _prepared):
        url = f"http://127.0.0.1:{cluster.ports['a']}/dashboard"
        await page.look(1280, 800)
        await page.open(url)
        await watch_the_run(page)
        cluster.kill("b")
        start(cluster, "b")
        await page.until(shows("restarted in the last hour: b.", ".crashes"))
        await follow_the_session(page, url)

    browse(use)


async def fill_dialog(page, name, *values):
    await page.click(button(name))
    await page.until("document.activeElement.matches('dialog[open] input')")
    await page.js("document.activeElement.select()")
    for value in values:
        await page.press(*value, "Tab")
    await submit(page)


def test_a_rental_is_shown_and_its_budget_is_changed_and_ended_on_the_page(tmp_path):
    async def use(page, _prepared):
        async with RentedMachines(tmp_path, [Host("h1")], "vast", SelfEndingHosts()) as cloud:
            owner = Owner(tmp_path / "owner", cloud, budget_dollars=5.0, max_nodes=1)
            owner.start()
            folder = NodeFolder(owner.folder)
            async with asyncio.timeout(DEADLINE_S):
                while not cloud.market.existing():  # noqa: ASYNC110 - the market has no events
                    await asyncio.sleep(0.1)
            await page.look(1280, 800)
            await page.open(f"http://127.0.0.1:{cloud.places.owner['port']}/dashboard#machines")
            await page.until(f"{shows('of $5.00 spent', '.money')} && {shows('One rented machine', '.money')}")
            assert await page.js("document.querySelector('.money .bar').clientWidth") > 0

            token = (owner.folder / "identity" / "admin.token").read_text().strip()
            await fill_dialog(page, "Change the budget", "7.5", token)
            await page.until(shows("of $7.50 spent", ".money"))
            assert read_ledger(folder.rental).plan.budget_dollars == 7.5
            await fill_dialog(page, "Shut down all machines", "end all")  # the session has the token now
            await page.until(shows("No machines are rented.", ".money"))
            assert cloud.market.existing() == []
            await page.call("Page.navigate", url="about:blank")  # before the node ends

    browse(use)
