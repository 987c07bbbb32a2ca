"""Events, nets and experiments in a real browser: true lines, searches, and the way to them on a phone."""

from tests.browser.fake_experiments import add_experiments
from tests.browser.test_accessibility import check_accessibility
from tests.browser.test_dashboard import browse, go
from tests.browser.test_settings import check_layout, wait_for_text

CELLS = "[...document.querySelectorAll('{}')].map(cell => cell.innerText.trim())"
TAB_WIDTHS = "[...document.querySelectorAll('header nav li')].map(tab => tab.offsetWidth).filter(Boolean)"


async def search(page, text, selector, count):
    await page.press("/", *text)
    await page.until(f"document.querySelectorAll('{selector}').length === {count}")


async def check_events(page, cluster):
    response = cluster.on_events("", {})
    champion = next(net for net in cluster.on_models("", {}).models if net.role == "champion")
    rated = f"{champion.sha256[:10]} was rated."
    texts = ("rate = 0.3.", "rate = 0.001.", "Run `doctor`.", "Run `doctor`.")
    events = [response.events[0].model_copy(update={"text": text, "event_id": text}) for text in texts]
    payload = {"model_sha256": champion.sha256}
    events.append(response.events[0].model_copy(update={"text": rated, "type": "CHAMPION_RATED", "payload": payload}))
    cluster.on_events = lambda _name, _query: response.model_copy(update={"events": tuple(events)})
    await go(page, "events")
    await page.until("document.querySelector('.events tr:first-child .wy .f')")
    lines = await page.js(CELLS.format(".wy"))
    assert lines == [f"{rated} v{champion.version}", "Run doctor. 2 times", "rate = 0.001.", "rate = 0.3."]


def hide_an_old_net(cluster):
    """Leave a net out of the list, as a node with many nets does, and return it."""
    find_net = cluster.on_models
    listing = find_net("", {})
    old_net = next(net for net in reversed(listing.models) if net.game == "hex8_2p" and not net.reigns)

    def respond(name, query):
        if name:
            return find_net(name, query)
        is_searched = "search" in query
        nets = tuple(net for net in listing.models if (net is old_net) == is_searched)
        return listing.model_copy(update={"models": nets, "total": len(listing.models)})

    cluster.on_models = respond
    return old_net


async def check_old_net(page, net):
    await go(page, "models/hex8_2p")
    await search(page, net.sha256, ".net-name", 1)
    await page.click(f"document.querySelector('.net-name a[href$=\"{net.sha256}\"]')")
    await page.until(f"document.querySelector('h1').innerText.includes('{net.sha256[:4]}')")
    await wait_for_text(page, "This is not known here")
    assert "/gate" in page.errors[-1]
    page.ignore_errors("/gate")


async def check_experiments_on_a_phone(page):
    await page.look(390)
    assert await page.js(TAB_WIDTHS) == [78] * 5
    await page.click("document.querySelector('.more-tab button')")
    await check_accessibility(page)
    await page.click("document.querySelector('#more-views [href$=experiments]')")
    await wait_for_text(page, "Experiment 4 found an improvement.")
    assert not await page.js("document.querySelector('#more-views').checkVisibility()")
    await wait_for_text(page, "learning_rate 0.001 → 0.004")
    await go(page, "experiments/4")
    await page.until("document.querySelectorAll('.experiment .line').length === 12")
    await check_accessibility(page)
    await check_layout(page)
    await check_accessibility(page)
    await search(page, "worse", ".experiments tbody", 1)


def test_lines_are_true_and_old_entries_are_found():
    async def use(page, prepared):
        add_experiments(prepared.cluster)
        old_net = hide_an_old_net(prepared.cluster)
        await page.open(f"{prepared.url}#jobs")
        await go(page, "jobs")
        await search(page, "training-square8_2p-t1", ".jobs a b", 1)
        await check_events(page, prepared.cluster)
        await check_old_net(page, old_net)
        await check_experiments_on_a_phone(page)

    browse(use)
