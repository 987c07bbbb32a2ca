"""Rented machines use TLS without a configured certificate, and can prove no identity but their own."""

import asyncio
import io
import json
import ssl
from pathlib import Path
from types import SimpleNamespace

import pytest

from p2p.api.port_security import load_listener_security
from p2p.auth.node_key import IDENTITY_FOLDER, decode_base64url
from p2p.membership.join.bootstrap import NodeContact
from p2p.membership.join.guest_tokens import JOIN_TOKEN_PREFIX, create_join_token, redeem_join_token
from p2p.transport.client.signed_calls import UnreachableError
from p2p.transport.tls import key_pins
from p2p.transport.tls.contexts import create_client_context, create_server_context
from p2p.transport.tls.key_pins import KeyPin, PinMismatchError, create_node_key_context
from p2p.transport.tls.pin_file import PINS_NAME, load_pins
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.errors import StorageError
from tests.support.nodes.in_process_mesh import WALL, InProcessMesh, node_key
from tests.support.system.certificates import write_certificate
from tests.unit.p2p.transport.test_relay_server import RelayNetwork, three


@pytest.mark.parametrize("target", ["b", "l"], ids=["direct", "relayed"])
@pytest.mark.parametrize(
    ("caller", "server", "pinned", "is_accepted"),
    [
        ("rented", "own", "its key", True),
        ("rented", "rented", "its key", True),
        ("own", "rented", "its key", True),
        ("own", "own", "nothing", True),
        ("own", "released", "its key", True),
        ("rented", "released", "its key", False),
        ("rented", "own", "nothing", False),
        ("rented", "own", "another key", False),
        ("rented", "rented", "another key", False),
        ("own", "rented", "another key", False),
        ("own", "rented", "nothing", False),
    ],
)
def test_which_certificates_are_accepted(tmp_path: Path, monkeypatch, *, target, caller, server, pinned, is_accepted):
    files = write_certificate(tmp_path, "127.0.0.1")
    (tmp_path / IDENTITY_FOLDER).mkdir()
    monkeypatch.setattr(key_pins, "load_or_create_key", lambda _: node_key(target))
    configured = None if server == "rented" else create_server_context(*files)
    served = configured if server == "released" else create_node_key_context(tmp_path, configured)
    trust = create_client_context(files[0]) if caller == "own" else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    net = RelayNetwork({"a": files} if caller == "own" else {})
    net.contexts = dict.fromkeys("abl", (served, trust))
    if pinned != "nothing":
        net.pins[target] = KeyPin(node_key(target if pinned == "its key" else "other").text)

    async def run() -> None:
        async with three(net) as (node, _, _):
            if is_accepted:
                assert json.loads(await node.ask(target))[0] == "a"
            else:
                with pytest.raises(UnreachableError, match="certificate"):
                    await node.ask(target)

    asyncio.run(run())
    assert not any((tmp_path / IDENTITY_FOLDER).iterdir())


def create_token(*, tls: bool) -> str:
    mesh = InProcessMesh()
    mesh.join("a")
    return create_join_token(mesh.state, [NodeContact(node="a", address="a:8770")], WALL, rented=True, tls=tls)[1]


def test_a_token_with_pins_turns_tls_on_and_trusts_no_ca(tmp_path: Path):
    redeem_join_token(tmp_path, create_token(tls=True))
    assert load_pins(tmp_path) == {"a": node_key("a").text}
    access = load_listener_security(NodeSettings(data_dir=tmp_path), {})
    assert access.tls is not None
    assert (access.client_tls.verify_mode, access.client_tls.cert_store_stats()["x509"]) == (ssl.CERT_REQUIRED, 0)
    (tmp_path / IDENTITY_FOLDER / PINS_NAME).write_text("{")
    with pytest.raises(StorageError, match="damaged"):
        load_listener_security(NodeSettings(data_dir=tmp_path), {})


def test_a_token_without_pins_has_the_released_form(tmp_path: Path):
    token = create_token(tls=False)
    assert json.loads(decode_base64url(token.removeprefix(JOIN_TOKEN_PREFIX))).keys() == {
        "cluster_id",
        "node",
        "key",
        "contacts",
    }
    redeem_join_token(tmp_path, token)
    assert load_listener_security(NodeSettings(data_dir=tmp_path), {}).tls is None


def test_a_pin_equals_only_the_same_key():
    assert [KeyPin("a") == other for other in (KeyPin("a"), KeyPin("b"), True)] == [True, False, False]


def test_a_pin_aborts_a_connection_without_a_certificate():
    connection = io.BytesIO()
    with pytest.raises(PinMismatchError):
        KeyPin("a").check(SimpleNamespace(get_extra_info={}.get, abort=connection.close))
    assert connection.closed
