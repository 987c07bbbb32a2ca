"""training.trusted_network takes one private network, however it is written."""

import pytest

from ringrift_core.config import address_parsing
from ringrift_core.config.address_parsing import is_in_network
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import load_settings, parse_override


def parse(text):
    overrides = dict([parse_override(f"training.trusted_network={text}")])
    return load_settings(overrides=overrides, environment={}).settings.training.trusted_network


@pytest.mark.parametrize(
    ("network", "spellings"),
    [
        ("192.168.1.0/24", ("192.168.1.17/24", "' 192.168.1.0 / 24'", "192.168.1.0/255.255.255.0")),
        ("10.0.0.0/8", ("[10.0.0.0/8]", "10.0.0.0/8,", "10.0.0.0/8\r\n")),
        ("100.64.0.0/10", ("100.64.0.0/10",)),
        ("fd7a:115c:a1e0::/48", ("FD7A:115C:A1E0::1/48",)),
        ("127.0.0.1/32", ("127.0.0.1",)),
        (None, ("", "''", "null", "[]")),
    ],
)
def test_spellings_of_a_network_are_normalized(network, spellings):
    assert {parse(text) for text in spellings} == {network}


@pytest.mark.parametrize(
    ("message", "texts"),
    [
        ("no authentication", ("0.0.0.0/0", "::/0", "0.0.0.0", "128.0.0.0/1", "10.0.0.0/7", "100.0.0.0/8")),
        ("no authentication", ("8.8.8.0/24", "::ffff:0:0/96", "224.0.0.0/4", "192.168.1.0/0.0.0.0")),
        ("single address; use its network, such as 10.1.2.0/24", ("10.1.2.3", "10.1.2.3/32")),
        ("name one network", ("10.0.0.0/8, 192.168.0.0/16", "[10.0.0.0/8, 192.168.0.0/16]")),
        (
            "CIDR notation",
            ("eth0", "10/8", "192.168.1.*", "true", "10.0.0.0/33", "10.0.0.256/24", "10.0.0.1:8770", "24"),
        ),
    ],
)
def test_other_values_are_refused_with_the_cause(message, texts):
    for text in texts:
        with pytest.raises(ConfigError, match=message):
            parse(text)


def test_only_addresses_inside_a_network_are_in_it():
    assert is_in_network("10.0.0.5", "10.0.0.0/24")
    assert not is_in_network("10.0.0.5", None)
    assert not any(is_in_network(text, "10.0.0.0/24") for text in ("", "10.0.1.5", "::1", "host", "10.0.0.5:1"))


@pytest.mark.parametrize(
    ("parse", "text", "message"),
    [
        (address_parsing.parse_address, "me@node:1", "contains a user name"),
        (address_parsing.parse_peers, ["me:a,b@node:1"], "contains a user name"),
        (address_parsing.parse_public_url, "https://me@example.org", "contains a user name"),
        (address_parsing.parse_public_url, "https://example.org:99999", "is not an address"),
        (address_parsing.parse_address, ":8770", "is not an address"),
        (address_parsing.parse_address, "[node]:1", "is not an address"),
        (address_parsing.parse_listen_host, "[::11", "is not a host"),
        (address_parsing.parse_private_network, "172.0.0.0/11", "use a private network"),
    ],
)
def test_a_malformed_address_is_refused_with_its_fault(parse, text, message):
    with pytest.raises(ValueError, match=message):
        parse(text)


def test_a_host_name_keeps_its_case():
    assert address_parsing.parse_address("http://Gpu-1/", 8770) == "Gpu-1:8770"
