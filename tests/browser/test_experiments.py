"""From an upload to an adopted setting in a real browser, with a real node that trains and plays."""

import asyncio
import json

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import expert_net_path
from tests.browser.test_dashboard import STRANGER, browse, go
from tests.browser.test_nets import fill_upload
from tests.browser.test_settings import (
    ADMIN_TOKEN,
    CHANGE_BUTTONS,
    check_layout,
    get_value,
    open_dialog,
    open_with_token,
    post,
    submit,
    wait_for_text,
)
from tests.support.builders.training_shards import KEY
from tests.support.nodes.experiment_node import experiment_node
from tests.support.system.skips import slow
from tests.support.system.waiting import wait_until

RATE = "training.learning_rate"


async def fill(page, **fields):
    for name, value in fields.items():
        await page.js(f"{{ const e = document.querySelector('dialog [name={name}]'); e.focus(); e.select() }}")
        await page.call("Input.insertText", text=str(value))


async def upload(page, node):
    await fill_upload(page, expert_net_path(ConfigKey.parse(KEY)), "Mine")
    await page.click("document.querySelector('dialog .p')")
    await asyncio.to_thread(wait_until, lambda: "Mine" in str(node.request("a", path="/models")))
    await page.until("!document.querySelector('dialog form')")


async def start_experiment(page):
    await open_dialog(page, "Test training settings")
    await fill(page, name=STRANGER, variants="learning_rate=7", parent="Mine")
    await fill(page, steps=5, seeds=3, games=60, sims=0, share=100)
    await page.click("document.querySelector('dialog .p')")
    await wait_for_text(page, f"{RATE} is 7")
    assert "400" in page.errors.pop()
    await fill(page, variants="learning_rate = 1e-5, weight_decay=0")
    await page.click("document.querySelector('.experiment-fields button')")
    await wait_for_text(page, "Smallest detectable difference")
    await submit(page)
    await wait_for_text(page, "One experiment is running")


async def try_as_viewer(page, node):
    created = await post(page, "admin/tokens", "{look: true}")
    await open_with_token(page, node, created["tokens"][0]["token"])
    await go(page, "experiments")
    await wait_for_text(page, "is better than the base")
    assert await page.js(CHANGE_BUTTONS) == 0
    await check_layout(page)
    for suffix in ("", "/1/cancel", "/1/adopt", "/1/undo"):
        request = f"node.ask({json.dumps('admin/experiments' + suffix)}, {{method: 'POST', body: {{}}}})"
        assert await page.js(f"import('./dashboard/node.js').then(node => {request}).catch(e => e.status)") == 403
        assert "403" in page.errors.pop()


@slow("a node trains six nets")
def test_upload_experiment_verdict_adopt_and_undo(tmp_path):
    def has_ended():
        return node.request("a", path="/experiments/1").get("ended_at")

    async def use(page, _prepared):
        await open_with_token(page, node, ADMIN_TOKEN)
        await go(page, "experiments")
        await upload(page, node)
        await start_experiment(page)
        await asyncio.to_thread(wait_until, has_ended, limit_s=600, poll_s=1)
        await wait_for_text(page, "is better than the base")
        await wait_for_text(page, STRANGER.strip())
        await go(page, "experiments/1")
        await page.until("document.querySelectorAll('.experiment .line').length === 12")
        await check_layout(page)
        for action, rate in (("Adopt variant 1", 1e-5), ("Undo adoption", 0.5)):
            await open_dialog(page, action)
            await submit(page)
            assert await get_value(node, RATE) == rate
        await try_as_viewer(page, node)

    with experiment_node(tmp_path, f"{RATE}=0.5", environment={"RINGRIFT_ADMIN_TOKEN": ADMIN_TOKEN}) as node:
        browse(use)
