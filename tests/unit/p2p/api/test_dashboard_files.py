"""The files of the dashboard: what browsers get, and what is in the folder."""

import fnmatch
import gzip
import hashlib
import posixpath
import re
import tomllib

from p2p.api.dashboard_files import FOLDER, dashboard_file_handlers, load_dashboard_files
from tests.support.nodes.fake_facade import Client, FakeFacade, build_server_parts, run_with_client
from tests.tidy import ROOT

BUDGET_BYTES = 150 << 10  # of all files, compressed


def test_browsers_get_the_page_once_with_its_policy():
    async def use(client: Client) -> None:
        plain = await client.get("/dashboard", headers={"Accept-Encoding": "identity"})
        text = await plain.text()
        assert (plain.status, plain.content_type) == (200, "text/html")
        assert "default-src 'none'; script-src 'self'" in plain.headers["Content-Security-Policy"]
        for name in re.findall(r'(?:href|src)="([^"]+)"', text):
            part = await client.get(f"/{name}")
            assert (part.status, part.headers["Content-Encoding"]) == (200, "gzip")
            assert part.content_type in {"text/css", "text/javascript", "image/svg+xml"}
            assert "immutable" in part.headers["Cache-Control"]
        again = await client.get("/dashboard", headers={"If-None-Match": plain.headers["ETag"]})
        assert (again.status, await again.read()) == (304, b"")
        assert again.headers["Cache-Control"] == "no-cache"
        former = await client.get("/dashboard/0123456789abcdef/vendor/preact.mjs")  # of a page opened before an upgrade
        assert (former.status, former.headers["Cache-Control"]) == (200, "no-cache")
        root = await client.get("/", allow_redirects=False)
        assert (root.status, root.headers["Location"]) == (302, "dashboard")
        for missing in ("/dashboard/nothing.js", "/dashboard/vendor/preact.LICENSE", "/dashboard/page.js.map"):
            assert (await client.get(missing)).status == 404

    run_with_client(build_server_parts(FakeFacade(), dashboard_file_handlers()), use)


def test_the_page_loads_at_once_what_its_first_view_needs_and_stays_small():
    files = load_dashboard_files()
    named = set(re.findall(r'"dashboard/([^"]+)"', files["page.html"].plain.decode()))
    needed, found = {"main.js"}, set[str]()
    while needed:
        found.add(name := needed.pop())
        imports = re.findall(r"""^import[^(]*?["'](\.[^"']+)["'];""", files[name].plain.decode(), re.MULTILINE)
        needed |= {posixpath.normpath(posixpath.join(posixpath.dirname(name), it)) for it in imports} - found
    assert named == found | {name for name in files if name.endswith((".css", ".svg"))}
    assert sum(len(gzip.compress(file.plain)) for file in files.values()) < BUDGET_BYTES


def test_libraries_are_those_that_were_reviewed():
    sums = dict(reversed(line.split()) for line in (FOLDER / "vendor" / "SHA256SUMS").read_text().splitlines())
    others = {path.name for path in (FOLDER / "vendor").iterdir()} - {"README.md", "SHA256SUMS"}
    assert sums.keys() == others
    for name, digest in sums.items():
        assert hashlib.sha256((FOLDER / "vendor" / name).read_bytes()).hexdigest() == digest, name


def test_an_installed_package_has_all_files():
    patterns = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["setuptools"]["package-data"]["p2p"]
    for path in FOLDER.rglob("*"):
        name = path.relative_to(FOLDER.parent).as_posix()
        assert path.is_dir() or any(fnmatch.fnmatch(name, pattern) for pattern in patterns), name
