"""The commands of 0.1 get only the fields that they know; every other client gets all."""

import asyncio
import json
import urllib.request

import aiohttp
import pytest

from p2p.api.old_clients import keep_release_0_1_fields
from p2p.client.node_http import NodeHttp
from p2p.transport.client.unix_socket import request_json
from p2p.transport.socket_path import read_socket_record
from tests.support.nodes.fake_facade import FakeFacade, build_server_parts, run_with_client
from tests.unit.p2p.client.test_attached import inside

CLIENT = {"User-Agent": "ringrift-client"}


def has_later_fields(status):
    assert status["node_id"]
    assert ("missing_voters" in status) == ("nodes" in status["health"]) == ("pace" in status["games"][0])
    return "missing_voters" in status


def test_only_the_first_client_is_recognized_over_tcp():
    def with_urllib(url, headers):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(urllib.request.Request(f"{url}/status", headers=headers)) as response:
            return json.load(response)

    async def scenario(client):
        url = f"http://127.0.0.1:{client.port}"
        assert not has_later_fields(await asyncio.to_thread(with_urllib, url, CLIENT))
        assert has_later_fields(await asyncio.to_thread(with_urllib, url, {}))
        assert has_later_fields(json.loads(await asyncio.to_thread(NodeHttp(url).request, "GET", "/status")))
        proxied = await client.get("/status", headers=CLIENT | {"Connection": "close"})
        assert has_later_fields(await proxied.json())

    run_with_client(build_server_parts(FakeFacade()), scenario)


@pytest.mark.parametrize(("host", "is_complete"), [("node", False), ("localhost", True)])
def test_only_the_first_client_is_recognized_on_the_socket(tmp_path, host, is_complete):
    async def scenario(_door):
        connector = aiohttp.UnixConnector(read_socket_record(tmp_path).socket)
        async with aiohttp.ClientSession(connector=connector) as session:
            assert has_later_fields(await (await session.get(f"http://{host}/status")).json()) == is_complete
            assert "error" in await (await session.get(f"http://{host}/status?peers=x")).json()
        assert has_later_fields(await request_json(tmp_path, "GET", "/status"))

    inside(scenario, tmp_path)


def test_later_fields_are_removed_at_every_depth_but_not_from_payloads():
    def status(**later):
        events = [{"payload": {"any": 1}, **later}]
        return {"halt": None, "daemons": {"A": {"state": "running", **later}}, "recent_events": events, **later}

    assert keep_release_0_1_fields(status(added=1), "Status") == status()
