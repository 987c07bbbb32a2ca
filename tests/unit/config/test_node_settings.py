"""Where a node listens, whom it meets, whether it computes."""

import pytest
from pydantic import ValidationError

from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import load_settings
from ringrift_core.config.node_section import PEERS_MAX, NodeSettings


def test_a_node_listens_on_loopback_and_is_a_cluster_of_one():
    node = NodeSettings()
    assert (node.host, node.port, node.peers, node.advertise) == ("127.0.0.1", 8770, (), None)
    assert (node.swim_enabled, node.raft_enabled) == (True, True)


@pytest.mark.parametrize("address", ["10.0.0.1:8770", "gpu-2:1", "a.b-c.example:65535", "[::1]:8770", "node_1:8770"])
def test_an_address_is_a_host_and_a_port(address):
    assert NodeSettings(peers=(address,), advertise=address).peers == (address,)


@pytest.mark.parametrize(
    "address",
    [":8770", "a:", "a:0", "a:65536", "a:\uff18", "a:1:2", "::1:8770", "[a]:1", "[1.2.3.4]:1", "[::g]:1",
     "1.2.3:8770", "256.1.1.1:8770", "-a:1", "a..b:1", "a/b:1", "@a:1", f"{'a' * 300}:1", "[]:1", "ftp://a:1",
     "http://", "http://a:b", "http://u:p@a:1", "[::1]8770", "::1", "10.0.0.0/24"],
)  # fmt: skip
def test_what_is_no_address_is_refused(address):
    for fields in ({"peers": (address,)}, {"advertise": address}):
        with pytest.raises(ValidationError):
            NodeSettings(**fields)


@pytest.mark.parametrize("address", ["", "a", "[::1]", "a b:1", "a:1\n"])
def test_what_others_are_told_is_one_whole_address(address):
    with pytest.raises(ValidationError):
        NodeSettings(advertise=address)


@pytest.mark.parametrize(
    "said",
    [
        "10.0.0.1:8770,gpu-2:8771,[::1]:8770",
        "\ufeff10.0.0.1 gpu-2:8771\r\n[::1]\r\n",
        " http://10.0.0.1:8770/ ; HTTP://gpu-2:8771/status?x#y,http://[::1]:8770",
        '"10.0.0.1:8770";"gpu-2:8771"\n"[::1]:8770";',
        ("http://10.0.0.1:8770", "gpu-2:8771/", "[::1]"),
        ("10.0.0.1, 10.0.0.1:8770", "gpu-2:8771", "[::1]"),
    ],
)
def test_peers_are_a_list_or_a_text_of_addresses_and_urls(said):
    peers = ("10.0.0.1:8770", "gpu-2:8771", "[::1]:8770")
    assert load_settings(overrides={"node.peers": said}, environment={}).settings.node.peers == peers


def test_a_peer_over_https_needs_a_node_with_tls():
    with pytest.raises(ConfigError, match=r"'https://a:1' needs TLS, which is off on this node; use http://, or set"):
        load_settings(overrides={"node.peers": "https://a:1"}, environment={})
    tls = {"node.tls_cert": "cert.pem", "node.tls_key": "key.pem"}
    assert load_settings(overrides={"node.peers": "https://a:1", **tls}, environment={}).settings.node.peers == ("a:1",)


def test_the_refusal_says_what_to_write():
    with pytest.raises(
        ConfigError,
        match=r"'::1:8770' is not an address; use HOST:PORT, such as .* or \[fd00::1\]:8770",
    ):
        load_settings(overrides={"node.peers": ("::1:8770",)}, environment={})
    with pytest.raises(ConfigError, match=r"node\.advertise is 'a'; 'a' is not an address; use HOST:PORT"):
        load_settings(overrides={"node.advertise": "a"}, environment={})
    with pytest.raises(ConfigError, match=r"node\.host is '1\.2'; '1\.2' is not a host"):
        load_settings(overrides={"node.host": "1.2"}, environment={})


@pytest.mark.parametrize("host", ["0.0.0.0", "::", "gpu-1", "127.0.0.1"])
def test_a_node_listens_at_an_address_or_a_name(host):
    assert NodeSettings(host=host).host == host
    assert NodeSettings(host="[::]").host == "::"
    with pytest.raises(ValidationError, match="without a port"):
        NodeSettings(host=f"{host.replace(':', '')}:8770")


def test_peers_are_bounded():
    many = tuple(f"n{number}:8770" for number in range(PEERS_MAX + 1))
    assert len(NodeSettings(peers=many[1:]).peers) == PEERS_MAX
    with pytest.raises(ValidationError, match=f"at most {PEERS_MAX}"):
        NodeSettings(peers=many)


def test_gossip_can_be_left_out_and_raft_by_a_single_node_only():
    off = {"RINGRIFT_SWIM_ENABLED": "false"}
    assert load_settings(environment=off, overrides={"node.peers": ("a:8770",)}).settings.node.swim_enabled is False
    off = {"RINGRIFT_RAFT_ENABLED": "false"}
    assert load_settings(environment=off).settings.node.raft_enabled is False
    with pytest.raises(ConfigError, match="raft_enabled is false, but peers are set; set it to true, or remove"):
        load_settings(environment=off, overrides={"node.peers": ("a:8770",)})


@pytest.mark.parametrize(
    ("name", "computes"), [("RINGRIFT_IS_COORDINATOR", False), ("RINGRIFT_DISABLE_LOCAL_TASKS", False)]
)
def test_a_coordinator_never_computes_and_neither_does_who_disables_local_tasks(name, computes):
    assert load_settings(environment={name: "true"}).settings.node.runs_jobs is computes
    assert load_settings(environment={name: "false"}).settings.node.runs_jobs is True
