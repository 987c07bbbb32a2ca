"""Which address torch.distributed may use."""

import json
import socket
from types import SimpleNamespace

import psutil
import pytest

from managers.state.records.members import Member
from p2p.training.trusted_network import duplicate_address_conditions
from ringrift_core.errors import TrainingError
from ringrift_core.jobs.ddp.helper import read_host_endpoint
from ringrift_core.jobs.ddp.trusted_interface import NetworkInterface, find_interface, serve_tcp_store
from ringrift_core.jobs.spec import DdpGroupSpec

INTERFACES = {
    "eth0": ["203.0.113.7", "10.1.0.5", "fd00:1::5"],
    "eth0:1": ["10.2.0.5"],
    "eth1": ["10.3.0.5", "203.0.113.8"],
    "wg0": ["fd00:2::5", "fe80::1%wg0"],
}


@pytest.fixture(autouse=True)
def interfaces(monkeypatch):
    def entry(address):
        return SimpleNamespace(address=address, family=socket.AF_INET6 if ":" in address else socket.AF_INET)

    monkeypatch.setattr(psutil, "net_if_addrs", lambda: {name: map(entry, INTERFACES[name]) for name in INTERFACES})


def test_the_first_address_of_an_interface_is_used():
    assert find_interface("10.0.0.0/8") == NetworkInterface("eth1", "10.3.0.5")
    assert find_interface("fd00:2::/64") == NetworkInterface("wg0", "fd00:2::5")
    assert find_interface("192.168.0.0/16") is None


@pytest.mark.parametrize("network", ["10.1.0.0/24", "10.2.0.0/24", "fd00:1::/64"])
def test_an_interface_whose_first_address_is_untrusted_is_refused(network):
    with pytest.raises(TrainingError, match="secondary address of eth0,"):
        find_interface(network)


def test_the_environment_cannot_choose_another_interface():
    names = ("GLOO_SOCKET_IFNAME", "NCCL_SOCKET_IFNAME", "NCCL_COMM_ID", "PET_STANDALONE", "NCCL_DEBUG")
    confined = NetworkInterface("eth1", "10.3.0.5").gloo_nccl_environment(dict.fromkeys(names, "own"))
    assert [*map(confined.get, names)] == ["eth1", "=eth1", None, None, "own"]


def test_a_helper_refuses_an_endpoint_outside_the_network(tmp_path):
    (tmp_path / "endpoint.json").write_text(json.dumps({"address": "127.0.0.1", "port": 4000}))
    with pytest.raises(TrainingError, match="refusing"):
        read_host_endpoint(DdpGroupSpec(network="10.3.0.0/24", folder=tmp_path))


def test_a_preferred_address_comes_first_and_a_container_bridge_last(monkeypatch):
    for name, address in (("docker0", "172.17.0.1"), ("lan0", "172.20.0.1"), ("lan1", "172.21.0.1")):
        monkeypatch.setitem(INTERFACES, name, [address])
    assert find_interface("172.16.0.0/12").name == "lan0"
    assert find_interface("172.16.0.0/12", ["172.21.0.1"]).name == "lan1"
    assert find_interface("172.17.0.0/16", ["203.0.113.7"]).name == "docker0"


@pytest.mark.parametrize(("other_host", "is_reported"), [("192.0.2.2", True), ("192.0.2.1", False)])
def test_one_address_on_two_machines_is_reported(other_host, is_reported):
    own, other = (
        Member.model_construct(node=node, addresses=(address,), trusted_address="172.17.0.1")
        for node, address in (("a", "192.0.2.1:8770"), ("b", f"{other_host}:8772"))
    )
    assert bool(list(duplicate_address_conditions(own, [own, other]))) == is_reported


def test_an_interface_that_is_down_comes_last(monkeypatch):
    monkeypatch.setitem(INTERFACES, "eth2", ["10.4.0.5"])
    monkeypatch.setattr(psutil, "net_if_stats", lambda: {"eth1": SimpleNamespace(isup=False)})
    assert find_interface("10.0.0.0/8", ["10.3.0.5"]).name == "eth2"


@pytest.mark.parametrize(("address", "family"), [("127.0.0.1", "AF_INET"), ("::1", "AF_INET6")])
def test_nccl_uses_the_family_of_the_trusted_address(address, family):
    assert NetworkInterface("lo", address).gloo_nccl_environment({})["NCCL_SOCKET_FAMILY"] == family


def test_a_store_serves_on_the_socket_that_it_is_given():
    descriptor, port = NetworkInterface("lo", "127.0.0.1").listen_on_free_port()
    store = serve_tcp_store(descriptor)
    assert (store.host, store.port, store.add("counter", 2)) == ("127.0.0.1", port, 2)
