"""Calls from node to node: signed, bounded, to the address that answers, and every way they go wrong."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from types import SimpleNamespace

import aiohttp
import pytest
from aiohttp import web

from managers.runtime.circuit_breaker import CircuitBreaker, CircuitState
from managers.state.commands import Join
from p2p.api.auth_middleware import SENDER
from p2p.auth.node_key import NodeKey
from p2p.auth.request_signatures import ENVELOPE_HEADER
from p2p.transport.client import signed_calls
from p2p.transport.client.signed_calls import (
    OFFSET_MAX_S,
    RELAYED_S,
    UNPROVEN_S,
    CallerIdentity,
    CallError,
    CallRefusedError,
    CallTimeoutError,
    NodeRequest,
    ResponseTooLargeError,
    SignedClient,
    UnreachableError,
)
from p2p.transport.server.error_responses import Handler
from tests.support.nodes.in_process_mesh import WALL, InProcessMesh
from tests.support.system.virtual_time import run_virtual
from tests.support.system.waiting import DEADLINE_S

NOBODY = "127.0.0.1:1"  # a port that nobody listens at


async def who(request: web.Request) -> web.StreamResponse:
    """Who asks, by the guard."""
    return web.json_response({"from": request[SENDER], "query": request.query_string})


def mesh(**ahead_s: float) -> InProcessMesh:
    made = InProcessMesh(ahead_s=ahead_s)
    made.join("a", "b", "c")
    return made


async def ask(
    calls: SignedClient, path: str = "/jobs?kind=a%20b", bytes_max: int = 1000, timeout_s: float = 5.0
) -> bytes:
    return await calls.request("b", "GET", path, timeout_s=timeout_s, bytes_max=bytes_max)


def run(
    made: InProcessMesh, test: Callable[[SignedClient], Awaitable[None]], breaker: CircuitBreaker | None = None
) -> None:
    """A test with the calls of `a` to `b`, behind the real guard."""

    async def inside() -> None:
        async with made.serving("b", {"GET /jobs": who, "POST /admin/halt": who}), made.calls("a", breaker) as calls:
            await test(calls)

    asyncio.run(inside())


def test_a_member_is_asked_under_its_own_name_with_the_query_as_it_was_signed():
    async def test(calls: SignedClient) -> None:
        assert await ask(calls) == b'{"from": "a", "query": "kind=a b"}'

    run(mesh(), test)


def test_calls_in_a_row_use_one_connection_so_that_those_of_a_burst_expire():
    ports: list[int] = []

    async def note_port(request: web.Request) -> web.StreamResponse:
        ports.append(request.get_extra_info("peername")[1])
        return web.Response()

    async def test() -> None:
        made = mesh()
        async with made.serving("b", {"GET /jobs": note_port}), made.calls("a") as calls:
            await asyncio.gather(*(ask(calls) for _ in range(3)))
            for _ in range(3):
                await ask(calls)

    asyncio.run(test())
    assert (len({*ports[:3]}), len({*ports[3:]})) == (3, 1)


def test_calls_that_wait_for_a_proof_do_not_open_the_circuit_at_once():
    proofs = iter([False] * 5 + [True])

    async def verify_address(_node: str, _address: str) -> bool:
        return next(proofs)

    async def test(calls: SignedClient) -> None:
        calls._verify_address = verify_address
        for _ in range(5):
            with pytest.raises(UnreachableError, match="did not prove"):
                await ask(calls)
        assert await ask(calls)

    run(mesh(), test, CircuitBreaker(failure_threshold=3))


def test_a_refusal_has_status_code_and_words():
    async def test(calls: SignedClient) -> None:
        with pytest.raises(CallRefusedError) as caught:
            await calls.request("b", "POST", "/admin/halt", b"{}", timeout_s=DEADLINE_S, bytes_max=100)
        assert (caught.value.status, caught.value.code, caught.value.node) == (403, "not_allowed", "b")
        assert "worker may not POST /admin/halt" in str(caught.value)

    run(mesh(), test)


@pytest.mark.parametrize("ahead_s", [-OFFSET_MAX_S + 1, 100.0, OFFSET_MAX_S - 1])
def test_a_clock_that_is_off_is_learned_and_the_call_repeated(ahead_s: float):
    async def test(calls: SignedClient) -> None:
        for _ in range(2):
            assert (await ask(calls)).startswith(b'{"from": "a"')

    run(mesh(b=ahead_s), test)


@pytest.mark.parametrize("ahead_s", [-OFFSET_MAX_S - 100, OFFSET_MAX_S + 100])
def test_a_clock_that_is_too_far_off_is_not_followed(ahead_s: float):
    async def test(calls: SignedClient) -> None:
        with pytest.raises(CallRefusedError, match="s; synchronize both with a time server"):
            await ask(calls)

    run(mesh(b=ahead_s), test)


@pytest.mark.parametrize("told", ['"x"', "true", "null", "1e999", "-1e999", "NaN", f"{WALL}"])
def test_a_server_time_that_is_none_moves_no_clock(told: str):
    made, asked = mesh(), []

    async def liar(request: web.Request) -> web.StreamResponse:
        asked.append(request.path)
        details = f'{{"server_time": {told}}}'
        text = f'{{"error": {{"code": "clock_off", "message": "m", "details": {details}}}}}'
        return web.Response(status=401, text=text)

    async def inside() -> None:
        app = web.Application()
        app.add_routes([web.get("/jobs", liar)])
        async with made.serving_app("b", app), made.calls("a") as calls:
            with pytest.raises(CallRefusedError):
                await ask(calls)

    asyncio.run(inside())
    assert len(asked) == 1


def test_the_next_address_is_tried_and_the_one_that_answered_comes_first_then():
    made = mesh()

    async def test(calls: SignedClient) -> None:
        good = made.addresses["b"][0]
        made.addresses["b"] = (NOBODY, good)
        assert await ask(calls)
        made.addresses["b"] = (NOBODY, good, NOBODY)
        assert await ask(calls)

    run(made, test)


def test_somebody_else_at_a_former_address_is_passed_by():
    made = mesh()

    async def test(calls: SignedClient) -> None:
        async with made.serving("c", {"GET /jobs": who}):
            made.addresses["b"] = (*made.addresses["c"], *made.addresses["b"])
            assert await ask(calls)
            made.addresses["b"] = made.addresses["c"]
            with pytest.raises(UnreachableError, match="this node is c") as caught:
                await ask(calls)
            assert caught.value.codes == {"other_audience"}

    run(made, test)


def test_nobody_there_opens_the_circuit_and_a_refusal_does_not():
    made, breaker = mesh(), CircuitBreaker(failure_threshold=2)

    async def test(calls: SignedClient) -> None:
        for _ in range(4):
            with pytest.raises(CallRefusedError):
                await ask(calls, "/status")  # nobody handles it here
        assert breaker.circuit("b") is CircuitState.CLOSED
        made.addresses["b"] = (NOBODY,)
        for _ in range(2):
            with pytest.raises(UnreachableError, match=NOBODY):
                await ask(calls)
        assert breaker.circuit("b") is CircuitState.OPEN
        with pytest.raises(UnreachableError, match=f"temporarily skipped .*{NOBODY}"):
            await ask(calls)

    run(made, test, breaker)


def test_a_node_without_an_address_cannot_be_called():
    made = mesh()

    async def test(calls: SignedClient) -> None:
        made.addresses["b"] = ()
        with pytest.raises(UnreachableError, match="its address is not known"):
            await ask(calls)

    run(made, test)


def test_an_answer_is_read_up_to_the_bound_only():
    async def test(calls: SignedClient) -> None:
        size = len(await ask(calls))
        assert len(await ask(calls, bytes_max=size)) == size
        with pytest.raises(ResponseTooLargeError):
            await ask(calls, bytes_max=size - 1)

    run(mesh(), test)


def strange(handler: Callable[[web.Request], Awaitable[web.StreamResponse]], error: type[CallError]) -> list[str]:
    """Who is reached when `b` answers so, and how the call ends."""
    made, reached = mesh(), list[str]()

    async def any_path(request: web.Request) -> web.StreamResponse:
        reached.append(request.path)
        return await handler(request)

    async def inside() -> None:
        app = web.Application()
        app.add_routes([web.get("/{path:.*}", any_path)])
        breaker = CircuitBreaker(failure_threshold=1)
        async with made.serving_app("b", app), made.calls("a", breaker) as calls:
            with pytest.raises(error):
                await ask(calls, "/jobs", timeout_s=0.3)

    asyncio.run(inside())
    return reached


async def redirect(_request: web.Request) -> web.StreamResponse:
    return web.Response(status=302, headers={"Location": "/elsewhere"})


async def silent(_request: web.Request) -> web.StreamResponse:
    await asyncio.sleep(30)
    return web.Response()


async def endless(request: web.Request) -> web.StreamResponse:
    answer = web.StreamResponse()
    await answer.prepare(request)
    while True:
        await answer.write(b"x" * 4096)


async def trickling(request: web.Request) -> web.StreamResponse:
    answer = web.StreamResponse()
    await answer.prepare(request)
    while True:
        await answer.write(b"x")
        await asyncio.sleep(0.05)


async def broken_off(request: web.Request) -> web.StreamResponse:
    answer = web.StreamResponse(headers={"Content-Length": "100"})
    await answer.prepare(request)
    await answer.write(b"x")
    assert request.transport is not None
    request.transport.close()
    return answer


async def nonsense(_request: web.Request) -> web.StreamResponse:
    return web.Response(status=500, body=b'{"error": []}')


@pytest.mark.parametrize(
    ("handler", "error"),
    [
        (redirect, CallRefusedError),
        (silent, CallTimeoutError),
        (endless, ResponseTooLargeError),
        (trickling, CallTimeoutError),
        (broken_off, UnreachableError),
        (nonsense, CallRefusedError),
    ],
)
def test_a_strange_answer_is_an_error_of_its_kind_and_nobody_else_is_asked(
    handler: Callable[[web.Request], Awaitable[web.StreamResponse]], error: type[CallError]
):
    assert strange(handler, error) == ["/jobs"]


def test_an_order_that_may_have_been_taken_is_not_sent_to_another_address():
    made, taken = mesh(), []

    async def take(request: web.Request) -> web.StreamResponse:
        taken.append(await request.read())
        assert request.transport is not None
        request.transport.close()
        return web.Response()

    async def inside() -> None:
        app = web.Application()
        app.add_routes([web.post("/admin/halt", take)])
        async with made.serving_app("b", app), made.calls("a") as calls:
            made.addresses["b"] *= 2
            with pytest.raises(UnreachableError):
                await calls.request("b", "POST", "/admin/halt", b"{}", timeout_s=DEADLINE_S, bytes_max=100)

    asyncio.run(inside())
    assert taken == [b"{}"]


def breaking_at(number: int, taken: list[tuple[str, bytes]]) -> Handler:
    """Answers, but for one request: there the connection that was kept breaks off, as a node that ends it would."""

    async def answer(request: web.Request) -> web.StreamResponse:
        taken.append((request.headers[ENVELOPE_HEADER], await request.read()))
        if len(taken) == number:
            assert request.transport is not None
            request.transport.close()
        return web.Response(body=b"there")

    return answer


def test_a_question_that_aiohttp_repeats_on_a_new_connection_passes_the_guard():
    made = mesh()
    taken: list[tuple[str, bytes]] = []

    async def inside() -> None:
        async with made.serving("b", {"GET /jobs": breaking_at(2, taken)}), made.calls("a") as calls:
            for _ in range(2):
                assert await ask(calls) == b"there"

    asyncio.run(inside())
    assert len(set(taken)) == 3


def test_what_aiohttp_repeats_has_its_whole_body_again():
    made, body = mesh(), bytes(range(256)) * 1024
    taken: list[tuple[str, bytes]] = []

    async def inside() -> None:
        app = web.Application(client_max_size=2 * len(body))
        app.add_routes([web.put("/jobs", breaking_at(2, taken))])
        async with made.serving_app("b", app), made.calls("a") as calls:
            for _ in range(2):
                assert await calls.request("b", "PUT", "/jobs", body, timeout_s=DEADLINE_S, bytes_max=100) == b"there"

    asyncio.run(inside())
    assert [it for _, it in taken] == [body] * 3


def test_the_errors_of_whoever_reads_an_answer_are_not_taken_for_those_of_the_node():
    breaker = CircuitBreaker(failure_threshold=1)

    async def ranged(_request: web.Request) -> web.StreamResponse:
        return web.Response(status=206, body=b"0123")

    async def inside() -> None:
        made = mesh()
        app = web.Application()
        app.add_routes([web.get("/blob", ranged)])
        async with made.serving_app("b", app), made.calls("a", breaker) as calls:
            for error in (OSError("disk"), TimeoutError()):
                with pytest.raises(type(error)):
                    async with calls.fetch_range("b", "/blob", 0, 4, timeout_s=DEADLINE_S, silence_s=1.0):
                        raise error

    asyncio.run(inside())
    assert breaker.circuit("b") is CircuitState.CLOSED


def test_a_part_is_no_longer_than_what_was_asked():
    async def ranged(request: web.Request) -> web.StreamResponse:
        assert request.headers["Range"] == "bytes=2-5"
        return web.Response(status=206, body=b"0123456789")

    async def inside() -> None:
        made = mesh()
        app = web.Application()
        app.add_routes([web.get("/blob", ranged)])
        async with made.serving_app("b", app), made.calls("a") as calls:
            with pytest.raises(ResponseTooLargeError):
                async with calls.fetch_range("b", "/blob", 2, 6, timeout_s=DEADLINE_S, silence_s=1.0) as parts:
                    assert [part async for part in parts]

    asyncio.run(inside())


def test_a_member_that_has_left_is_refused_by_the_others():
    made = mesh()

    async def test(calls: SignedClient) -> None:
        made.cluster = type(made.cluster)()
        made.cluster.do(Join(node="b", session=1, cores=1))
        with pytest.raises(CallRefusedError, match="a is not a member"):
            await ask(calls)

    run(made, test)


def test_a_node_that_begins_a_new_life_is_asked_at_once_though_it_was_left_alone():
    made, breaker = mesh(), CircuitBreaker(failure_threshold=1)

    async def test(calls: SignedClient) -> None:
        there = made.addresses["b"]
        made.addresses["b"] = (NOBODY,)
        with pytest.raises(UnreachableError):
            await ask(calls)
        made.addresses["b"] = there
        with pytest.raises(UnreachableError, match=f"temporarily skipped .*{NOBODY}"):
            await ask(calls)
        calls.reset_breaker("c")
        with pytest.raises(UnreachableError, match=f"temporarily skipped .*{NOBODY}"):
            await ask(calls)
        calls.reset_breaker("b")
        assert await ask(calls)

    run(made, test, breaker)


class ScriptedHttp:
    """A client whose addresses fail as `errors` says, without a network. The relayed address is b:0."""

    def __init__(self, monkeypatch, addresses=("one", "two"), **options):
        self.errors = {}
        self.tried = []
        monkeypatch.setattr(signed_calls, "HttpClient", lambda *_, **_options: self)
        caller = CallerIdentity("a", lambda: "c" * 32, NodeKey(bytes(32)), int, lambda: WALL)
        breaker = CircuitBreaker(failure_threshold=2, clock=lambda: 1000.0)  # an open circuit stays open
        self.calls = SignedClient(caller, lambda _: addresses, breaker, **options)

    async def open_websocket(self, address, *_, **_options):
        self.tried.append(address)
        await asyncio.sleep(1)
        if address in self.errors:
            raise self.errors[address]
        return SimpleNamespace(
            status=200, headers={}, content=aiohttp.streams.EMPTY_PAYLOAD, content_length=0, release=bool
        )

    async def send_streaming(self, _method, address, *_, **_options):
        return await self.open_websocket(address)


def test_a_working_relay_is_preferred_for_a_while_and_a_working_address_for_good(monkeypatch):
    http = ScriptedHttp(monkeypatch, dialler=object())

    async def list_tried(after_s):
        await asyncio.sleep(after_s)
        http.tried.clear()
        await ask(http.calls)
        return http.tried

    async def test():
        http.errors = dict.fromkeys(["one", "two"], ConnectionResetError())
        for _ in range(2):
            assert await list_tried(0.6 * RELAYED_S) == ["one", "two", "b:0"]
            assert await list_tried(0.6 * RELAYED_S) == ["b:0"]
        http.errors = dict.fromkeys(["one", "b:0"], ConnectionResetError())
        assert await list_tried(0) == ["b:0", "one", "two"]
        assert await list_tried(0) == ["two"]
        assert await list_tried(9 * RELAYED_S) == ["two"]

    run_virtual(test())


def test_a_missing_proof_opens_the_circuit_in_time_and_keeps_its_code(monkeypatch):
    http = ScriptedHttp(
        monkeypatch,
        verify_address=lambda *_: asyncio.sleep(0, result=False),
        find_proof_failure=lambda _: ("no_tls", "plain HTTP"),
    )

    async def expect_failure(reason):
        with pytest.raises(UnreachableError, match=reason) as failure:
            await ask(http.calls)
        assert failure.value.codes == {"no_tls"}

    async def test():
        for reason in ("b: plain HTTP", "b: plain HTTP", "temporarily skipped"):
            await expect_failure(reason)
            await asyncio.sleep(UNPROVEN_S)
        http.calls.reset_breaker("b")
        await expect_failure("b: plain HTTP")
        with pytest.raises(UnreachableError, match="one: the node did not prove"):
            await http.calls.open_websocket("b", "/", timeout_s=5, bytes_max=1)

    run_virtual(test())


def test_any_response_ends_a_streak_of_failures(monkeypatch):
    http = ScriptedHttp(monkeypatch, ["one"])
    down = {"one": ConnectionResetError()}
    for http.errors in (down, {}, down, {"one": CallRefusedError("b", 409, "conflict", "", {})}, down, down, down):
        with suppress(CallError):
            run_virtual(ask(http.calls))
    assert len(http.tried) == 6


@pytest.mark.parametrize(
    ("addresses", "dialler", "reason"),
    [
        ([], None, "address is not known"),
        ([], object(), "b: through other nodes: down$"),
        (["one"], object(), "b: one: down$"),
        (["one"] * 3, None, "no connection in 2.5 s"),
    ],
)
def test_a_failed_websocket_says_why(monkeypatch, addresses, dialler, reason):
    http = ScriptedHttp(monkeypatch, addresses, dialler=dialler)
    http.errors = dict.fromkeys(["one", "b:0"], OSError("down"))
    with pytest.raises(CallError, match=reason):
        run_virtual(http.calls.open_websocket("b", "/", timeout_s=2.5, bytes_max=1))


def test_a_callers_own_timeout_is_no_failure_of_the_node(monkeypatch):
    http = ScriptedHttp(monkeypatch)

    async def test():
        for _ in range(3):  # two failures would open the circuit
            with pytest.raises(TimeoutError):
                async with http.calls.open_response(NodeRequest("e", "GET", "/")):
                    raise TimeoutError

    run_virtual(test())
    assert http.tried == ["one"] * 3
