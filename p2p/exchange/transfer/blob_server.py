"""HTTP handlers that serve files by digest, whole or in byte ranges, their chunk lists, and the manifest.

Files are read in threads, piece by piece; the limits of the connection end a client that does not read. Of a file that
is still being fetched, only clients that send `Prefer: wait=SECONDS` (RFC 7240) get chunks. Clients that accept byte
planes (weight_compression.py) get them; a range always refers to the file itself.
"""

import asyncio
import os
import re
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from time import monotonic

from aiohttp import web

from managers.cluster.download_reports import PendingNetDownload, Receipts
from managers.files.file_ref import KINDS, FileKind, FileRef
from p2p.exchange.file_catalogue import FileCatalogue
from p2p.exchange.manifests import (
    CHUNK_BYTES_MIN,
    ChunkDigestList,
    ManifestPage,
    paginate_refs,
)
from p2p.exchange.transfer.bandwidth import UploadSpeedMeter
from p2p.exchange.transfer.partial_downloads import ActiveDownload, ActiveDownloads
from p2p.exchange.transfer.weight_compression import ENCODING, encode_frame
from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.json_io import Handlers, get_query_param, parse_int_param, raw_json_response
from ringrift_core.blob_digest import CHUNK_BYTES
from ringrift_core.errors import RulesError
from ringrift_core.game.config_key import ConfigKey

HEADER_CHARS_MAX = 100
RANGE = re.compile(r"bytes=[ \t]*(\d{0,18})-(\d{0,18})[ \t]*", re.ASCII)
PIECE_BYTES = 1 << 18  # size of one read from the disk
PREFER_WAIT = re.compile(r"\s*wait=(\d{1,3})\s*", re.ASCII)
WAIT_MAX_S = 10
NOT_HERE_YET = "not_here_yet"  # error code: the chunk is still being fetched


class UnsatisfiableRangeError(ValueError):
    """The range lies outside the file."""


def blob_handlers(
    catalogue: FileCatalogue,
    champions: Callable[[], Mapping[str, str]],
    awaited: Callable[[], Mapping[str, PendingNetDownload]],
    incoming: ActiveDownloads,
    speed: UploadSpeedMeter,
    get_receipts: Callable[[], Receipts] = dict,
) -> Handlers:
    """Build the handlers that serve this node's manifest, chunk lists and blobs.

    The callables supply the manifest's fields of the same names (see `ManifestPage`). `incoming` has the files that
    this node is still fetching, and `speed` records how fast it sends.
    """

    async def manifest(request: web.Request) -> web.Response:
        kind = _parse_kind(get_query_param(request, "kind"))
        game = _parse_game(get_query_param(request, "game"))
        snapshot = await catalogue.current_snapshot()
        refs = snapshot.filter_refs(kind, game)
        cursor = get_query_param(request, "cursor")
        unchanged = request.query.get("unless") == snapshot.root
        delta = None if unchanged or kind or game else catalogue.changes.delta_since(request.query.get("since", ""))
        if unchanged or delta:
            page = delta.new if delta else ()
            next_cursor = None
        else:
            page, next_cursor = _read_page(refs, cursor)

        response = ManifestPage(
            root=snapshot.root,
            total=len(refs),
            refs=page,
            next=next_cursor,
            champions=dict(champions()),
            awaited=dict(awaited()),
            receipts=dict(get_receipts()) if parse_int_param(request, "receipts", 0, 1, 0) else {},
            since=None if delta is None else delta.before,
            gone=() if delta is None else delta.gone,
        )
        return raw_json_response(await asyncio.to_thread(response.model_dump_json))

    async def blob(request: web.Request) -> web.StreamResponse:
        sha256 = parse_path_digest(request)
        wait_s = _parse_prefer_wait_s(request)
        file = incoming.get(sha256)
        if wait_s and file is not None:
            return await _stream_partial_download(request, file, wait_s, speed)
        await catalogue.current_snapshot()
        path = await asyncio.to_thread(catalogue.find_path, sha256)
        if path is None:
            raise _blob_not_found_error(request)
        return await send_file(request, path, sha256, speed)

    chunks = partial(_send_chunk_list, catalogue=catalogue)
    return {"GET /manifest": manifest, "GET /blobs/{sha256}": blob, "GET /blobs/{sha256}/chunks": chunks}


def _read_page(refs: tuple[FileRef, ...], cursor: str | None) -> tuple[tuple[FileRef, ...], str | None]:
    try:
        return paginate_refs(refs, cursor)
    except ValueError:
        raise RequestError(f"invalid cursor {str(cursor)[:20]!r}; use `next` from an earlier response") from None


async def _send_chunk_list(request: web.Request, catalogue: FileCatalogue) -> web.Response:
    await catalogue.current_snapshot()
    sha256 = parse_path_digest(request)
    chunk_bytes = _parse_chunk_bytes(request)
    size_and_digests = await asyncio.to_thread(catalogue.read_chunk_digests, sha256, chunk_bytes)
    if size_and_digests is None:
        raise _blob_not_found_error(request)
    size_bytes, digests = size_and_digests
    chunk_list = ChunkDigestList(size_bytes=size_bytes, chunks=digests, chunk_bytes=chunk_bytes)
    return raw_json_response(chunk_list.model_dump_json())


async def send_file(
    request: web.Request,
    path: Path,
    sha256: str,
    speed: UploadSpeedMeter,
    extra_headers: Mapping[str, str] | None = None,
) -> web.StreamResponse:
    """Send a file, or the requested range of it."""
    try:
        handle = await asyncio.to_thread(os.open, path, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        raise _blob_not_found_error(request) from None
    try:
        size = os.fstat(handle).st_size
        headers = {"Accept-Ranges": "bytes", "ETag": f'"{sha256}"', "Content-Type": "application/octet-stream"}
        headers.update(extra_headers or {})
        try:
            requested = parse_range_header(request.headers.get("Range"), size)
        except UnsatisfiableRangeError:
            return web.Response(status=416, headers={**headers, "Content-Range": f"bytes */{size}"})

        byte_range = range(size) if requested is None else requested
        if requested is not None:
            headers["Content-Range"] = f"bytes {byte_range.start}-{byte_range.stop - 1}/{size}"
        response = web.StreamResponse(status=200 if requested is None else 206, headers=headers)
        read = _negotiate_encoding(request, response)
        if "Content-Encoding" not in response.headers:
            response.content_length = len(byte_range)
        await response.prepare(request)
        if request.method != "HEAD":
            await _stream_range(response, partial(read, handle), byte_range, speed)
        return response
    finally:
        await asyncio.to_thread(os.close, handle)


def parse_range_header(header: str | None, size: int) -> range | None:
    """Return the bytes that a Range header requests, or None for the whole file.

    Raises UnsatisfiableRangeError if the file has none of those bytes.

    An invalid header, and one with several ranges, are ignored, as RFC 9110, 14.2 allows.
    """
    match = None if header is None or len(header) > HEADER_CHARS_MAX else RANGE.fullmatch(header)
    if match is None or not (match[1] or match[2]):
        return None
    first, last = match.groups()
    if not first:  # `bytes=-N` requests the last N bytes
        if int(last) == 0 or size == 0:
            raise UnsatisfiableRangeError
        return range(max(0, size - int(last)), size)
    if last and int(last) < int(first):
        return None
    if int(first) >= size:
        raise UnsatisfiableRangeError
    return range(int(first), min(int(last) + 1, size) if last else size)


async def _stream_partial_download(
    request: web.Request, file: ActiveDownload, wait_s: float, speed: UploadSpeedMeter
) -> web.StreamResponse:
    """Send the requested chunks of a file that is being fetched, each as soon as it is here.

    The response ends early when a chunk does not come in `wait_s`.
    """
    size = file.content.size_bytes
    chunk_bytes = file.content.chunk_bytes
    try:
        byte_range = parse_range_header(request.headers.get("Range"), size)
    except UnsatisfiableRangeError:
        byte_range = None
    if byte_range is None or byte_range.start % chunk_bytes:
        raise RequestError("for a file that is still being fetched, request a range that starts at a chunk boundary")
    handle = file.open_reader()  # open it before waiting, because the download may close its file meanwhile
    try:
        if not await file.wait_for_chunk(byte_range.start // chunk_bytes, wait_s):
            raise RequestError("this node does not have that chunk yet", 503, code=NOT_HERE_YET)

        response = web.StreamResponse(status=206, headers={"Content-Type": "application/octet-stream"})
        response.headers["Content-Range"] = f"bytes {byte_range.start}-{byte_range.stop - 1}/{size}"
        read = _negotiate_encoding(request, response)
        response.enable_chunked_encoding()
        await response.prepare(request)

        sent_bytes = 0
        writing_s = 0.0
        for start in range(byte_range.start, byte_range.stop, chunk_bytes):
            if not await file.wait_for_chunk(start // chunk_bytes, wait_s):
                break
            chunk = await asyncio.to_thread(read, handle, min(chunk_bytes, byte_range.stop - start), start)
            started = monotonic()
            await response.write(chunk)
            sent_bytes += len(chunk)
            writing_s += monotonic() - started
        speed.record_transfer(sent_bytes, writing_s)
        await response.write_eof()
        return response
    finally:
        await asyncio.to_thread(os.close, handle)


def _negotiate_encoding(request: web.Request, response: web.StreamResponse) -> Callable[[int, int, int], bytes]:
    """Set the encoding of a response, and return a function like `os.pread` that reads in that encoding."""
    is_encoded = request.headers.get("Accept-Encoding") == ENCODING
    if is_encoded:
        response.headers.update({"Content-Encoding": ENCODING, "Vary": "Accept-Encoding"})

    def read(handle: int, size: int, offset: int) -> bytes:
        piece = os.pread(handle, size, offset)
        if len(piece) < size:
            return b""
        return encode_frame(piece) if is_encoded else piece

    return read


async def _stream_range(
    response: web.StreamResponse, read: Callable[[int, int], bytes], part: range, speed: UploadSpeedMeter
) -> None:
    sent_bytes = 0
    writing_s = 0.0
    for offset in part[::PIECE_BYTES]:
        piece = await asyncio.to_thread(read, min(PIECE_BYTES, part.stop - offset), offset)
        if not piece:  # the file has become shorter
            response.force_close()
            return
        started = monotonic()
        await response.write(piece)
        sent_bytes += len(piece)
        writing_s += monotonic() - started
    speed.record_transfer(sent_bytes, writing_s)
    await response.write_eof()


def parse_path_digest(request: web.Request) -> str:
    """Return the digest in a request's path. Raises RequestError if it is malformed."""
    sha256 = request.match_info["sha256"]
    if len(sha256) != 64 or not set(sha256) <= set("0123456789abcdef"):
        raise RequestError("a blob is identified by its SHA-256: 64 lowercase hex digits")
    return sha256


def _parse_chunk_bytes(request: web.Request) -> int:
    chunk_bytes = parse_int_param(request, "bytes", CHUNK_BYTES_MIN, CHUNK_BYTES, CHUNK_BYTES)
    if chunk_bytes & (chunk_bytes - 1):
        raise RequestError(f"the chunk size (`bytes`) is {chunk_bytes}; use a power of two")
    return chunk_bytes


def _parse_prefer_wait_s(request: web.Request) -> int:
    """Return how long the client waits for a chunk, or 0 if it does not."""
    match = PREFER_WAIT.fullmatch(request.headers.get("Prefer", "")[:20])
    return 0 if match is None else min(WAIT_MAX_S, int(match[1]))


def _blob_not_found_error(request: web.Request) -> RequestError:
    return RequestError(f"{request.match_info['sha256']} is missing or incomplete on this node", 404)


def _parse_kind(text: str | None) -> FileKind | None:
    parsed_kind = next((kind for kind in KINDS if kind == (text or "").lower()), None)
    if text is not None and parsed_kind is None:
        raise RequestError(f"kind is {text[:20]!r}; use {', '.join(KINDS)}")
    return parsed_kind


def _parse_game(text: str | None) -> str | None:
    try:
        return None if text is None else str(ConfigKey.parse_typed(text))
    except RulesError as error:
        raise RequestError(str(error)) from None
