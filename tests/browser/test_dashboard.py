"""The dashboard as people use it: in a real browser, mostly by keyboard, with prepared answers."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from tempfile import TemporaryDirectory

from pydantic import BaseModel

from tests.browser.chromium import Page, chromium, program
from tests.browser.fake_cluster import FakeCluster
from tests.browser.game_input import PLY, play_by_keys
from tests.browser.server import FakeDashboardApi, fake_server
from tests.support.system.skips import skip_missing

WIDTHS = (390, 768, 1280, 1920)
PLACES = (
    "overview", "machines", "jobs/training-square8_2p-t1", "models", "games/hex8_2p-recorded/60",
    "games/square8_3p-recorded/90", "games/hexagonal_2p-recorded/150", "games/new", "games/learn/region", "events",
)  # fmt: skip
ONE_BOARD = tuple(it for it in PLACES if "square8_3p" not in it and "hexagonal" not in it)  # the others are built alike
STRANGER = ' <img src=x onerror="document.title=1"> <b>&amp;'
BACK = "[...document.querySelectorAll('main button')].find(it => /Roll back to v5/.test(it.innerText))"
BUDGET = "[...document.querySelectorAll('main button')].find(it => /budget/.test(it.innerText))"
TURN = """new Promise((done) => {
  if (decodeURIComponent(location.hash) === '#PLACE') return done();
  addEventListener('hashchange', () => requestAnimationFrame(() => setTimeout(done)), { once: true });
  location.hash = 'PLACE';
})"""
TOO_FAINT = """(() => {  // texts with less than 4.5:1 against what is behind them
  const numbers = colour => (colour.match(/[\\d.]+/g) ?? []).map(Number);
  const light = ([r, g, b]) => [r, g, b].map(v => (v /= 255) <= .04045 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4)
    .reduce((sum, v, i) => sum + v * [.2126, .7152, .0722][i], 0);
  const behind = element => {
    for (let it = element; it; it = it.parentElement) {
      const colour = numbers(getComputedStyle(it).backgroundColor);
      if (colour.length === 3 || colour[3] === 1) return colour;
    }
    return [255, 255, 255];
  };
  const found = new Set();
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const it = texts.currentNode.parentElement;
    const text = texts.currentNode.data.trim();
    if (!text || it.closest('.board, noscript, option, :disabled, .said') || !it.checkVisibility()) continue;
    const style = getComputedStyle(it);
    const colour = numbers(it.closest('svg') ? style.fill : style.color);
    const [a, b] = [light(colour), light(behind(it))].sort((a, b) => b - a);
    if ((a + .05) / (b + .05) < 4.5) found.add(text.slice(0, 40));
  }
  return [...found].join('; ');
})()"""


def browse(use: Callable[[Page, FakeDashboardApi], Awaitable[None]]) -> None:
    """Run a test with a browser and a server; nothing may be an error on the page's console."""
    if program() is None:
        skip_missing("Chromium")

    async def run() -> None:
        with TemporaryDirectory(ignore_cleanup_errors=True) as folder:
            async with fake_server(Path(folder)) as prepared, chromium(Path(folder) / "profile") as page:
                await use(page, prepared)
                assert page.errors == [], page.errors

    asyncio.run(run())


async def go(page: Page, place: str) -> None:
    """Show a view, and wait until it has its answers."""
    await page.js(TURN.replace("PLACE", place))  # after that the view before it is gone
    await page.until("document.querySelector('h1') && !document.querySelector('[aria-busy]')")


def test_nothing_is_cut_off_and_all_can_be_read_in_every_size_light_and_dark():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        prepared.cluster = FakeCluster(stranger=STRANGER)
        await page.open(prepared.url)
        for place in PLACES:
            await go(page, place)
            for width in WIDTHS:
                for dark in (False, True):
                    await page.look(width, dark=dark)
                    wide = await page.js("document.documentElement.scrollWidth")
                    assert wide == width, f"{place} is {wide} px wide in a window of {width}"
                    faint = await page.js(TOO_FAINT)
                    assert faint == "", f"{place}, {width} px, {'dark' if dark else 'light'}: {faint}"
        assert await page.js("document.images.length") == 0, "a stranger's text became a picture"
        assert STRANGER.strip() in await page.js("document.body.innerText")

    browse(use)


async def change_budget(page: Page) -> None:
    """Write another budget for rented machines."""
    await go(page, "machines")
    await page.until(BUDGET)
    await page.js(f"{BUDGET}.focus()")
    await page.press("Enter")
    await page.until("document.querySelector('dialog[open] input[type=number]')")
    await page.js("document.querySelector('dialog input').value = ''")
    await page.press(*"55")
    await page.js("document.querySelector('dialog input[type=password]').focus()")  # spending always needs the token
    await page.press(*"secret", "Enter")
    await page.until("!document.querySelector('dialog[open]')")


def test_every_action_has_its_keys():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        orders = prepared.cluster.orders
        await page.look(1280)
        await page.open(prepared.url)
        await page.press("2")
        await page.until("document.querySelector('.rows')")
        await page.press("/", *"node-007")
        await page.until("document.querySelectorAll('.machines tbody tr').length === 2")
        await page.press("Tab", "Enter")
        await page.until("document.querySelector('dialog[open] .facts')")
        await page.press("Enter")  # drain
        await page.until("document.querySelector('dialog[open] form')")
        await page.press("Enter")
        await page.until("!document.querySelector('dialog[open]')")
        assert orders == ["/admin/nodes/node-007/drain {}"]
        await go(page, "models")
        await page.until("document.body.innerText.includes('Not yet installed on node-001 (40% downloaded).')")
        await page.until(BACK)
        await page.js(f"{BACK}.focus()")
        await page.press("Enter")
        await page.until("document.querySelector('dialog[open] input')")
        assert await page.js("document.querySelector('dialog .p').disabled"), "the name of the board is typed first"
        await page.press(*"hex8_2p", "Enter")
        await page.until("!document.querySelector('dialog[open]')")
        assert "/admin/rollback" in orders[-1]
        await change_budget(page)
        assert orders[-1] == "/admin/budget {'budget_dollars': 55}"
        prepared.cluster.may = ("look", "play")
        await go(page, "jobs/training-square8_2p-t1")
        await page.open(f"{prepared.url}#jobs/training-square8_2p-t1")
        await page.until(
            "document.querySelector('.job .b:not(.q)') && /Sign in/.test(document.querySelector('header').innerText)"
        )
        await page.js("document.querySelector('.job .b:not(.q)').focus()")
        await page.press("Enter")
        await page.until("document.activeElement.matches('dialog[open] input[type=password]')")
        await page.press(*"secret", "Enter")
        await page.until("!document.querySelector('dialog[open]')")
        assert [it.split()[0] for it in orders[-2:]] == ["/session", "/admin/jobs/training-square8_2p-t1/cancel"]
        await page.press("?")
        await page.until("document.querySelector('dialog[open] kbd')")
        await page.press("Escape", "5")
        await page.until("document.querySelector('input[type=range]')?.value > 8")  # it shows the game's latest ply
        before = await page.js("document.querySelector('input[type=range]').value")
        await page.press("ArrowLeft", "ArrowLeft", "ArrowUp")
        await page.until(f"Number(document.querySelector('input[type=range]').value) < {before} - 4")

    browse(use)


def test_a_machine_that_its_owner_has_paused_needs_no_look_and_can_be_resumed():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        await page.look(1280)
        await page.open(f"{prepared.url}#machines")
        await page.until("document.querySelector('.rows')")
        assert not await page.js("document.querySelector('.rows').innerText.includes('node-009')")
        await page.press("/", *"node-009")
        await page.until("document.querySelectorAll('.machines tbody tr').length === 2")
        await page.press("Tab", "Enter")
        await page.until("document.querySelector('dialog[open] .acts')?.innerText.includes('Resume')")
        await page.press("Escape")
        await page.js("document.querySelector('tbody .act button').focus()")
        await page.press("Enter")
        await page.until("document.querySelector('dialog[open] form')")
        await page.press("Enter")
        await page.until("!document.querySelector('dialog[open]')")
        assert prepared.cluster.orders == ["/admin/nodes/node-009/resume {}"]

    browse(use)


def test_a_whole_game_is_played_by_keyboard_alone():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        await page.look(1280)
        await page.open(f"{prepared.url}#games/new")
        await page.until("document.querySelector('.newgame button')")
        await page.js("document.querySelector('.newgame select').focus()")
        await page.press("Tab", "Tab", "Tab", "Enter")
        await play_by_keys(page)
        await page.press("Tab", "Enter")
        await page.until("document.querySelector('.review')")

    browse(use)


def test_an_answer_that_comes_late_takes_back_no_ply():
    state: dict[str, dict] = {}  # what was answered before the ply, and what is answered late
    played: list[dict] = []

    def late(found: BaseModel, path: str) -> object:
        answer = found.model_dump(mode="json", by_alias=True)
        if path.endswith("/ply"):
            state["late"] = state["before"]
            played.extend(answer["plies"])
        elif path.startswith("/play/") and "thinking" in answer:
            if "late" in state:
                return {**state.pop("late"), "plies": []}
            state["before"] = answer
        return answer

    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        prepared.changed = late
        await page.open(f"{prepared.url}#games/new")
        await page.click("document.querySelector('.newgame .b.p:not(:disabled)')")
        places, legal = "document.querySelector('.choices .b')", "document.querySelector('.hit.legal')"
        for element in (
            legal,
            places,
            f"document.querySelector('.hit[aria-selected]') && {legal}",
        ):  # a ring, then its move
            await page.click(element)
            await asyncio.sleep(0.05)  # for the answer
        await page.until(f"{PLY} > {len(played)} && document.querySelector('.middle h2').innerText === 'Your turn'")
        assert "late" not in state

    browse(use)


def test_old_missing_and_refused_answers_are_said():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        cases = [
            (FakeCluster(machines=1, state="empty", games=("hex8_2p",)), "overview", "No champion yet"),
            (FakeCluster(machines=1, state="empty"), "machines", "Add another machine"),
            (FakeCluster(machines=3), "machines", "Three machines are"),
            (FakeCluster(machines=1000), "machines", "1,000 machines are"),
            (FakeCluster(state="empty"), "events", "No results yet"),
            (FakeCluster(state="split"), "jobs", "No majority: 2 of 5 voters responding."),
            (FakeCluster(may=()), "jobs", "Sign in"),
            (FakeCluster(state="failing"), "machines", "Retry"),
        ]
        for prepared.cluster, place, text in cases:
            await page.open(f"{prepared.url}#{place}")
            await page.until(f"document.body.innerText.includes('{text}')")
        page.ignore_errors("status of 503")
        prepared.cluster = FakeCluster()
        await page.open(f"{prepared.url}#overview")
        await page.until("document.querySelector('.game')")
        prepared.is_silent = True
        await asyncio.sleep(1)  # for answers that are on their way
        await page.js("{ const real = performance.now.bind(performance); performance.now = () => real() + 40000 }")
        await page.until("/node-004 has not responded/.test(document.querySelector('.banner')?.innerText)")
        assert await page.js("document.querySelector('.game h3').innerText") == "hex8_2p", (
            "what is known stays in sight"
        )
        page.ignore_errors("net::ERR")

    browse(use)


def test_a_running_game_that_ends_breaks_no_view():
    def ended(found: BaseModel, path: str) -> object:
        """The list of running games is empty after one answer, and the game that it named is gone."""
        return {"games": []} if path == "/games/live" else found.model_dump(mode="json", by_alias=True)

    def gone(found: BaseModel, path: str) -> object:
        return None if path.startswith("/games/live/") else found.model_dump(mode="json", by_alias=True)

    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        await page.open(prepared.url)
        title = "document.querySelector('.small:has(.board) h2')?.innerText"
        await page.until(f"{title} === 'Live game'")
        prepared.changed = ended
        await page.until(f"{title} === 'A recent game'")
        assert await page.js("document.querySelectorAll('.game').length") == 3, "the rest of the page stays"
        prepared.changed = gone
        await go(page, "games")
        await page.until("/Play from here/.test(document.querySelector('.middle')?.innerText)")  # a recorded one
        page.ignore_errors("status of 404")

    browse(use)


def test_stopping_the_node_is_not_suggested_while_the_quorum_needs_it():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        for missing, text in (((), "stop the node at any time"), (("a",), "keep this node running")):
            fields = {"voters": ("a", "b", "node-004"), "missing_voters": missing}
            prepared.cluster = FakeCluster(state="empty", status_fields=fields)
            await page.open(f"{prepared.url}#overview")
            await page.until(f"document.body.innerText.includes('{text}')")

    browse(use)
