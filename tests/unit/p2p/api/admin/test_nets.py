"""Adding, naming, testing and downloading nets."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from aiohttp import web

from managers.state.commands import HaltAll
from managers.state.records import net_labels
from p2p.api.admin import nets
from p2p.api.admin.uploads import PolledOperations
from p2p.api.leader_forwarder import FORWARDED_BY
from p2p.exchange.transfer.parallel_download import FetchError
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import GAME, A, B, C, add_net_command
from tests.support.nodes.direct_calls import DirectClient, FakeLeader, in_background
from tests.support.system.threadless_loop import threadless

ADD = "POST /admin/models"
NET_A = {"game": GAME, "model_path": "a.pth"}
NET_B = {"game": GAME, "model_path": f"versions/{B}.pth"}


class FakeExchange:
    """Finds a net only after it has refreshed the manifest of the `holder`."""

    def __init__(self, node, holder, fetch_s=0):
        self.peers = self
        self.node = node
        self.holder = holder
        self.fetch_s = fetch_s
        self.refreshed = set()

    def live_nodes(self):
        return SimpleNamespace(me="here", without_audited_guests=SimpleNamespace(nodes={"here", "peer"}))

    async def refresh(self, nodes):
        self.refreshed = nodes

    async def fetch_net(self, _game, sha256):
        if self.holder not in self.refreshed:
            raise FetchError("no holder")
        await asyncio.sleep(self.fetch_s)
        self.node.store_net(sha256)


@pytest.fixture
def node(tmp_path):
    leader = FakeLeader(tmp_path)
    leader.intake.digests = {NET_A["model_path"]: A, NET_B["model_path"]: B}
    return leader


@asynccontextmanager
async def serving(node, exchange=None):
    operations = PolledOperations()
    async with in_background(operations.accept_work_during(asyncio.Event().wait)):
        yield DirectClient(nets.NetsApi(node, exchange, operations).handlers)


@threadless
async def test_a_slow_net_is_read_once_and_labelled_when_it_is_added(node):
    node.intake.read_s = 1.5 * nets.ADD_WAIT_S
    body = NET_B | {"name": "best", "note": " wide ", "default_name": "file"}
    async with serving(node) as client:
        assert await client.json(ADD, body, headers={FORWARDED_BY: "peer"}) == {"done": False, "model": None}
        assert node.intake.sources == {NET_B["model_path"]: "peer"}
        model = (await client.json(ADD, body))["model"]
    assert (model["sha256"], model["name"], model["note"]) == (B, "best", "wide")
    assert len(node.intake.registered) == 1


@threadless
async def test_a_default_name_is_numbered_and_never_replaces_a_name(node):
    async with serving(node) as client:
        for body, default, expected in [
            (NET_A, None, ""),
            (NET_A, "run", "run"),
            (NET_B, "run", "run-2"),
            (NET_A, "other", "run"),
        ]:
            response = await client.json(ADD, body | {"default_name": default})
            assert response["model"]["name"] == expected


@threadless
async def test_a_net_is_added_without_its_default_name_when_too_many_have_labels(node, monkeypatch):
    monkeypatch.setattr(net_labels, "LABELLED_MAX", 0)
    async with serving(node) as client:
        assert (await client.json(ADD, NET_A | {"default_name": "run"}))["model"]["name"] == ""


@threadless
async def test_a_taken_name_is_refused_before_the_net_is_added(node):
    async with serving(node) as client:
        await client.json(ADD, NET_A | {"name": "best"})
        await client.json(ADD, NET_A | {"name": "best"})
        assert "already named best" in await client.error(ADD, NET_B | {"name": "best"}, 409)
    assert list(node.loop.learner().nets) == [A]


@pytest.mark.parametrize(("error", "status"), [(FetchError("broken"), 404), (StorageError("broken"), 400), (None, 409)])
@threadless
async def test_a_net_that_cannot_be_fetched_read_or_committed_is_refused(node, error, status):
    node.intake.error = error
    node.refusal = "broken"
    async with serving(node) as client:
        assert "broken" in await client.error(ADD, NET_A, status)


@threadless
async def test_a_label_changes_only_the_fields_that_are_sent(node):
    node.loop.do(add_net_command(A))
    async with serving(node) as client:
        for body, expected in [
            ({"name": "best"}, ("best", "")),
            ({"note": "wide"}, ("best", "wide")),
            ({"name": ""}, ("", "wide")),
        ]:
            model = await client.json(f"{ADD}/{A}/label", body)
            assert (model["name"], model["note"]) == expected


@threadless
async def test_a_dry_run_is_shared_only_with_another_dry_run_of_the_same_net(node):
    node.loop.add_candidate(C)
    node.loop.do(add_net_command(A, 2))
    node.loop.do(add_net_command(B, 2))
    async with serving(node) as client:
        first, other, repeated = [(await client.json(f"{ADD}/{net}/dry-run", status=202))["job"] for net in (A, B, A)]
        assert "already doing this" in await client.error(f"{ADD}/{C}/dry-run", status=409)
        node.loop.do(HaltAll(by="admin", reason="repairs"))
        assert "admin halted all jobs; resume" in await client.error(f"{ADD}/{A}/dry-run", status=409)
    assert repeated == first != other


@threadless
async def test_a_download_waits_until_the_net_has_arrived_from_a_peer(node, monkeypatch):
    async def send_file(_request, path, _sha256, _meter, headers):
        return web.Response(body=path.read_bytes(), headers=headers)

    monkeypatch.setattr(nets, "send_file", send_file)
    node.loop.do(add_net_command(A))
    exchange = FakeExchange(node, "peer", fetch_s=1.5 * nets.DOWNLOAD_WAIT_S)
    async with serving(node, exchange) as client:
        assert await client.json(f"POST /models/{A}/fetch") == {"done": False, "model": None}
        assert "still fetching" in await client.error(f"GET /models/{A}/file", status=503)
        assert (await client.send(f"GET /models/{A}/file")).body == b"net"
        assert (await client.json(f"POST /models/{A}/fetch"))["model"]["sha256"] == A
    assert exchange.refreshed == {"peer"}


@threadless
async def test_a_net_that_no_live_node_holds_is_not_found(node):
    node.loop.do(add_net_command(A))
    async with serving(node, FakeExchange(node, "offline")) as client:
        assert "no online node" in await client.error(f"POST /models/{A}/fetch", status=404)
