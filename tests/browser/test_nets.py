"""Nets go into and out of two real nodes: in Chromium, from the command line, and through real reverse proxies."""

import asyncio
import json
import os
from contextlib import contextmanager

import pytest
from typer.testing import CliRunner

from p2p.api.schemas.nets import CHUNK_BYTES_MAX
from p2p.cli.main import app
from p2p.cli.node import app as node_app
from p2p.client.nets import NetClient
from p2p.client.node_http import NodeHttp
from ringrift_core.commands.net import create_net_file
from ringrift_core.errors import RingriftError
from ringrift_core.registry.model_files import SIZE_MAX, file_sha256
from tests.browser.test_dashboard import STRANGER, browse, go
from tests.browser.test_settings import ADMIN_TOKEN, check_layout, open_dialog, post, submit, wait_for_text
from tests.support.nodes.process_cluster import ProcessCluster, is_converged
from tests.support.system.ports import free_ports
from tests.support.system.waiting import wait_until
from tests.support.system.web_servers import HOST, SHORTEST, guide_block, web_server

GAME = "square8_2p"
TOKENS = {"RINGRIFT_ADMIN_TOKEN": ADMIN_TOKEN, "RINGRIFT_CLUSTER_AUTH_TOKEN": f"cluster-{ADMIN_TOKEN}"}
BUTTON = "[...document.querySelectorAll('main button')].find(button => /%s/.test(button.innerText))"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """`a` leads. The only game is paused, so `a` runs only the jobs that a test requests."""
    cluster = ProcessCluster(tmp_path_factory.mktemp("nodes"), "ab")
    settings = (f"games=[{GAME}]", f"paused_games=[{GAME}]", "evaluation.games=2", "evaluation.games_max=2")
    try:
        cluster.start("a", (), *settings, "node.disable_local_tasks=false", "node.cores=1", environment=TOKENS)
        cluster.until(is_converged)
        cluster.start("b", "a", *settings, environment=TOKENS)
        cluster.until(is_converged)
        yield cluster
    finally:
        cluster.end()


@pytest.fixture(scope="module")
def uploaded(cluster):
    """A net of several chunks that only the leader has."""
    path = cluster.folder / "candidate.pth"
    create_net_file(path, GAME, "small", 1, None)
    assert path.stat().st_size > CHUNK_BYTES_MAX
    net = json.loads(run(node_app, "models", "upload", path, "--data-dir", cluster.folder / "a", "--json").stdout)
    assert (net["sha256"], net["name"], net["role"]) == (file_sha256(path), "candidate", None)
    cluster.until(lambda _: cluster.request("b", path=f"/models/{net['sha256']}").get("name"))
    return path


def run(application, *words):
    return CliRunner().invoke(application, list(map(str, words)), env=TOKENS, catch_exceptions=False)


def follower_url(cluster):
    return f"http://127.0.0.1:{cluster.ports['b']}"


def list_net_files(cluster):
    return {path for folder in ("incoming", "versions") for path in cluster.folder.glob(f"?/models/{folder}/*")}


@contextmanager
def proxy(name, cluster, folder, directive=""):
    """The follower's URL behind the guide's configuration."""
    (port,) = free_ports(1)
    block = guide_block(name, tls=False).replace(HOST, "127.0.0.1").replace("proxy_pass", f"{directive} proxy_pass")
    with web_server(name, block, folder / name, port, cluster.ports["b"]):
        yield f"http://127.0.0.1:{port}/ringrift"


@pytest.mark.parametrize("name", SHORTEST)
def test_the_largest_chunk_and_a_download_pass_each_documented_proxy(cluster, uploaded, tmp_path, name):
    with proxy(name, cluster, tmp_path) as url:
        output = run(node_app, "models", "download", "candidate", "--url", url, "-o", tmp_path / "copy.pth")
        assert file_sha256(tmp_path / "copy.pth") == file_sha256(uploaded), output.output
        http, before = NodeHttp(url, ADMIN_TOKEN), list_net_files(cluster)
        upload = json.loads(http.request("POST", "/admin/uploads", {"size_bytes": 2 * CHUNK_BYTES_MAX}))
        route, chunk = f"/admin/uploads/{upload['id']}", uploaded.read_bytes()[:CHUNK_BYTES_MAX]
        http.request("POST", route, chunk)
        assert [path.read_bytes() == chunk for path in list_net_files(cluster) - before] == [True]
        with pytest.raises(RingriftError, match="only 1048576 of 2097152 bytes"):
            http.request("POST", f"{route}/complete")
        http.request("DELETE", route)
        assert list_net_files(cluster) == before


def test_names_and_notes_are_text_and_can_be_removed(cluster, uploaded):
    client, sha256 = NetClient(NodeHttp(follower_url(cluster), ADMIN_TOKEN)), file_sha256(uploaded)
    for text in ("null", "true", "0.003", "[bold]é", ""):
        net = client.set_label(sha256, text, text)
        assert (net.name, net.note) == (text, text)
    assert client.upload(uploaded).name == "candidate"


def test_promote_uploads_a_local_file_for_a_dry_run_and_for_a_promotion(cluster, tmp_path):
    create_net_file(path := tmp_path / "mine.pth", GAME, "nano", 2, None)
    with proxy("nginx", cluster, tmp_path, "client_max_body_size 100k;") as url:
        command = ("promote", "--model", path, "--url", url, "--json")
        dry_run = run(app, *command, "--dry-run", "--games", 2)
        result = json.loads(dry_run.stdout)
        assert (dry_run.exit_code, result["dry_run"], result["sha256"]) == (1, True, file_sha256(path))
        assert result["met"][0]["games"] >= 2
        assert cluster.request("a", path=f"/models/{result['sha256']}")["status"] == "unjudged"
        assert json.loads(run(app, *command, "--force").stdout)["promoted"]
        with pytest.raises(RingriftError, match="does not exist, here or in models/ on the node"):
            run(app, "promote", "--model", "missing.pth", "--url", url)


async def sign_in(page, url, token, place):
    await page.open(f"{url}/dashboard")
    await post(page, "session", {"token": token})
    await page.open(f"{url}/dashboard#{place}")
    await go(page, place)


async def fill_upload(page, path, name=""):
    await open_dialog(page, "Upload net")
    field = await page.call("Runtime.evaluate", expression="document.querySelector('dialog [type=file]')")
    await page.call("DOM.setFileInputFiles", files=[str(path)], objectId=field["result"]["objectId"])
    await page.js(f"document.querySelector('dialog [name=name]').value = {name!r}")


async def submit_refused(page):
    await page.click("document.querySelector('dialog .p:enabled')")
    return await page.until("document.querySelector('dialog .error').innerText")


async def check_refused_files(page, cluster, good):
    oversized, damaged, content = good.with_name("huge.pth"), good.with_name("bad.pth"), bytearray(good.read_bytes())
    oversized.touch()
    os.truncate(oversized, SIZE_MAX + 1)
    content[len(content) // 2] ^= 1
    damaged.write_bytes(content)
    before = list_net_files(cluster)
    for path, cause in ((oversized, "larger than 1 GiB"), (damaged, "damaged")):
        await fill_upload(page, path)
        message = await submit_refused(page)
        assert message.startswith(path.name), message
        assert cause in message
        assert list_net_files(cluster) == before
        await page.press("Escape")
        await page.until("!document.querySelector('dialog form')")


async def check_submit_before_first_paint(page):
    """On a busy machine a second dialog can be submitted before the browser has painted it."""
    await page.js("""(async () => {
        const shown = new Promise(done => new MutationObserver(done).observe(
            document.querySelector('dialog'), { childList: true, subtree: true }));
        document.querySelector('[aria-label="Upload net"]').click();
        await shown;
        const chosen = new DataTransfer();
        chosen.items.add(new File(['no net'], 'notes.pth'));
        document.querySelector('dialog [type=file]').files = chosen.files;
        document.querySelector('dialog form').requestSubmit();
    })()""")
    assert (await page.until("document.querySelector('dialog .error').innerText")).startswith("notes.pth")
    await page.press("Escape")
    await page.until("!document.querySelector('dialog form')")


async def check_rights(page, url, sha256):
    """A viewer gets no buttons, and the node refuses both the viewer and the token of a guest."""
    guest, viewer = [(await post(page, "admin/tokens", body))["tokens"][0]["token"] for body in ("{}", "{look: true}")]
    await sign_in(page, url, viewer, f"models/{sha256}")
    await wait_for_text(page, "lr 0.003")
    assert not await page.js(f"!!{BUTTON % 'Upload|Edit|Download'}")
    routes = ("uploads", "uploads/1", "uploads/1/complete", "models", f"models/{sha256}/label", "models/1/dry-run")
    as_guest = {"headers": {"Authorization": f"Bearer {guest}"}, "credentials": "omit"}
    for options, status in (({}, 403), (as_guest, 401)):
        for route in routes:
            request = f"fetch('admin/{route}', {{method: 'POST', ...{options}}})"
            assert await page.js(f"{request}.then(response => response.status)") == status


@pytest.mark.usefixtures("uploaded")
def test_an_admin_uploads_names_and_downloads_a_net_and_others_change_nothing(cluster, tmp_path):
    create_net_file(path := tmp_path / "my net.pth", GAME, "small", 3, None)

    async def use(page, _prepared):
        await sign_in(page, url, ADMIN_TOKEN, "models")
        await check_refused_files(page, cluster, path)
        await check_submit_before_first_paint(page)
        await fill_upload(page, path, "candidate")
        assert "already named candidate" in await submit_refused(page)
        await check_layout(page)
        await page.js(f"document.querySelector('dialog [name=name]').value = {STRANGER!r}")
        await submit(page)
        await page.until(f"document.querySelector('h1').innerText.includes({STRANGER.strip()!r})")
        assert file_sha256(cluster.folder / f"a/models/versions/{file_sha256(path)}.pth") == file_sha256(path)
        await open_dialog(page, "Edit name and note")
        await page.js(f"document.querySelector('dialog textarea').value = {'lr 0.003' + STRANGER + 'x' * 200!r}")
        await submit(page)
        await wait_for_text(page, f"lr 0.003{STRANGER}")
        await check_layout(page)
        await page.call("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(tmp_path))
        await page.click(BUTTON % "Download")
        saved = tmp_path / f"{GAME}-v0-{file_sha256(path)[:12]}.pth"
        await asyncio.to_thread(wait_until, lambda: file_sha256(saved) == file_sha256(path), "the download")
        await check_rights(page, url, file_sha256(path))
        page.ignore_errors("responded with a status")

    with proxy("nginx", cluster, tmp_path) as url:
        browse(use)


def test_the_learning_curves_show_their_values_on_each_axis():
    async def use(page, prepared):
        await page.open(f"{prepared.url}#models")
        await page.click("document.querySelector('a[href$=curves]')")
        await wait_for_text(page, "learning_rate 0.002 → 0.001")
        await check_layout(page)
        for axis, position in (("samples", "4.92M samples"), ("cost", "$24.00")):
            await page.js(
                "{const select = document.querySelector('[aria-label=\"Horizontal axis\"]');"
                f"select.value = '{axis}'; select.dispatchEvent(new Event('change'))}}"
            )
            await page.js("document.querySelector('.learning-curves svg').focus()")
            await page.press("ArrowLeft")
            await wait_for_text(page, f"v12 · {position} · 1933")

    browse(use)
