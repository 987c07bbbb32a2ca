"""What a node publishes of itself: what a person has chosen, and where others have reached it."""

import pytest

from p2p.membership.addresses.advertised import (
    advertised_addresses,
    candidate_addresses,
    own_address_aliases,
    own_raft_address,
)
from ringrift_core.config.node_section import NodeSettings, default_node_id

IP, OTHER = "198.51.100.11:8770", "10.0.0.1:8770"


@pytest.mark.parametrize(
    ("said", "reached", "addresses", "raft"),
    [
        ({"host": "0.0.0.0"}, (IP, OTHER), (IP, OTHER), IP),
        ({"host": "::"}, ("[2001:db8::1]:8770",), ("[2001:db8::1]:8770",), "[2001:db8::1]:8770"),
        ({"host": "0.0.0.0"}, (), (), ""),
        ({"host": "0.0.0.0"}, None, (f"{default_node_id()}:8770",), f"{default_node_id()}:8770"),
        ({"host": "127.0.0.2"}, (), ("127.0.0.2:8770",), "127.0.0.2:8770"),
        ({"host": "10.0.0.1"}, (OTHER,), (OTHER,), OTHER),
        ({"host": "::1"}, None, ("[::1]:8770",), "[::1]:8770"),
        ({"host": "0.0.0.0", "advertise": "gpu-1:8770"}, (IP,), ("gpu-1:8770", IP), "gpu-1:8770"),
        ({"host": "0.0.0.0", "advertise": "proxy:33526"}, (), ("proxy:33526",), "proxy:33526"),
        ({"host": "0.0.0.0", "advertise": "proxy:33526"}, (IP,), ("proxy:33526", IP), "proxy:33526"),
        ({"host": "0.0.0.0", "port": 0}, (IP,), (), ""),
        ({"host": "0.0.0.0", "raft_enabled": False}, (IP,), (IP,), ""),
    ],
)
def test_a_record_names_what_was_chosen_and_where_others_have_reached_the_node(
    said: dict[str, object], reached: tuple[str, ...] | None, addresses: tuple[str, ...], raft: str
):
    node = NodeSettings.model_validate(said)
    assert advertised_addresses(node, reached) == addresses
    assert own_raft_address(node, addresses) == raft


def test_a_node_names_the_entries_of_its_list_that_lead_to_itself():
    node = NodeSettings(host="0.0.0.0", node_id="gpu-1", peers=("gpu-1:8770", IP, "gpu-2:8770"))
    assert candidate_addresses(node, ()) == ("gpu-1:8770",)
    assert candidate_addresses(node, {IP}) == ("gpu-1:8770", IP)
    assert candidate_addresses(node.model_copy(update={"advertise": "x:1"}), ()) == ("x:1", "gpu-1:8770")


@pytest.mark.parametrize(
    ("variables", "address"),
    [
        ({"PUBLIC_IPADDR": "198.51.100.7\n", "VAST_TCP_PORT_8770": "33526"}, "198.51.100.7:33526"),
        ({"RUNPOD_PUBLIC_IP": "2001:db8::7", "RUNPOD_TCP_PORT_8770": "10123"}, "[2001:db8::7]:10123"),
        ({"PUBLIC_IPADDR": "198.51.100.7", "VAST_TCP_PORT_22": "33527"}, None),
        ({"RUNPOD_TCP_PORT_8770": "10123"}, None),
    ],
)
def test_a_rented_container_has_the_others_try_what_its_provider_says(
    monkeypatch: pytest.MonkeyPatch, variables: dict[str, str], address: str | None
):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    node = NodeSettings(host="0.0.0.0", node_id="gpu-1", peers=("198.51.100.7:33526",))
    assert candidate_addresses(node, ()) == (() if address is None else (address,))
    assert advertised_addresses(node, None) == (address or f"{default_node_id()}:8770",)
    assert advertised_addresses(node, ()) == ()
    assert (address in own_address_aliases(node)) == (address is not None)


def test_a_non_voter_has_no_raft_address():
    assert [own_raft_address(NodeSettings(non_voter=non_voter), (IP,)) for non_voter in (False, True)] == [IP, ""]


@pytest.mark.parametrize(
    ("host", "aliases"),
    [("::", {"localhost:7", "box:7"}), ("127.0.0.1", {"localhost:7"}), ("127.0.0.2", set()), ("10.0.0.1", {"box:7"})],
)
def test_localhost_and_the_host_name_mean_this_node_only_if_it_listens_there(monkeypatch, host, aliases):
    monkeypatch.setattr("p2p.membership.addresses.advertised.default_node_id", lambda: "box")
    assert own_address_aliases(NodeSettings(node_id="a", host=host, port=7)) & {"localhost:7", "box:7"} == aliases
