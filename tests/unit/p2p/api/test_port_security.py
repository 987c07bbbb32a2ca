"""Who may reach a node, as its settings say it."""

import asyncio
from pathlib import Path
from time import time
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from managers.state.cluster_state import ClusterState
from managers.state.records.members import RENTER, RoleLease
from p2p.api.auth_middleware import auth_middleware
from p2p.api.port_security import list_allowed_hosts, load_listener_security
from p2p.api.routes import find_route
from p2p.auth.access_tokens import ClusterTokenVerifier
from p2p.auth.token_credentials import ADMIN_VARIABLE
from p2p.transport.server.cross_site import parse_host_header
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.node_section import NodeSettings

TOKEN = {"RINGRIFT_ADMIN_TOKEN": "a-token-of-a-test-0"}


@pytest.mark.parametrize("host", ["127.0.0.1", "127.0.0.5", "::1", "localhost"])
def test_a_node_without_an_admin_token_listens_on_loopback(host: str):
    found = load_listener_security(NodeSettings(host=host, node_id="N-1", advertise="Gpu-2:8770"), {})
    assert (found.credentials.admin, found.tls, found.warning) == (None, None, None)
    assert {"n-1", "gpu-2", host} <= found.allowed_hosts


@pytest.mark.parametrize("advertised", ["[2001:DB8:0:0::1]:8770", "[2001:db8::1]:8770"])
def test_an_address_is_a_name_however_it_is_written(advertised: str):
    """As `Host` headers are read."""
    host = parse_host_header(["[2001:db8:0::1]:8770"], "http")
    assert host is not None
    assert host.name in load_listener_security(NodeSettings(advertise=advertised), {}).allowed_hosts


@pytest.mark.parametrize("host", ["0.0.0.0", "10.0.0.1", "::", "node-1"])
def test_elsewhere_it_needs_one(host: str):
    with pytest.raises(ConfigError, match="RINGRIFT_ADMIN_TOKEN"):
        load_listener_security(NodeSettings(host=host), {})
    found = load_listener_security(NodeSettings(host=host), TOKEN)
    assert found.credentials.admin is not None
    assert found.warning is not None


def test_tls_that_cannot_be_read_is_a_wrong_setting(tmp_path: Path):
    files = {"tls_cert": tmp_path / "cert", "tls_key": tmp_path / "key"}
    with pytest.raises(ConfigError, match="tls_cert"):
        load_listener_security(NodeSettings.model_validate(files), {})


def test_a_public_url_needs_an_admin_token_and_its_host_is_accepted(tmp_path):
    settings = NodeSettings(data_dir=tmp_path, public_url="https://rift.test")
    with pytest.raises(ConfigError, match="everyone needs a token"):
        load_listener_security(settings, {})
    assert "rift.test" in load_listener_security(settings, {ADMIN_VARIABLE: "an-admin-token-of-a-test"}).allowed_hosts


def test_only_the_nodes_own_qualified_name_is_taken_from_its_peers():
    hosts = list_allowed_hosts(NodeSettings(node_id="own-node", peers=("own-node.test:8770", "other-node.test:8770")))
    assert hosts & {"own-node.test", "other-node.test"} == {"own-node.test"}


@pytest.fixture
def renter(tmp_path):
    """The protection of a node that has an API key and no token of the user's."""
    return load_listener_security(NodeSettings(data_dir=tmp_path), {"VAST_API_KEY": "a-key-of-a-provider"})


def post(access, path, headers=None, *, has_renter=False):
    """Send a change through loopback, and return its status and its body."""
    state = ClusterState(roles={RENTER: RoleLease.model_construct()} if has_renter else {})
    verifier = ClusterTokenVerifier(access.credentials, source=SimpleNamespace(state=state))
    app = web.Application(middlewares=[auth_middleware(access.build_auth_context(time, time, cluster=verifier))])

    async def accept(_request):
        return web.json_response({})

    async def send():
        app.router.add_post(find_route("POST", path).pattern, accept)
        async with TestClient(TestServer(app)) as client:
            response = await client.post(path, json={}, headers=headers)
            return response.status, await response.json()

    return asyncio.run(send())


@pytest.mark.parametrize(
    ("path", "before_rental", "during_rental"),
    [
        ("/admin/budget", 401, 401),
        ("/admin/tokens", 401, 401),
        ("/admin/daemons/IDLE_SHUTDOWN/stop", 401, 401),
        ("/cluster/join", 401, 401),
        ("/admin/config", 200, 401),
        ("/admin/resume", 200, 401),
        ("/admin/nodes/guest.1/remove", 200, 401),
        ("/admin/promote", 200, 200),
        ("/admin/distribute-model", 200, 200),
    ],
)
def test_local_users_need_the_token_only_to_spend(renter, tmp_path, path, before_rental, during_rental):
    assert post(renter, path)[0] == before_rental
    assert post(renter, path, has_renter=True)[0] == during_rental
    token = (tmp_path / "identity/admin.token").read_text().strip()
    assert post(renter, path, {"Authorization": f"Bearer {token}"}, has_renter=True)[0] == 200
    assert post(load_listener_security(NodeSettings(data_dir=tmp_path / "keyless"), {}), path)[0] == 200


def test_a_folder_keeps_its_token_without_the_key_and_refusals_name_it(renter, tmp_path):
    restarted = load_listener_security(NodeSettings(data_dir=tmp_path), {})
    assert restarted.credentials.secret_texts() == renter.credentials.secret_texts() != ()
    assert post(restarted, "/admin/budget")[1]["error"]["details"] == {"data_dir": str(tmp_path)}
    assert (
        post(restarted, "/admin/config", {"Authorization": "Bearer a-token-of-a-stranger"}, has_renter=True)[0] == 401
    )


def test_a_cluster_token_is_needed_to_join_through_loopback_too(tmp_path):
    access = load_listener_security(NodeSettings(data_dir=tmp_path), {"RINGRIFT_CLUSTER_AUTH_TOKEN": "c" * 20})
    assert post(access, "/cluster/join")[0] == 401
    assert post(access, "/cluster/join", {"Authorization": f"Bearer {'c' * 20}"})[0] == 200
