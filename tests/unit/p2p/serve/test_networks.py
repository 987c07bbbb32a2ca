"""Who is admitted with `--allow-network`."""

import asyncio
from unittest.mock import Mock

import pytest
from aiohttp import web
from aiohttp.test_utils import make_mocked_request

from p2p.serve.admission import CallerTokens, ServeRequestGuard
from p2p.serve.options import ServeOptions
from tests.unit.p2p.serve.test_admission import OPTIONS

TOKEN = "a-token-of-a-test-0001"


@pytest.mark.parametrize(
    ("address", "headers", "without_tokens", "with_tokens"),
    [
        ("10.1.2.3", {}, 200, 200),
        ("::ffff:10.1.2.3", {}, 200, 200),
        ("127.0.0.1", {}, 200, 401),
        ("10.2.0.1", {}, 403, 401),
        ("fd00::1", {}, 403, 401),
        ("10.2.0.1", {"X-Forwarded-For": "10.1.2.3"}, 403, 401),
        ("10.1.2.3", {"X-Forwarded-For": "203.0.113.7"}, 403, 401),
        ("10.2.0.1", {"Authorization": f"Bearer {TOKEN}"}, 403, 200),
        ("10.1.2.3", {"Origin": "https://example.org"}, 403, 403),
    ],
)
def test_only_direct_callers_from_the_network_need_no_token(tmp_path, address, headers, without_tokens, with_tokens):
    door = ServeRequestGuard((), ["/ai/move"], ServeOptions(**OPTIONS | {"networks": ("10.1.0.0/16",)}), Mock())
    ends = {"peername": (address, 40000), "sockname": ("10.1.0.1", 8760), "socket": Mock()}

    async def handle(_request: web.Request) -> web.Response:
        return web.Response()

    async def call() -> int:
        request = make_mocked_request("POST", "/ai/move", headers, transport=Mock(get_extra_info=ends.get))
        return (await door.middleware(request, handle)).status

    assert asyncio.run(call()) == without_tokens
    (tmp_path / "tokens").touch(0o600)
    (tmp_path / "tokens").write_text(f"bot {TOKEN}\n")
    door.tokens = CallerTokens(tmp_path / "tokens")
    assert asyncio.run(call()) == with_tokens
