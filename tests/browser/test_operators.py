"""What operators look for: roles and use of machines, logs of lost machines, incidents and duties."""

import time

from managers.cluster.hardware_reports import OWN_VERSIONS
from tests.browser.fake_cluster import FakeCluster
from tests.browser.test_dashboard import browse, go
from tests.browser.test_views import shows

DIALOG = "document.querySelector('dialog')"


async def machines_have_roles_and_histories(page, prepared):
    await go(page, "machines/10.0.0.2:8770")
    await page.until("document.querySelectorAll('.usage > div').length === 1")
    row = " ".join((await page.js("document.querySelector('.machines tbody').innerText")).split())
    assert row.startswith(f"node-002 leader {OWN_VERSIONS.ringrift} · 10.0.0.2:8770")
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


def add_outage(body, path):
    """Three machines are down, a champion was rolled back, and training is overdue for one of two games."""
    content, now = body.model_dump(mode="json", by_alias=True), time.time()
    if path == "/events" and content["next"] == "0":
        common = {"type": "CONDITION_RAISED", "timestamp": now}
        reasons = {f"gpu-{number}": "Unreachable" for number in "123"} | {"gpu-4": "Planned"}
        content["events"] = [
            common
            | {
                "event_id": node,
                "text": f"{node} is down.",
                "payload": {"condition": "NodeDown", "reason": reason, "node_id": node},
            }
            for node, reason in reasons.items()
        ]
    elif path == "/status":
        content["recent"] = [{"at": now, "event": "champion_rolled_back", "weight": "trouble", "text": "back to v1"}]
        content["duties"] = [
            {"name": "training", "title": "Training of square8_2p", "state": "ok", "last_success_at": now},
            {"name": "training", "title": "Training of hex8_2p", "state": "overdue", "last_success_at": now - 7200},
        ]
    return content


async def incidents_rollbacks_and_duties_are_shown(page, prepared):
    prepared.cluster, prepared.changed = FakeCluster(state="empty"), add_outage
    await page.open(prepared.url)
    await shows(page, "Recent incidents")
    # The panels above are still loading and move the list, so a click at its coordinates could miss.
    await page.js("document.querySelector('.incidents summary').click()")
    for text in ("gpu-1 is down. (2 more like this)", "Back to v1"):
        await shows(page, text)
    await go(page, "machines")
    for text in ("Training of hex8_2p\n2 hours ago", "overdue"):
        await shows(page, text)
    await go(page, "events")
    await shows(page, "gpu-2 is down.")


def test_views_for_operators():
    async def use(page, prepared):
        await page.open(prepared.url)
        for check in (
            machines_have_roles_and_histories,
            a_saved_log_is_labelled,
            incidents_rollbacks_and_duties_are_shown,
        ):
            await check(page, prepared)

    browse(use)
