"""How the HTTP server and the services are connected with the parts of a node, which neither listens nor calls."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from managers.events.records import ActivityLine
from managers.runtime.condition import Condition, ConditionType
from managers.state.commands import HaltAll, Join, RemoveMember
from p2p.api.port_security import load_listener_security
from p2p.api.request_metrics import RequestMetrics
from p2p.membership.join.stored_membership import load_contacts
from p2p.node import http_server
from p2p.node.http_server import NodeHttpServer
from p2p.node.orchestrator import CONTACTS_S
from p2p.transport.client.errors import RequestError
from p2p.transport.tls.pin_file import load_pins
from tests.support.builders.settings import build_settings
from tests.support.nodes.in_process_mesh import node_key
from tests.support.nodes.scripted_parts import MemoryStore, RecordingDisplay, run_services
from tests.support.nodes.unstarted_node import unstarted_node
from tests.support.system.threadless_loop import threadless

REFUSED = Condition(type=ConditionType.PEER_MISCONFIGURED, message="the certificate is refused")


@pytest.fixture
def settings(tmp_path):
    return build_settings(node={"node_id": "a", "data_dir": tmp_path, "cores": 1})


async def join(node, name, **fields):
    record = Join(node=name, session=1, cores=1, addresses=(f"{name}:1",), public_key=node_key(name).text, **fields)
    assert (await node.local.write(record)).accepted


@threadless
async def test_a_certificate_must_cover_the_published_hosts_once_there_are_other_own_nodes(settings):
    tls_files = SimpleNamespace(chain=(), refusal_conditions=lambda _node: [REFUSED])
    access = replace(load_listener_security(settings.node, {}), tls_files=tls_files)
    async with unstarted_node(settings) as node:
        NodeHttpServer(node, access, RecordingDisplay(), {})
        assert tls_files.published_hosts() == ()
        for name in "ab":
            await join(node, name)
            messages = [condition.message for condition in node.local.conditions.refresh()]
            assert (REFUSED.message in messages) == (name == "b")
        assert tls_files.published_hosts() == ("a",)


@threadless
async def test_a_node_is_ready_once_it_has_applied_its_own_join_and_while_it_is_healthy(settings):
    health = SimpleNamespace(reasons=())
    async with unstarted_node(settings) as node:
        server = NodeHttpServer(node, load_listener_security(settings.node, {}), RecordingDisplay(), {})
        server.board.health = lambda: health
        ready = server.build_handlers(server.create_auth_context(), RequestMetrics({}))["GET /readyz"]
        with pytest.raises(RequestError, match="catching up"):
            await ready(None)
        await join(node, "a")
        assert (await ready(None)).status == 200
        node.local.session += 1
        with pytest.raises(RequestError, match="catching up"):
            await ready(None)
        health.reasons = ("the disk is full",)
        with pytest.raises(RequestError, match="the disk is full"):
            await ready(None)


@threadless
async def test_contacts_and_pins_are_saved_for_the_next_start_only_when_they_change(settings):
    store = MemoryStore()
    async with unstarted_node(settings) as node:
        node.link.basics = replace(node.link.basics, store=store, pins={})
        node.local.folder.key.parent.mkdir(exist_ok=True)
        await join(node, "a")
        await join(node, "b")
        (service,) = (service for service in node.services if service.name == "CONTACTS")
        async with run_services(service):
            await asyncio.sleep(1.5 * CONTACTS_S)
            await node.local.write(RemoveMember(node="b"))  # outdated contacts are better than none
            await asyncio.sleep(CONTACTS_S)
    assert [contact.address for contact in await load_contacts(store)] == ["b:1"]
    assert store.writes == 1
    assert load_pins(settings.node.data_dir) == {"b": node_key("b").text}
    assert service.progress_s > CONTACTS_S


def test_a_serving_node_shows_warnings_a_halt_outcomes_and_its_status(settings, monkeypatch, caplog):
    listeners = SimpleNamespace(addresses=("a:1",), conditions=[REFUSED])
    monkeypatch.setattr(http_server, "serve_on_listeners", lambda *_, **__: nullcontext(listeners))
    access = replace(load_listener_security(settings.node, {}), warning="plain HTTP")
    outcome = ActivityLine(at=1, event="trouble", weight="trouble", text="something broke")
    statuses = asyncio.Queue()
    display = RecordingDisplay(live=True)
    display.show_status = statuses.put_nowait

    def run_only_the_status(services):
        assert [service.name for service in services if service.progress_s and service.progress_s <= 2] == []
        return run_services(*(service for service in services if service.name == "STATUS_BOARD"))

    async def serve():
        async with unstarted_node(settings) as node, node.link.basics.store:
            await node.local.write(HaltAll(by="admin", reason="maintenance"))
            node.local.create_supervisor = run_only_the_status
            server = NodeHttpServer(node, access, display, {})
            async with server.serving(settings.node):
                server.board.log_activity_line(outcome)
                return await statuses.get()

    status = asyncio.run(serve())
    assert [message.partition(";")[0] for message in display.messages] == ["plain HTTP", "halted by admin: maintenance"]
    assert outcome in display.outcomes
    assert outcome.text in caplog.text
    assert status.self.addresses == ("a:1",)
    assert "plain HTTP" in status.model_dump_json()
    assert REFUSED.message in [condition.message for condition in status.conditions]


@threadless
async def test_the_logs_of_jobs_hide_the_tokens_of_their_node(settings):
    token = "the-admin-token-of-a-test"
    access = load_listener_security(settings.node, {"RINGRIFT_ADMIN_TOKEN": token})
    async with unstarted_node(settings) as node:
        NodeHttpServer(node, access, RecordingDisplay(), {})
        is_hidden = token in node.local.jobs.secrets()  # a failure must not print the other secrets
    assert is_hidden
