"""Packs the dashboard and a node's responses into one HTML page that needs nothing else.

Scripts and styles become `data:` URLs, to which an import map gives names. The page's own policy forbids all requests.
"""

import base64
import hashlib
import json
import posixpath
import re
from collections.abc import Mapping

from p2p.api.dashboard_files import PAGE, StaticFile, load_dashboard_files

REPORT_MARKER = b'<meta name="generator" content="ringrift report">'
HEAD = '<meta charset="utf-8">\n'
BODY = "<body>\n"
IMPORT = re.compile(r"""(\b(?:from|import)\s*\(?["'])(\.[^"']+)""")
PRELOAD = re.compile(r'<link rel="modulepreload".*\n')
ASSET_LINK = re.compile(r'"dashboard/([^"]+)"')
POLICY = "default-src 'none'; script-src data: 'sha256-{}'; style-src data:; img-src data:; base-uri 'none'"


def build_report_page(at: float, responses: Mapping[str, bytes]) -> bytes:
    """The page with the responses (JSON, by route) that were recorded `at` (unix seconds)."""
    files = dict(load_dashboard_files())
    page = files.pop(PAGE).plain.decode()
    urls = {name: _to_data_url(name, file) for name, file in files.items()}
    names = {name: url for name, url in urls.items() if url.startswith("data:text/javascript")}
    imports = json.dumps({"imports": names})
    digest = base64.b64encode(hashlib.sha256(imports.encode()).digest()).decode()
    policy = f'<meta http-equiv="Content-Security-Policy" content="{POLICY.format(digest)}">'
    head = f'{HEAD}{REPORT_MARKER.decode()}\n{policy}\n<script type="importmap">{imports}</script>\n'
    rows = b"".join(escape_json_for_html(route, content) for route, content in responses.items())[:-1]
    record = b'{"at":%s,"answers":{%s}}' % (json.dumps(at).encode(), rows)
    page = ASSET_LINK.sub(lambda found: f'"{urls[found[1]]}"', PRELOAD.sub("", page)).replace(HEAD, head)
    before, after = page.encode().split(BODY.encode())
    return b'%s%s<script type="application/json" id="record">%s</script>\n%s' % (before, BODY.encode(), record, after)


def escape_json_for_html(route: str, content: bytes) -> bytes:
    """A response escaped for the page, so that no text in it can close its element."""
    return (b"%s:%s," % (json.dumps(route).encode(), content)).replace(b"<", b"\\u003c")


def _to_data_url(name: str, file: StaticFile) -> str:
    """A file as a URL; modules import each other by their names below the folder."""
    folder = posixpath.dirname(name)
    source = file.plain.decode()
    text = IMPORT.sub(lambda found: found[1] + posixpath.normpath(posixpath.join(folder, found[2])), source)
    return f"data:{file.content_type};base64,{base64.b64encode(text.encode()).decode()}"
