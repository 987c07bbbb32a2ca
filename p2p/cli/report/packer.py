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
    """Build the page. `responses` has JSON by route, and `at` is the time of the recording in Unix seconds."""
    files = dict(load_dashboard_files())
    page = files.pop(PAGE).plain.decode()
    urls = {name: _to_data_url(name, file) for name, file in files.items()}

    # The head gets the import map, and a policy that allows it by its digest.
    script_urls = {name: url for name, url in urls.items() if url.startswith("data:text/javascript")}
    import_map = json.dumps({"imports": script_urls})
    digest = base64.b64encode(hashlib.sha256(import_map.encode()).digest()).decode()
    policy = f'<meta http-equiv="Content-Security-Policy" content="{POLICY.format(digest)}">'
    head = f'{HEAD}{REPORT_MARKER.decode()}\n{policy}\n<script type="importmap">{import_map}</script>\n'

    # The body gets the responses, as one JSON object. Each entry ends with a comma, and the last comma is dropped.
    entries = b"".join(escape_json_for_html(route, content) for route, content in responses.items())[:-1]
    record = b'{"at":%s,"answers":{%s}}' % (json.dumps(at).encode(), entries)
    script = b'<script type="application/json" id="record">%s</script>\n' % record

    page = PRELOAD.sub("", page)
    page = ASSET_LINK.sub(lambda link: f'"{urls[link[1]]}"', page)
    page = page.replace(HEAD, head)
    before_body, body = page.encode().split(BODY.encode())
    return before_body + BODY.encode() + script + body


def escape_json_for_html(route: str, content: bytes) -> bytes:
    """Encode a response as `"route":JSON,`, escaped so that no text in it can close the script element."""
    return (b"%s:%s," % (json.dumps(route).encode(), content)).replace(b"<", b"\\u003c")


def _to_data_url(name: str, file: StaticFile) -> str:
    """Encode a file as a `data:` URL. Its relative imports become the names in the import map."""
    folder = posixpath.dirname(name)
    source = file.plain.decode()
    text = IMPORT.sub(lambda match: match[1] + posixpath.normpath(posixpath.join(folder, match[2])), source)
    return f"data:{file.content_type};base64,{base64.b64encode(text.encode()).decode()}"
