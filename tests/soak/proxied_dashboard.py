"""The dashboard of a real cluster behind real web servers, below a path, in real Chromium.

    python -m tests.soak.proxied_dashboard FOLDER [--servers nginx caddy haproxy traefik] [--plies N]

For each server, with the guide's block: without TLS, with TLS ended there, and with TLS to the node too. A visitor is
refused, looks with a view token, signs in as admin, plays a game, promotes a net and gets its event from the stream.
One line of JSON for each; an AssertionError for a fault. Traefik is tried where it is on the PATH.
"""

import argparse
import asyncio
import json
import shutil
from itertools import cycle
from pathlib import Path

from managers.machine.node_folder import NodeFolder
from tests.browser import chromium as browser
from tests.browser.chromium import Page, chromium
from tests.browser.game_input import NEXT, OVER, PLY
from tests.soak.dashboard_cluster import BUTTON, REFUSED
from tests.soak.servers import TOKENS
from tests.support.nodes.process_cluster import ProcessCluster, is_converged
from tests.support.system.ports import free_ports
from tests.support.system.web_servers import HOST, LANGUAGES, find_program, guide_block, web_server
from tests.unit.registry.nets import saved_net

NAMES = "abc"
FRONT = "c"  # the node behind the web server
BROWSER = (f"--host-resolver-rules=MAP {HOST} 127.0.0.1", "--no-proxy-server", "--ignore-certificate-errors")
STREAM = """new Promise(done => {
  const stream = new EventSource('events');
  stream.onopen = () => done(true);
  stream.onmessage = (it) => { window.heard += it.data };
  stream.addEventListener('MODEL_PROMOTED', stream.onmessage);
})"""
SEEDS = cycle((1, 2))  # of the nets that are promoted in turn


async def status_of(page: Page, path: str, body: object = None) -> object:
    """The status with which the node answers a request of the page."""
    post = {"method": "POST", "headers": {"Content-Type": "application/json"}, "body": json.dumps(body)}
    return await page.js(f"fetch('{path}', {json.dumps({} if body is None else post)}).then(it => it.status)")


async def sign_in(page: Page, token: str) -> None:
    """Type a token into the form that a visitor sees."""
    await page.click("document.querySelector('.signin input')")
    await page.press(*token, "Enter")
    await page.until("document.querySelector('nav a') && !document.querySelector('.signin')")


async def visit(page: Page, cluster: ProcessCluster, url: str, view_token: str, plies_max: int) -> object:
    """All that a person does; returns the plies of the game."""
    net, models = saved_net(cluster.folder, next(SEEDS)), NodeFolder(cluster.folder / FRONT).models
    models.mkdir(exist_ok=True)
    shutil.copy(net.path, models / net.path.name)
    wish = {"model_path": net.path.name, "board_type": "hex8", "num_players": 2, "force": True, "reason": "by hand"}
    await page.call("Network.clearBrowserCookies")
    await page.open(url)
    asked = (("status", None), ("events", None), ("admin/halt", {}), ("admin/promote", wish))
    assert [await status_of(page, *it) for it in asked] == [401] * len(asked)
    await sign_in(page, view_token)
    assert [await status_of(page, *it) for it in asked] == [200, 200, 403, 403]
    await page.click(BUTTON.replace("WHERE", "header").replace("TEXT", "Sign out"))
    await sign_in(page, TOKENS["RINGRIFT_ADMIN_TOKEN"])
    assert [it["path"] for it in (await page.call("Network.getCookies"))["cookies"]] == ["/ringrift"]
    await page.js("localStorage['ringrift.play.strength'] = '\"16\"'")
    await page.js(STREAM)
    assert await status_of(page, "admin/promote", wish) == 202
    await page.until(f"window.heard?.includes('{net.sha256}')")
    await page.open(f"{url}dashboard#games/new")
    await page.click("document.querySelector('.newgame .b.p:not(:disabled)')")
    while not await page.js(OVER) and (await page.js(PLY) or 0) < plies_max:
        await page.click(NEXT)
    assert [it for it in page.errors if not it.startswith(REFUSED)] == []
    return await page.js(PLY)


async def run(folder: Path, wish: argparse.Namespace, *, tls: bool, node_tls: bool) -> None:
    """One cluster, behind each server in turn."""
    cluster, (port,) = ProcessCluster(folder, NAMES), free_ports(1)
    url = f"{'https' if tls else 'http'}://{HOST}:{port}/ringrift/"
    if node_tls:
        cluster.use_tls()
    try:
        for name in NAMES[:-1]:
            cluster.start(name, NAMES[:-1], environment=TOKENS)
        await asyncio.to_thread(cluster.until, is_converged)
        cluster.start(FRONT, NAMES[:-1], f"node.public_url={url}", environment=TOKENS)
        front = cluster.processes.pop(FRONT)  # it answers nobody without a token
        try:
            await asyncio.to_thread(cluster.until, lambda found: len(found[0]["voters"]) == len(NAMES))
        finally:
            cluster.processes[FRONT] = front
        made = cluster.command("tokens", "create", "--look", "--json", "--data-dir", str(folder / NAMES[0]))
        assert made.returncode == 0, made.stderr
        view_token = json.loads(made.stdout)["tokens"][0]["token"]
        async with chromium(folder / "profile", *BROWSER) as page:
            await page.look(1280)
            for name in wish.servers:
                block = guide_block(name, tls=tls, node_certificate=folder / "cluster.pem" if node_tls else None)
                with web_server(name, block, folder / name, port, cluster.ports[FRONT]):
                    await asyncio.sleep(3)  # Traefik reads its file after it listens
                    plies = await visit(page, cluster, url, view_token, wish.plies)
                    await page.call("Page.navigate", url="about:blank")
                page.errors.clear()
                print(json.dumps({"server": name, "url": url, "node_tls": node_tls, "plies": plies}), flush=True)
    finally:
        cluster.end()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Uses the dashboard of a cluster through web servers.")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--servers", nargs="+", default=[it for it in LANGUAGES if it != "traefik" or find_program(it)])
    parser.add_argument("--plies", type=int, default=10_000, help="of each game, at most")
    wish = parser.parse_args()
    browser.WAIT_S = 300.0  # a promotion loads PyTorch
    for kind, (outer, inner) in {"plain": (False, False), "ended": (True, False), "both": (True, True)}.items():
        (wish.folder / kind).mkdir(parents=True)
        asyncio.run(run(wish.folder.absolute() / kind, wish, tls=outer, node_tls=inner))
