"""The file of tokens, the limits of callers, and the options that the server refuses."""

from pathlib import Path

import pytest

from p2p.serve.admission import CallerRateLimiter, CallerTokens
from p2p.serve.options import ServeOptions, parse_networks
from p2p.transport.server.error_responses import RequestError
from ringrift_core.config.environment import ConfigError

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


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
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
        ({"origins": ("example.org",)}, "not a website"),
        ({"public": True, "networks": ("10.0.0.0/8",)}, "use one of them"),
        ({"device": "gpu"}, "unknown device"),
    ],
)
def test_wrong_options_are_explained(changes: dict, message: str):
    with pytest.raises(ConfigError, match=message):
        ServeOptions(**OPTIONS | changes)


def test_allowed_networks_are_normalized_and_open_a_public_address():
    networks = parse_networks(["10/8, 192.168.1.*", "172.18.0.5/16", "203.0.113.7", "[fd00::]/8"])
    assert networks == ("10.0.0.0/8", "192.168.1.0/24", "172.18.0.0/16", "203.0.113.7/32", "fd00::/8")
    ServeOptions(**OPTIONS | {"host": "0.0.0.0", "networks": networks})
    with pytest.raises(ConfigError, match=r"--allow-network .*game-server.*CIDR"):
        parse_networks(["game-server"])
