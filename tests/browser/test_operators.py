"""What operators look for: roles and use of machines, logs of lost machines, incidents and duties."""

from managers.cluster.versions import PRESENT
from tests.browser.test_dashboard import browse, go
from tests.browser.test_numbers import shows

DIALOG = "document.querySelector('dialog')"


async def machines_have_roles_and_histories(page, prepared):
    await go(page, "machines/10.0.0.2:8770")
    await page.until("document.querySelectorAll('.usage > div').length === 1")
    row = " ".join((await page.js("document.querySelector('.machines tbody').innerText")).split())
    assert row.startswith(f"node-002 leader {PRESENT.ringrift} · 10.0.0.2:8770")
    assert "CPU 83% Memory 41% Disk 67% GPU 97%" in row
    await page.js("document.querySelector('.name').click()")
    await page.until(f"{DIALOG}.querySelectorAll('.plot').length === 4")
    line = await page.js(f"{DIALOG}.querySelector('.line').getAttribute('d')")
    assert line.count("M") == 2, "the outage is a gap"
    for width in (390, 1280):
        await page.look(width)
        await page.until(f"{DIALOG}.scrollWidth === {DIALOG}.clientWidth")
    await page.js(f"{DIALOG}.close()")


async def a_saved_log_is_labelled(page, prepared):
    note = {"note": "The full log is not available."}
    prepared.changed = lambda body, path: body.model_dump(mode="json", by_alias=True) | note
    await go(page, "jobs/training-square8_2p-t1")
    await shows(page, note["note"])
    await shows(page, "Failed on node-009: exit code 1")
    await page.js("document.querySelector('.attempt summary').click()")
    await shows(page, "RuntimeError: CUDA error")


def test_views_for_operators():
    async def use(page, prepared):
        await page.open(prepared.url)
        for check in (machines_have_roles_and_histories, a_saved_log_is_labelled):
            await check(page, prepared)

    browse(use)
