"""ProviderClient before a server on loopback, on the test's own time."""

import asyncio
import logging
from dataclasses import replace

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from managers.rental.provider import OrderRefusedError, ProviderError
from p2p.auth.token_credentials import SecretToken
from p2p.rental.providers import api_client
from p2p.rental.providers.api_client import ProviderClient, ProviderEndpoint
from tests.support.system.waiting import DEADLINE_S

KEY = "secret-key-0123456789"
LIST = ProviderEndpoint("GET", "/machines/{}/", 3.0, is_idempotent=True)
RENT = ProviderEndpoint("PUT", "/asks/{}/", 3.0)


class Provider:
    """Gives one answer after the other, the last one again and again."""

    def __init__(self, *answers):
        self.responses = [*answers]
        self.calls: list[tuple[float, str, str]] = []  # time, method with path and query, credential
        self.now = 100.0

    async def answer(self, request: web.Request) -> web.StreamResponse:
        self.calls.append((self.now, f"{request.method} {request.raw_path}", request.headers["Authorization"]))
        answer = self.responses.pop(0) if len(self.responses) > 1 else self.responses[0]
        if answer == "cut":
            request.transport.abort()
        if answer == "hang":
            await asyncio.sleep(DEADLINE_S)
        return answer(request) if callable(answer) else web.Response(status=503)

    async def sleep(self, seconds: float) -> None:
        self.now += seconds
        await asyncio.sleep(0)

    def use(self, work, **options):
        async def run():
            app = web.Application()
            app.router.add_route("*", "/{path:.*}", self.answer)
            async with TestServer(app) as server:
                url = f"http://127.0.0.1:{server.port}/v2/"
                calls = ProviderClient(
                    "cloud", url, SecretToken(KEY, "test"), monotonic=lambda: self.now, sleep=self.sleep, **options
                )
                async with calls:
                    return await work(calls)

        return asyncio.run(run())

    def times(self) -> list[float]:
        return [round(at - 100, 1) for at, _, _ in self.calls]


def status(code, text="{}", **headers):
    return lambda _: web.Response(
        status=code, text=text, headers={key.replace("_", "-"): it for key, it in headers.items()}
    )


def test_a_call_has_its_path_its_query_and_the_key_in_a_header():
    provider = Provider(status(200, '{"a": 1}'))
    reply = provider.use(lambda calls: calls.request(LIST, "a/b", query={"limit": "25"}))
    assert (reply.status, reply.content) == (200, b'{"a": 1}')
    assert provider.calls == [(100.0, "GET /v2/machines/a%2Fb/?limit=25", f"Bearer {KEY}")]


@pytest.mark.parametrize(("body", "content_type"), [({"price": 1}, b"application/json"), (None, b"")])
def test_only_a_body_is_declared_as_json(body, content_type):
    provider = Provider(lambda request: web.Response(text=request.headers.get("Content-Type", "")))
    assert provider.use(lambda calls: calls.request(LIST, "1", body=body)).content == content_type


def test_calls_of_an_endpoint_take_turns_with_a_pause_and_do_not_hold_up_others():
    provider = Provider(status(200))

    async def work(calls):
        await asyncio.gather(*(calls.request(LIST, str(it)) for it in range(3)))
        await calls.request(RENT, "1")

    provider.use(work)
    assert provider.times() == [0, 3, 6, 6]


def test_a_question_is_repeated_after_growing_waits_and_an_order_never():
    provider = Provider(status(429, "too frequent"), status(502), "cut", status(200))
    assert provider.use(lambda calls: calls.request(LIST, "1")).status == 200
    waits = [after - before for before, after in zip(provider.times(), provider.times()[1:], strict=False)]
    assert [3 <= waits[0] <= 4, 4 <= waits[1] <= 8, 8 <= waits[2] <= 16] == [True] * 3
    for answer in (status(429), status(500), status(200)):
        provider = Provider(answer)
        provider.use(lambda calls: calls.request(RENT, "1"))
        assert len(provider.calls) == 1
    impatient = replace(RENT, limit_s=2.0)
    for answer, endpoint, why in (("cut", RENT, "disconnected"), ("hang", impatient, "no response within 2 s")):
        provider = Provider(answer)
        with pytest.raises(ProviderError, match=why) as error:
            provider.use(lambda calls, endpoint=endpoint: calls.request(endpoint, "1"))
        assert len(provider.calls) == 1
        assert not isinstance(error.value, OrderRefusedError)  # it may have taken effect


def test_a_question_is_given_up_in_the_end():
    provider = Provider(status(503))
    assert provider.use(lambda calls: calls.request(LIST, "1")).status == 503
    assert len(provider.calls) == 1 + len(api_client.WAITS_S)


def test_retry_after_is_obeyed_also_by_the_next_caller():
    provider = Provider(status(429, Retry_After="50"), status(200))
    provider.use(lambda calls: calls.request(LIST, "1"))
    assert provider.times() == [0, 50]
    provider = Provider(status(429, Retry_After="1000"), status(200))

    async def ask_twice(calls):
        assert (await calls.request(LIST, "1")).status == 429
        await calls.request(LIST, "1")

    with pytest.raises(OrderRefusedError, match=r"for 1000 s: \{\}"):
        provider.use(ask_twice)
    provider = Provider(status(429, Retry_After="50"), status(200))

    async def order_twice(calls):
        assert (await calls.request(RENT, "1")).status == 429
        with pytest.raises(OrderRefusedError, match="for 50 s"):
            await calls.request(RENT, "1")

    provider.use(order_twice)
    provider = Provider(status(429, Retry_After="Wed, 21 Oct 2026 07:28:00 GMT"), status(200))
    provider.use(lambda calls: calls.request(LIST, "1"))
    assert len(provider.calls) == 2


def test_answers_are_bounded(monkeypatch):
    monkeypatch.setattr(api_client, "RESPONSE_BYTES_MAX", 1000)
    with pytest.raises(ProviderError, match="more than 1000 bytes"):
        Provider(status(200, "x" * 1001)).use(lambda calls: calls.request(RENT, "1"))


def test_redirects_are_not_followed():
    provider = Provider(status(302, Location="/elsewhere"))
    assert provider.use(lambda calls: calls.request(LIST, "1")).status == 302
    assert len(provider.calls) == 1


def test_the_key_is_in_no_message_answer_or_log(caplog):
    caplog.set_level(logging.DEBUG)
    provider = Provider(status(401, f'{{"error": "bad key {KEY}"}}'))
    assert provider.use(lambda calls: calls.request(LIST, "1")).content == b'{"error": "bad key (key)"}'
    assert KEY not in caplog.text

    async def nowhere():
        async with ProviderClient(
            "cloud", "http://127.0.0.1:1", SecretToken(KEY, "test"), sleep=provider.sleep
        ) as calls:
            await calls.request(RENT, "1")

    with pytest.raises(ProviderError, match=r"cloud: PUT /asks/.*: Connection refused"):
        asyncio.run(nowhere())


def test_an_account_wide_limit_spaces_the_calls_of_different_endpoints():
    async def work(calls):
        await calls.request(LIST, "a")
        await calls.request(ProviderEndpoint("DELETE", "/machines/{}/", 3.0), "a")

    provider = Provider(status(200))
    provider.use(work, spacing_s=1.0)
    assert provider.times() == [0, 1]


@pytest.mark.parametrize(("variable", "no_proxy"), [("http_proxy", ""), ("all_proxy", ""), ("http_proxy", "127.0.0.1")])
def test_calls_follow_the_proxy_variables(monkeypatch, variable, no_proxy):
    """The server is its own proxy. A proxy gets the whole URL as the request's target."""
    provider = Provider(status(200))

    async def work(calls):
        monkeypatch.setenv(variable, calls._url.removesuffix("/v2"))
        monkeypatch.setenv("no_proxy", no_proxy)
        await calls.request(LIST, "1")

    provider.use(work)
    assert provider.calls[0][1].startswith("GET /v2/" if no_proxy else "GET http://127.0.0.1:")
