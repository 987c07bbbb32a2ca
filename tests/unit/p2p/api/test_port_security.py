"""Who may reach a node, as its settings say it."""

from pathlib import Path

import pytest

from p2p.api.port_security import list_allowed_hosts, load_listener_security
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
