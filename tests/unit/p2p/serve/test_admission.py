"""The file of tokens, the limits of callers, and the options that the server refuses."""

from pathlib import Path
from types import SimpleNamespace

import pytest
from aiohttp import web

from p2p.api.route_spec import GAME_BYTES_MAX
from p2p.serve import admission
from p2p.serve.admission import CallerRateLimiter, CallerTokens
from p2p.serve.move_server import ROUTES
from p2p.serve.options import ServeOptions, parse_networks, parse_origins
from p2p.transport.server.error_responses import RequestError
from ringrift_core.config.environment import ConfigError
from tests.support.nodes.direct_calls import FakeRequest
from tests.support.system.threadless_loop import loop_time, threadless

A, B = "a-token-of-a-test-0001", "b-token-of-a-test-0002"
OPTIONS = {
    "host": "127.0.0.1", "port": 0, "follow": (), "workers": 1, "device": "cpu", "tokens": None, "public": False,
    "open_max": 1, "per_s": None, "origins": (), "tls": None,
}  # fmt: skip


def tokens(folder: Path, text: str, encoding: str = "utf-8", mode: int = 0o600) -> CallerTokens:
    path = folder / "tokens"
    path.write_text(text, encoding)
    path.chmod(mode)
    return CallerTokens(path)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_tokens_are_read_as_editors_save_them(tmp_path: Path, encoding: str):
    found = tokens(tmp_path, f'# callers\r\n\r\n  site\t{A}  # the website\r\nbot\u00a0"{B}"', encoding)
    assert [found.find_caller(it) for it in (A, B, A[:-1], "")] == ["site", "bot", None, None]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "is empty"),
        (A, "tokens:1: expected a name"),
        (f"a {A}\nb short", "tokens:2: "),
        (f"a {A}\nb {A}", "the same token"),
    ],
)
def test_a_wrong_line_is_named_without_its_token(tmp_path: Path, text: str, message: str):
    with pytest.raises(ConfigError, match=message) as error:
        tokens(tmp_path, text)
    assert A not in str(error.value)


def test_tokens_that_others_can_read_are_refused(tmp_path: Path):
    with pytest.raises(ConfigError, match="chmod 600"):
        tokens(tmp_path, f"a {A}", mode=0o644)


def is_admitted(limits: CallerRateLimiter, caller: str, now: float = 0.0) -> bool:
    try:
        with limits.admit_request(caller, now):
            return True
    except RequestError as error:
        return error.status != 429


def test_open_requests_are_limited_for_each_caller():
    limits = CallerRateLimiter(2, None)
    with limits.admit_request("a", 0), limits.admit_request("a", 0):
        assert [is_admitted(limits, it) for it in "ab"] == [False, True]
    assert is_admitted(limits, "a")


def test_the_rate_is_limited_for_each_caller():
    limits = CallerRateLimiter(2, 1.0)
    assert [is_admitted(limits, it) for it in "aaab"] == [True, True, False, True]
    assert [is_admitted(limits, "a", 1.0) for _ in range(2)] == [True, False]


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"host": "0.0.0.0"}, "use --tokens FILE, or --public"),
        ({"follow": ("gpu-1:8770",)}, "one existing folder, or URLs"),
        ({"follow": ("http://gpu-1:8770/dashboard",)}, "not the URL of a node"),
        ({"follow": (".", "http://gpu-1:8770")}, "not the URL of a node"),
        ({"follow": ("http://gpu-1:99999",)}, "not the URL of a node"),
        ({"public": True, "networks": ("10.0.0.0/8",)}, "use one of them"),
        ({"device": "gpu"}, "unknown device"),
    ],
)
def test_wrong_options_are_explained(changes: dict, message: str):
    with pytest.raises(ConfigError, match=message):
        ServeOptions(**OPTIONS | changes)


def test_allowed_networks_are_normalized_and_open_a_public_address():
    networks = parse_networks(["10.0.0.0/8, 192.168.1.0/24", "172.18.0.5/16", "203.0.113.7", "fd00::/8"])
    assert networks == ("10.0.0.0/8", "192.168.1.0/24", "172.18.0.0/16", "203.0.113.7/32", "fd00::/8")
    ServeOptions(**OPTIONS | {"host": "0.0.0.0", "networks": networks})
    with pytest.raises(ConfigError, match=r"--allow-network .*game-server.*CIDR"):
        parse_networks(["game-server"])


@pytest.mark.parametrize(
    ("written", "sent"),
    [
        ("HTTPS://Games.Example.org:443/", "https://games.example.org"),
        ("http://example.org:80", "http://example.org"),
        ("http://example.org:443", "http://example.org:443"),
        ("https://bücher.example", "https://xn--bcher-kva.example"),
        ("http://[0:0::1]:3000", "http://[::1]:3000"),
        ("https://a.test, 'https://b.test'", "https://a.test https://b.test"),
        ("*", "*"),
    ],
)
def test_allowed_origins_take_the_form_that_browsers_send(written, sent):
    assert parse_origins([written]) == tuple(sent.split())


@pytest.mark.parametrize(
    "written",
    [
        *("example.org", "https://*.example.org", "https://example.org/game", "https://example.org?a", "https://"),
        *("https://me@example.org", "https://example.org:99999", "ftp://example.org", "http://127.1", "null", ""),
    ],
)
def test_an_origin_that_could_never_match_is_refused(written):
    with pytest.raises(ConfigError, match="not a website origin"):
        parse_origins([written])


def test_a_burst_grows_with_the_rate():
    fast = CallerRateLimiter(1, 5)
    assert sum(is_admitted(fast, "a") for _ in range(20)) == 10


def test_the_least_recent_caller_is_forgotten(monkeypatch):
    monkeypatch.setattr(admission, "CALLERS_MAX", 2)
    slow = CallerRateLimiter(1, 0.1)
    assert [is_admitted(slow, caller) for caller in "abacab"] == [True, True, False, True, False, True]


class GuardedServer:
    def __init__(self, **changes):
        self.counted = []
        self.guard = admission.ServeRequestGuard(ROUTES, ["/ai/move"], ServeOptions(**OPTIONS | changes), self)

    def record_request(self, *fields):
        self.counted.append(fields)

    async def send(self, line, status=200, **fields):
        async def handle(_request):
            return web.Response(status=status)

        return await self.guard.middleware(FakeRequest(*line.split(), **fields), handle)


@pytest.mark.parametrize(
    ("allowed", "origin", "status", "granted"),
    [
        ("*", "https://a.test", 204, True),
        ("https://a.test", "https://a.test", 204, True),
        ("https://a.test", "https://b.test", 403, False),
        ("*", None, 204, False),
    ],
)
@threadless
async def test_a_preflight_grants_access_only_to_allowed_origins(allowed, origin, status, granted):
    response = await GuardedServer(origins=(allowed,)).send("OPTIONS /move", headers={"Origin": origin})
    assert (response.status, "Access-Control-Allow-Origin" in response.headers) == (status, granted)


@threadless
async def test_requests_are_counted_by_route_and_unknown_paths_share_one_label(monkeypatch):
    monkeypatch.setattr(admission, "time", SimpleNamespace(monotonic=lambda: 100 + loop_time()))
    server = GuardedServer()
    await server.send("GET /api/replay/1")
    await server.send("GET /api/replays")
    await server.send("POST /move", content_length=GAME_BYTES_MAX + 1)
    await server.send("POST /move", upload_s=2)
    assert server.counted == [
        ("other", 501, "", 0),
        ("other", 404, "", 0),
        ("/move", 413, "", 0),
        ("/move", 200, "", 2),
    ]


@threadless
async def test_a_wrong_token_gets_a_challenge(tmp_path):
    server = GuardedServer()
    server.guard.tokens = tokens(tmp_path, f"bot {A}")
    for header in (f"Bearer {B}", f"Basic {A}"):
        response = await server.send("GET /players", headers={"Authorization": header})
        assert (response.status, "WWW-Authenticate" in response.headers) == (401, True)


@threadless
async def test_a_password_for_a_web_server_is_not_taken_for_a_token(tmp_path, monkeypatch):
    server = GuardedServer()
    server.guard.tokens = tokens(tmp_path, f"bot {A}")
    monkeypatch.setattr(server.guard, "_is_from_allowed_network", lambda _request: True)
    assert (await server.send("GET /players", headers={"Authorization": "Basic YTpi"})).status == 200


@threadless
async def test_callers_without_tokens_are_limited_by_address():
    server = GuardedServer(per_s=1e-6)
    responses = [await server.send("GET /players", remote=f"192.0.2.{host}") for host in (1, 2, 1)]
    assert [response.status for response in responses] == [200, 200, 429]


@threadless
async def test_a_closing_server_ends_each_connection():
    server = GuardedServer()
    server.guard.is_closing = True
    assert (await server.send("GET /players")).keep_alive is False


@threadless
async def test_only_failures_of_the_web_game_are_logged(caplog):
    server = GuardedServer()
    for line, status in [("POST /move", 503), ("POST /ai/move", 200), ("POST /ai/move", 499)]:
        await server.send(line, status)
    assert caplog.text == ""
    await server.send("POST /ai/move", 503)
    assert "127.0.0.1" in caplog.text


def test_tokens_or_public_open_a_public_address(tmp_path):
    for permission in ({"tokens": tmp_path}, {"public": True}):
        assert ServeOptions(**OPTIONS | {"host": "192.0.2.1", **permission}).host == "192.0.2.1"


@pytest.mark.parametrize("follow", [("ftp://a.test",), ("http://me@a.test",), ("http://",), (".", "..")])
def test_only_one_folder_or_plain_node_urls_can_be_followed(follow):
    with pytest.raises(ConfigError, match="--follow"):
        ServeOptions(**OPTIONS | {"follow": follow})


def test_each_source_has_its_own_cache_however_its_url_is_written():
    sources = ("http://a.test", "http://A.test:80/", "http://b.test", ".", "..")
    folders = [ServeOptions(**OPTIONS | {"follow": (source,)}).cache_folder for source in sources]
    assert folders[0] == folders[1]
    assert len(set(folders)) == 4
