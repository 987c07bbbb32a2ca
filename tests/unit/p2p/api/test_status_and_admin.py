"""What a node says of itself and may be told: health, status, metrics, halt, daemons; errors as JSON."""

import json
import re

import pytest
from aiohttp import web

from managers.report.status_records import PEERS_MAX
from managers.runtime.health import Health
from managers.runtime.service import ServiceState
from managers.state.commands import Join
from p2p.api.route_spec import BODY_BYTES_MAX
from p2p.transport.server.error_responses import RequestError
from ringrift_core.errors import RulesError, StorageError
from tests.support.builders.cluster_state import NODE, single_node
from tests.support.nodes.fake_facade import Client, FakeFacade, build_server_parts, run_with_client


def test_health_status_and_metrics_are_served():
    door = FakeFacade()

    async def use(client: Client) -> None:
        health = await client.get("/health")
        assert health.status == 200
        assert await health.json() == {
            "status": "ok", "reasons": [], "degraded": [], "nodes": [], "conditions": [], "node_id": NODE,
            "uptime_s": 12.5,
        }  # fmt: skip
        status = await client.get("/status")
        assert await status.read() == door.content
        metrics = await client.get("/metrics")
        assert metrics.headers["Content-Type"].startswith("text/plain; version=0.0.4")
        text = await metrics.text()
        assert "ringrift_model_rollbacks_total" in text
        assert 'ringrift_http_requests_total{method="GET",route="/status",status="200"} 1.0' in text
        assert "ringrift_event_loop_lag_seconds 0.0" in text
        (tasks,) = re.findall(r"^ringrift_tasks (\S+)$", text, re.MULTILINE)
        assert float(tasks) > 0

    run_with_client(build_server_parts(door), use)


@pytest.mark.parametrize(("status", "code"), [("ok", 200), ("halted", 200), ("failing", 503)])
def test_only_a_node_that_fails_is_unavailable(status: str, code: int):
    door = FakeFacade()
    door.health_report = Health.model_validate({"status": status, "reasons": ("the disk is full",)})

    async def use(client: Client) -> None:
        answer = await client.get("/health")
        assert answer.status == code
        assert (await answer.json())["reasons"] == ["the disk is full"]

    run_with_client(build_server_parts(door), use)


def test_more_peers_than_a_status_shows_are_shown_when_all_are_asked_for():
    loop = single_node()
    for number in range(PEERS_MAX + 5):
        loop.do(Join(node=f"other-{number}", session=1, cores=2))
    door = FakeFacade(loop)

    async def use(client: Client) -> None:
        some, full = [await (await client.get(path)).json() for path in ("/status", "/status?peers=full")]
        assert (len(some["peers"]), len(full["peers"])) == (PEERS_MAX, PEERS_MAX + 5)
        assert (some["alive_peer_count"], len(some["alive_peers"])) == (PEERS_MAX + 5, PEERS_MAX + 5)
        assert {**full, "peers": []} == {**some, "peers": []}
        assert (await client.get("/status?peers=some")).status == 400

    run_with_client(build_server_parts(door), use)


def test_a_silent_peer_is_shown_as_silent_also_where_a_status_has_no_room_for_it():
    loop = single_node()
    for number in range(PEERS_MAX + 5):
        loop.do(Join(node=f"other-{number}", session=1, cores=2))
    door = FakeFacade(loop)
    door.silent_nodes = {f"other-{PEERS_MAX + 2}": "for 100 s", "other-1": "for 90 s"}

    async def use(client: Client) -> None:
        full = await (await client.get("/status?peers=full")).json()
        assert [row["node_id"] for row in full["peers"] if not row["alive"]] == ["other-1", f"other-{PEERS_MAX + 2}"]

    run_with_client(build_server_parts(door), use)


def test_the_further_ports_answer_those_who_look_after_the_node_and_nothing_else():
    async def use(client: Client) -> None:
        for path in ("/health", "/status", "/metrics"):
            assert (await client.get(path)).status == 200
        for path in ("/jobs", "/events", "/admin/daemons"):
            answer = await client.get(path)
            assert (answer.status, (await answer.json())["error"]["code"]) == (404, "not_found")
        assert (await client.post("/admin/halt")).status == 404

    door = FakeFacade()
    run_with_client(build_server_parts(door), use, aliased=True)
    assert door.actions == []


def test_a_name_of_another_site_that_leads_here_is_refused_and_counted():
    found = build_server_parts(FakeFacade())

    async def use(client: Client) -> None:
        answer = await client.get("/status", headers={"Host": "evil.example"})
        assert (answer.status, (await answer.json())["error"]["code"]) == (421, "other_host")
        assert 'ringrift_http_refusals_total{code="other_host"} 1.0' in await (await client.get("/metrics")).text()
        for outer in ("198.51.100.7:33526", "[2001:db8::7]:33526"):  # of its router, which the node does not know
            assert (await client.get("/status", headers={"Host": outer})).status == 200

    run_with_client(found, use)


def test_what_nobody_has_is_counted_under_one_name():
    found = build_server_parts(FakeFacade())

    async def use(client: Client) -> None:
        for number in range(5):
            assert (await client.get(f"/nowhere/{number}")).status == 404
        assert (await client.request("PATCH", "/health")).status == 405

    run_with_client(found, use)
    assert found.metrics.snapshot().requests == {("other", "GET", "404"): 5, ("other", "other", "405"): 1}


def test_a_halt_is_handed_on_with_its_reason_and_repeated_without_harm():
    door = FakeFacade()

    async def use(client: Client) -> None:
        first = await client.post("/admin/halt", json={"reason": "the fan is loud"})
        assert await first.json() == {"changed": True, "seq": 7, "reason": ""}
        second = await client.post("/admin/halt")
        assert await second.json() == {
            "changed": False,
            "seq": 7,
            "reason": "halted already",
            "reason_code": "already_halted",
        }

    run_with_client(build_server_parts(door), use)
    assert door.actions == ["the fan is loud", "no reason given"]


def test_a_daemon_is_shown_stopped_started_and_restarted():
    door = FakeFacade()

    async def use(client: Client) -> None:
        shown = await (await client.get("/admin/daemons")).json()
        assert shown["daemons"]["JOB_REAPER"]["state"] == "running"
        stopped = await (await client.post("/admin/daemons/JOB_REAPER/stop")).json()
        assert (stopped["name"], stopped["state"]) == ("JOB_REAPER", "stopped")
        assert (await (await client.post("/admin/daemons/JOB_REAPER/restart")).json())["state"] == "running"
        assert (await client.post("/admin/daemons/JOB_REAPER/start")).status == 200

    run_with_client(build_server_parts(door), use)
    assert door.actions == ["stop JOB_REAPER", "stop JOB_REAPER", "start JOB_REAPER", "start JOB_REAPER"]


@pytest.mark.parametrize("path", ["/admin/daemons/NOBODY/stop", "/admin/daemons/JOB_REAPER/paint"])
def test_a_daemon_or_an_order_that_there_is_not_is_not_found(path: str):
    door = FakeFacade()

    async def use(client: Client) -> None:
        answer = await client.post(path)
        assert (answer.status, (await answer.json())["error"]["code"]) == (404, "not_found")

    run_with_client(build_server_parts(door), use)
    assert (door.actions, door.states["JOB_REAPER"]) == ([], ServiceState.RUNNING)


HOSTILE: list[tuple[bytes, int]] = [
    (b"{", 400),
    (b"[1]", 400),
    (b'{"reason": 5}', 400),
    (b'{"reason": "x", "by": "root"}', 400),
    (b'{"reason": "' + b"x" * 1001 + b'"}', 400),
    (b"[" * 50_000, 400),
    (b"\xff\xfe", 400),
    (b"1" * 5000, 400),
    (b'{"reason": "' + b"x" * BODY_BYTES_MAX + b'"}', 413),
]


@pytest.mark.parametrize(("body", "status"), HOSTILE, ids=[str(number) for number in range(len(HOSTILE))])
def test_a_body_that_is_none_is_refused_and_orders_nothing(body: bytes, status: int):
    door = FakeFacade()

    async def use(client: Client) -> None:
        answer = await client.post("/admin/halt", data=body)
        assert answer.status == status
        error = (await answer.json())["error"]
        assert error["code"] in ({"too_large"} if status == 413 else {"bad_request", "bad_body"})
        assert error["message"]

    run_with_client(build_server_parts(door), use)
    assert door.actions == []


def test_an_order_that_cannot_be_written_in_time_says_so():
    async def use(client: Client) -> None:
        answer = await client.post("/admin/resume")
        assert (answer.status, (await answer.json())["error"]["message"]) == (503, "no answer in time")

    run_with_client(build_server_parts(FakeFacade()), use)


@pytest.mark.parametrize(
    ("error", "status", "message"),
    [
        (RulesError("there is no such game"), 400, "there is no such game"),
        (RequestError("the champion is another one", 409), 409, "the champion is another one"),
        (StorageError("the disk is full"), 503, "the disk is full"),
        (ZeroDivisionError("secret"), 500, "internal error: see logs/coordination.log"),
    ],
)
def test_whatever_a_handler_raises_is_an_answer(error: Exception, status: int, message: str):
    async def fail(_request: web.Request) -> web.Response:
        raise error

    async def use(client: Client) -> None:
        answer = await client.post("/admin/promote")
        assert (answer.status, (await answer.json())["error"]["message"]) == (status, message)

    run_with_client(build_server_parts(FakeFacade(), {"POST /admin/promote": fail}), use)


def test_the_table_is_told_as_openapi():
    async def use(client: Client) -> None:
        found = await (await client.get("/openapi.json")).json()
        assert found["openapi"].startswith("3.1")
        assert {"get", "post"} <= found["paths"]["/admin/promote"].keys()
        refs = {part.split('"')[0] for part in json.dumps(found).split("#/components/schemas/")[1:]}
        assert refs <= found["components"]["schemas"].keys()

    run_with_client(build_server_parts(FakeFacade()), use)
