"""The Settings view in a real browser, with a real node."""

import asyncio

import pytest

from tests.browser.test_accessibility import check_accessibility
from tests.browser.test_dashboard import STRANGER, TOO_FAINT, WIDTHS, browse, go
from tests.support.nodes.process_cluster import ProcessCluster

ADMIN_TOKEN = "an-admin-token-that-is-long-enough-0123456789"
CHANGE_BUTTONS = "document.querySelectorAll('main button[aria-label]').length"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    cluster = ProcessCluster(tmp_path_factory.mktemp("node"), ["a"])
    try:
        cluster.start("a", (), "games=[square8_2p]", environment={"RINGRIFT_ADMIN_TOKEN": ADMIN_TOKEN})
        cluster.until(lambda _: cluster.request("a", path="/config/cluster").get("writable"))
        yield cluster
    finally:
        cluster.end()


async def get_value(node, key):
    config = await asyncio.to_thread(node.request, "a", path="/config/cluster")
    return next(setting["value"] for setting in config["settings"] if setting["key"] == key)


async def wait_for_text(page, text):
    await page.until(f"document.body.innerText.includes({text!r})")


async def open_dialog(page, label):
    await page.click(f"document.querySelector('[aria-label=\"{label}\"]')")
    await page.until("document.querySelector('dialog[open] form')")


async def submit(page):
    await page.click("document.querySelector('dialog .p:enabled')")
    await page.until("!document.querySelector('dialog form')")


async def post(page, path, body):
    return await page.js(
        f"import('./dashboard/node.js').then(it => it.ask('{path}', {{method: 'POST', body: {body}}}))"
    )


async def open_with_token(page, node, token):
    url = f"http://127.0.0.1:{node.ports['a']}/dashboard#settings"
    await page.open(url)
    await post(page, "session", {"token": token})
    await page.open(url)
    await go(page, "settings")


async def check_layout(page):
    for width in WIDTHS:
        for dark in (False, True):
            await page.look(width, dark=dark)
            assert await page.js("document.documentElement.scrollWidth") == width
            assert await page.js(TOO_FAINT) == ""


async def edit_reset_and_undo(page, node):
    await page.press("/", *"training.steps")
    await page.until("document.querySelectorAll('tbody tr').length === 1")
    await open_dialog(page, "Edit training.steps")
    await page.press(*"-5", "Enter")
    assert "training.steps is -5; use" in await page.until("document.querySelector('dialog .error').innerText")
    assert "400" in page.errors.pop()
    assert await get_value(node, "training.steps") == "auto"
    await page.js("document.querySelector('dialog input').select()")
    await page.press(*"1500", "Tab")
    await page.call("Input.insertText", text=STRANGER)
    await submit(page)
    assert await get_value(node, "training.steps") == 1500
    await open_dialog(page, "Reset training.steps")
    await submit(page)
    await wait_for_text(page, "One setting is customized")
    await go(page, "settings/history")
    await open_dialog(page, "Undo revision 3")
    await submit(page)
    await wait_for_text(page, "Two settings are customized")
    assert await get_value(node, "training.steps") == 1500
    await wait_for_text(page, STRANGER.strip())
    await check_layout(page)


async def add_and_pause_games(page, node):
    await go(page, "settings")
    await page.look(390)
    await open_dialog(page, "Add game")
    await page.press("ArrowDown")
    await submit(page)
    await open_dialog(page, "Pause square8_4p")
    await submit(page)
    await page.until("document.querySelector('[aria-label=\"Resume square8_4p\"]')")
    assert await get_value(node, "games") == ["square8_2p", "square8_4p"]
    assert await get_value(node, "paused_games") == ["square8_4p"]
    await check_layout(page)


async def unfold_on_a_phone(page):
    await go(page, "settings/history")
    await page.press("/", *"paused_games")
    await page.until("document.querySelectorAll('tbody tr').length === 1")
    await page.look(390, 844)
    await go(page, "settings")
    assert await page.js("document.documentElement.scrollHeight") <= 2 * 844
    await page.click("[...document.querySelectorAll('summary h3')].find(title => title.innerText === 'Training')")
    await check_accessibility(page)


async def edit_after_another_admin(page, node):
    await open_dialog(page, "Edit training.size")
    await post(page, "admin/config", {"set": {"training.size": "small"}})
    await page.click("document.querySelector('dialog .p')")
    assert "training.size is now small" in await page.until("document.querySelector('dialog .error').innerText")
    assert "409" in page.errors.pop()
    assert await get_value(node, "training.size") == "small"
    await submit(page)
    assert await get_value(node, "training.size") != "small"


def test_an_admin_changes_settings_and_a_viewer_only_reads_them(node):
    async def use(page, _prepared):
        await open_with_token(page, node, ADMIN_TOKEN)
        await edit_reset_and_undo(page, node)
        await add_and_pause_games(page, node)
        await unfold_on_a_phone(page)
        await edit_after_another_admin(page, node)
        created = await post(page, "admin/tokens", "{look: true}")
        await open_with_token(page, node, created["tokens"][0]["token"])
        await wait_for_text(page, "Sign in with the admin token to make changes")
        assert await page.js(CHANGE_BUTTONS) == 0
        await check_layout(page)  # with the sign-in button in the header
        await go(page, "overview")
        await wait_for_text(page, "square8_4p is paused")

    browse(use)
