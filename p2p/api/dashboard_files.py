"""Serves the files of the dashboard (docs/guide/dashboard.md).

They are the same for everybody and hold no data: the page calls the node's other routes, which check the caller. It
loads its assets from a folder named after the version of all files, so a browser fetches them only once.
"""

import asyncio
import gzip
import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from aiohttp import ETag, web

from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.json_io import Handlers

FOLDER = Path(__file__).parents[1] / "dashboard"
PAGE = "page.html"
ASSET_PREFIX = b'"dashboard/'  # the start of the page's links to its assets
TYPES = {
    ".html": "text/html",
    ".css": "text/css",
    ".js": "text/javascript",
    ".mjs": "text/javascript",
    ".svg": "image/svg+xml",
}
CACHE_REVALIDATE = "no-cache"  # a browser checks each time whether a file has changed
CACHE_FOREVER = "max-age=31536000, immutable"
HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "
    "connect-src 'self'; form-action 'none'; frame-ancestors 'none'; base-uri 'none'",
    "Referrer-Policy": "no-referrer",
    "Vary": "Accept-Encoding",
    "X-Content-Type-Options": "nosniff",
}


@dataclass(frozen=True, slots=True)
class StaticFile:
    """A file of the page, plain and compressed."""

    content_type: str
    digest: str
    plain: bytes
    gzipped: bytes


class DashboardBundle:
    """The files of one version. The page links to its assets in a folder named after the version."""

    def __init__(self, files: Mapping[str, StaticFile]) -> None:
        digests = "".join(f"{name} {file.digest}\n" for name, file in files.items())
        self.version = hashlib.sha256(digests.encode()).hexdigest()[:16]
        page = files[PAGE].plain.replace(ASSET_PREFIX, b"%s%s/" % (ASSET_PREFIX, self.version.encode()))
        self.files = {**files, PAGE: _build_static_file(files[PAGE].content_type, page)}


def dashboard_file_handlers(*, keep: bool = True) -> Handlers:
    """Return the handlers, by route.

    The files are read at the first request. With `keep=False`, which is for development, they are read every time.
    """
    dashboard: DashboardBundle | None = None

    async def serve_file(request: web.Request, name: str) -> web.Response:
        nonlocal dashboard
        if dashboard is None or not keep:
            dashboard = await asyncio.to_thread(lambda: DashboardBundle(load_dashboard_files()))
        if name not in dashboard.files:
            raise RequestError("the dashboard has no such file", 404)

        # A page that was opened before an upgrade requests another version: it gets the current files, uncached.
        is_immutable = request.match_info.get("version") == dashboard.version
        caching = CACHE_FOREVER if is_immutable else CACHE_REVALIDATE
        return _static_file_response(request, dashboard.files[name], caching)

    async def root(_request: web.Request) -> web.Response:
        return web.Response(status=302, headers={"Location": "dashboard"})

    async def page(request: web.Request) -> web.Response:
        return await serve_file(request, PAGE)

    async def asset(request: web.Request) -> web.Response:
        return await serve_file(request, request.match_info["file"])

    async def library(request: web.Request) -> web.Response:
        return await serve_file(request, f"vendor/{request.match_info['file']}")

    return {
        "GET /": root,
        "GET /dashboard": page,
        "GET /dashboard/{file}": asset,
        "GET /dashboard/vendor/{file}": library,
        "GET /dashboard/{version}/{file}": asset,
        "GET /dashboard/{version}/vendor/{file}": library,
    }


def load_dashboard_files(folder: Path = FOLDER) -> Mapping[str, StaticFile]:
    """Return all files that browsers may request, by their path below the folder."""
    paths = [path for path in sorted(folder.rglob("*")) if path.suffix in TYPES]
    return {
        path.relative_to(folder).as_posix(): _build_static_file(TYPES[path.suffix], path.read_bytes()) for path in paths
    }


def _build_static_file(content_type: str, content: bytes) -> StaticFile:
    digest = hashlib.sha256(content).hexdigest()[:32]
    return StaticFile(content_type, digest, content, gzip.compress(content, mtime=0))


def _static_file_response(request: web.Request, file: StaticFile, caching: str) -> web.Response:
    """Respond with the file, or with 304 if the browser has it already."""
    headers = {**HEADERS, "Cache-Control": caching}
    cached_etags = request.if_none_match or ()
    if any(etag.value in {file.digest, "*"} for etag in cached_etags):
        response = web.Response(status=304, headers=headers)
    else:
        accepts_gzip = "gzip" in request.headers.get("Accept-Encoding", "").lower()
        response = web.Response(
            body=file.gzipped if accepts_gzip else file.plain,
            content_type=file.content_type,
            charset="utf-8",
            headers=headers,
        )
        if accepts_gzip:
            response.headers["Content-Encoding"] = "gzip"
    response.etag = ETag(file.digest, is_weak=True)  # weak, because the plain and the compressed file share it
    return response
