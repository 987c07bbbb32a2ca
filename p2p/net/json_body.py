"""Reads request bodies and checks them before a handler runs: size, time, JSON syntax, nesting depth.

The depth is counted without recursion, before the JSON is parsed.
"""

import asyncio
import json
import re

from aiohttp import web

from p2p.net.errors import RequestError

DEPTH_MAX = 32  # nested lists and objects
# A string without an end matches up to the end of the text, so that each byte is scanned only once
_TOKEN = re.compile(rb'"(?:[^"\\]|\\.)*+(?:"|\\?\Z)|[\[{]|[\]}]', re.DOTALL)


async def read_body(request: web.Request, limit_s: float, bytes_max: int) -> bytes:
    """Read the body of a request; RequestError if it has a Content-Encoding, is too long or takes too long.

    A body without Content-Length is read up to the limit of the aiohttp application before its length is checked.
    """
    if request.headers.get("Content-Encoding", "identity").strip().lower() != "identity":
        raise RequestError("send the body uncompressed, without Content-Encoding", 415)
    if (request.content_length or 0) > bytes_max:
        raise RequestError("the request body is too long", 413)
    try:
        async with asyncio.timeout(limit_s):
            content = await request.read()
    except TimeoutError:
        raise RequestError(f"the request body did not arrive within {limit_s:g} s", 408) from None
    except web.HTTPRequestEntityTooLarge:
        raise RequestError("the request body is too long", 413) from None
    except (web.RequestPayloadError, web.HTTPException, ConnectionError) as error:
        raise RequestError("the request body is incomplete or malformed") from error
    if len(content) > bytes_max:
        raise RequestError("the request body is too long", 413)
    return content


def check_json(content: bytes) -> None:
    """RequestError unless a body is empty, or JSON in UTF-8 of at most DEPTH_MAX levels."""
    if not content:
        return
    if is_nested_too_deep(content, DEPTH_MAX):
        raise RequestError(f"the request body is nested more than {DEPTH_MAX} levels deep")
    try:
        json.loads(content.decode())
    except (ValueError, RecursionError):
        raise RequestError("the request body is not valid JSON") from None


def is_nested_too_deep(content: bytes, depth_max: int) -> bool:
    """Whether lists and objects are nested deeper than `depth_max`; takes linear time for any content."""
    depth = 0
    for token in _TOKEN.finditer(content):
        letter = token[0][:1]
        if letter in b"[{":
            depth += 1
            if depth > depth_max:
                return True
        elif letter in b"]}":
            depth -= 1
    return False
