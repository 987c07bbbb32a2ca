"""The options with which `ringrift serve` starts its server."""

import logging
from pathlib import Path

import pytest

from tests.unit.cli.harness import URL


@pytest.fixture
def servers(stub, caplog):
    stub("logging.basicConfig")
    stub("ringrift_core.system.resources.usable_cores", 3)
    for name in ("p2p.serve", "p2p.auth.secret_reloader"):
        caplog.set_level(logging.ERROR, name)  # restores the level afterwards
    return stub("p2p.serve.move_server.serve")


def test_by_default_the_server_is_private_and_has_a_worker_per_core(cli, servers):
    cli("serve --port 9000 --probe-port 9000")
    options = servers[0].options
    assert (options.host, options.public, options.workers) == ("127.0.0.1", False, 3)
    assert options.follow == options.origins == options.networks == ()
    assert options.tls is options.probe_port is options.search_s_max is None
    assert logging.getLogger("p2p.serve").level == logging.INFO


def test_options_are_normalized_for_the_server(cli, servers):
    cli(
        f"serve --follow {URL} --workers 5 --tls-cert a.pem --tls-key a.key --probe-port 9001 --max-think-ms 250 "
        "--allow-origin https://Example.org/ --allow-network 10.0.0.0/8"
    )
    options = servers[0].options
    assert (options.follow, options.workers, options.probe_port, options.search_s_max) == ((URL,), 5, 9001, 0.25)
    assert (options.origins, options.networks) == (("https://example.org",), ("10.0.0.0/8",))
    assert options.tls == (Path("a.pem"), Path("a.key"))


def test_a_certificate_without_its_key_does_not_fall_back_to_plain_http(cli, servers):
    cli("serve --tls-cert a.pem", 2)
    assert servers == []
