"""Renewed certificates, CA files and token files apply to new connections; faulty ones change nothing."""

import asyncio
import logging
import ssl
from contextlib import suppress
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from cryptography.x509.oid import ExtendedKeyUsageOID

from managers.runtime.condition import Severity
from managers.state.commands import InitClusterId
from p2p.api.auth_middleware import authenticate_token
from p2p.api.port_security import load_listener_security
from p2p.auth.access_tokens import make_view_token
from p2p.auth.expiry_warnings import check_token_expiry
from p2p.auth.secret_reloader import STALLED_S, SecretReloader
from p2p.doctor.node_checks import check_tls
from p2p.doctor.node_probes import probe_host_and_tls
from p2p.membership.join.guest_tokens import create_join_token
from p2p.node.monitoring.coordination_log import NAME, add_log_secrets, log_to_folder
from p2p.transport.tls.certificate_reloading import ReloadingTlsContexts, parse_leaf, read_certificates
from p2p.transport.tls.contexts import RelayedCertVerifier
from p2p.transport.tls.key_pins import SERVER_NAME, unverified_tls_context
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.units import DAY_S
from tests.support.builders.cluster_state import StateBuilder
from tests.support.system.certificates import IssuedCertificate, mount_secret

OLD, NEW = "old-token-0123456789", "new-token-0123456789"


@pytest.fixture
def ca(tmp_path, monkeypatch):
    authority = IssuedCertificate("ca", days=1000)
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.mount(tmp_path / "ca")[0]))
    return authority


def node_settings(folder, *chain):
    cert, key = chain[0].mount(folder, *chain[1:])
    return NodeSettings(data_dir=folder / "data", tls_cert=cert, tls_key=key)


def handshake(client, server, name="localhost") -> ssl.SSLObject:
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = client.wrap_bio(down, up, server_hostname=name), server.wrap_bio(up, down, server_side=True)
    for end in ends * 3:
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    return ends[0]


def presented(access) -> bytes:
    return handshake(access.client_tls, access.tls).getpeercert(binary_form=True)


def settle(access) -> list[str]:
    access.reloader.reload_changed()
    access.reloader.reload_changed()
    return [condition.type for condition in access.tls_and_reload_problems("a", datetime.now(UTC).timestamp())]


def test_a_renewal_is_presented_and_the_pinned_node_key_stays(tmp_path, ca):
    access, new = (
        load_listener_security(node_settings(tmp_path, IssuedCertificate("node", ca, days=3)), {}),
        IssuedCertificate("node", ca),
    )
    pinned = handshake(unverified_tls_context(), access.tls, SERVER_NAME).getpeercert(binary_form=True)
    assert settle(access) == ["CertificateExpiring"]
    new.mount(tmp_path)
    assert (settle(access), presented(access)) == ([], new.der)
    assert handshake(unverified_tls_context(), access.tls, SERVER_NAME).getpeercert(binary_form=True) == pinned


@pytest.mark.parametrize("fault", ["half", "half chain", "empty", "half key", "old key", "missing", "expired", "open"])
def test_a_faulty_renewal_keeps_the_last_good_certificate(tmp_path, ca, fault):
    old, new, expired = (
        IssuedCertificate("node", ca),
        IssuedCertificate("node", ca),
        IssuedCertificate("node", ca, days=-1),
    )
    access = load_listener_security(node_settings(tmp_path, old), {})
    contents = {
        "half": (new.pem[:300], new.key_pem), "half chain": (new.pem + ca.pem[:300], new.key_pem),
        "empty": ("", new.key_pem), "half key": (new.pem, new.key_pem[:90]), "old key": (new.pem, old.key_pem),
        "missing": (), "expired": (expired.pem, expired.key_pem), "open": (new.pem, new.key_pem),
    }[fault]  # fmt: skip
    mount_secret(
        tmp_path, dict(zip(("tls.crt", "tls.key"), contents, strict=False)), 0o444 if fault == "open" else 0o440
    )
    assert (settle(access), presented(access)) == (["ReloadFailed"], old.der)
    new.mount(tmp_path)
    assert (settle(access), presented(access)) == ([], new.der)


@pytest.mark.parametrize("old_days", [3, -1])
@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ("listen address", "not valid for '127.0.0.1'"),
        ("published name", "not valid for 'a.example.org'"),
        ("unknown CA", "issuer"),
        ("no intermediate", "issuer"),
        ("expired intermediate", "CN=expired is valid only"),
        ("for clients", "purpose"),
    ],
)
def test_a_renewal_that_peers_would_refuse_is_not_loaded(tmp_path, ca, caplog, fault, cause, old_days):
    hosts = ("127.0.0.1", "a.example.org")
    old = IssuedCertificate("node", ca, old_days, hosts=(*hosts, "retired.example.org"))
    access = load_listener_security(node_settings(tmp_path, old), {})
    access.tls_files.published_hosts = lambda: ["a.example.org"]
    intermediate = IssuedCertificate("intermediate", ca)
    expired = IssuedCertificate("expired", ca, days=-1)
    correct = IssuedCertificate("node", intermediate, hosts=hosts)
    leaf, *issuers = {
        "listen address": [IssuedCertificate("node", ca, hosts=hosts[1:])],
        "published name": [IssuedCertificate("node", ca, hosts=hosts[:1])],
        "unknown CA": [IssuedCertificate("node", IssuedCertificate("other"), hosts=hosts)],
        "no intermediate": [correct],
        "expired intermediate": [IssuedCertificate("node", expired, hosts=hosts), expired],
        "for clients": [IssuedCertificate("node", ca, hosts=hosts, usage=[ExtendedKeyUsageOID.CLIENT_AUTH])],
    }[fault]
    leaf.mount(tmp_path, *issuers)
    assert "ReloadFailed" in settle(access)
    assert cause in caplog.text
    assert handshake(unverified_tls_context(), access.tls).getpeercert(binary_form=True) == old.der
    correct.mount(tmp_path, intermediate)
    assert settle(access) == []


def test_a_node_that_starts_with_a_certificate_for_another_address_says_so(tmp_path, ca):
    access = load_listener_security(node_settings(tmp_path, IssuedCertificate("node", ca)), {})
    access.tls_files.published_hosts = lambda: ["192.0.2.1", "192.0.2.2"]
    (condition,) = access.tls_files.refusal_conditions("a")
    assert "not valid for '192.0.2.1'" in condition.detail
    IssuedCertificate("node", ca, hosts=["127.0.0.1", "192.0.2.2"]).mount(tmp_path)
    settle(access)
    assert not list(access.tls_files.refusal_conditions("a"))


def test_a_renewal_from_the_future_is_loaded_when_its_time_comes(tmp_path, ca):
    reloader, now = SecretReloader(), datetime.now(UTC).timestamp()
    files = ReloadingTlsContexts(reloader, IssuedCertificate("node", ca).mount(tmp_path), wall=lambda: now)
    (new := IssuedCertificate("node", ca, days=200, begins_days=1)).mount(tmp_path)
    reloader.reload_changed(force=True)
    assert files.chain[0].not_after < new.expires.timestamp()
    now += 2 * DAY_S
    reloader.reload_changed()
    assert files.chain[0].not_after == new.expires.timestamp()


def test_a_new_ca_file_replaces_the_old_one_unless_it_is_truncated(tmp_path, ca):
    new_ca = IssuedCertificate("new ca")
    access, old_peer, new_peer = (
        load_listener_security(node_settings(tmp_path / name, IssuedCertificate(name, issuer)), {})
        for name, issuer in (("own", ca), ("old", ca), ("new", new_ca))
    )
    mount_secret(tmp_path / "ca", {"tls.crt": new_ca.pem[:300]})
    (renewed := IssuedCertificate("own", ca)).mount(tmp_path / "own")
    assert (settle(access), presented(access)) == (["ReloadFailed"], renewed.der)
    handshake(access.client_tls, old_peer.tls)
    new_ca.mount(tmp_path / "ca")
    assert settle(access) == []
    for context in (access.client_tls, access.client_tls.relayed.context):
        handshake(context, new_peer.tls)
        with pytest.raises(ssl.SSLCertVerificationError):
            handshake(context, old_peer.tls)


def test_a_shared_self_signed_certificate_is_replaced_one_node_at_a_time(tmp_path, ca):
    old, new = IssuedCertificate("ringrift", days=3), IssuedCertificate("ringrift")
    nodes = {name: load_listener_security(node_settings(tmp_path / name, old), {}) for name in "ab"}
    for first, *appended in ((old, new), (new, old), (new,)):
        for name, access in nodes.items():
            first.mount(tmp_path / name, *appended)
            assert settle(access) == (["CertificateExpiring"] if first is old else [])
            for client, server in ("ab", "ba"):
                trust = nodes[client].client_tls
                handshake(trust, nodes[server].tls)
                assert trust.relayed.is_valid_for_node(handshake(trust.relayed.context, nodes[server].tls), server)
    stranger = load_listener_security(node_settings(tmp_path / "c", IssuedCertificate("stranger", ca)), {})
    assert not trust.relayed.is_valid_for_node(handshake(trust.relayed.context, stranger.tls), "a")


@pytest.mark.parametrize("link", ["root", "intermediate", "node"])
@pytest.mark.parametrize(
    ("days", "types", "level"),
    [
        (14.1, [], Severity.INFO),
        (13.9, ["CertificateExpiring"], Severity.WARNING),
        (-1, ["CertificateInvalid"], Severity.CRITICAL),
    ],
)
def test_expiry_anywhere_in_the_chain_is_announced_14_days_ahead(tmp_path, ca, link, days, types, level):
    chain = [None]
    for name in ("root", "intermediate", "node"):
        chain.append(IssuedCertificate(name, chain[-1], days if name == link else 90))
    chain[1].mount(tmp_path / "ca", ca, IssuedCertificate("unrelated", days=-1))
    node = node_settings(tmp_path, chain[3], chain[2])
    assert settle(load_listener_security(node, {})) == types
    result = check_tls(probe_host_and_tls(Settings(node=node)))
    assert result.severity == level
    assert level == Severity.INFO or ("TLS certificate" if link == "node" else f"CN={link}") in result.message


@pytest.mark.parametrize("setting", ["admin_token_file", "cluster_token_file"])
def test_a_new_token_ends_the_sessions_of_the_old_one(tmp_path, setting):
    mount_secret(tmp_path, {"token": OLD})
    access = load_listener_security(NodeSettings(**{setting: tmp_path / "token"}), {})
    gate = access.build_auth_context(float, float)
    grant = asyncio.run(authenticate_token(gate, OLD))
    mount_secret(tmp_path, {"token": ""})
    assert settle(access) == ["ReloadFailed"]
    mount_secret(tmp_path, {"token": NEW[:17]})
    access.reloader.reload_changed()  # in the middle of a write
    assert grant.is_valid()
    mount_secret(tmp_path, {"token": NEW})
    assert settle(access) == []
    assert not grant.is_valid()
    assert asyncio.run(authenticate_token(gate, NEW)).principal is grant.principal


def test_a_renewed_token_stays_out_of_the_log(tmp_path):
    with log_to_folder(tmp_path, debug=False, secrets=[OLD]):
        add_log_secrets([NEW])
        logging.getLogger("test").info("%s %s", OLD, NEW)
    assert "*** ***" in (tmp_path / NAME).read_text()


def test_a_reload_that_hangs_is_reported(tmp_path):
    clock, reasons = [0.0], []
    reloader = SecretReloader(lambda: clock[0])

    def hang() -> None:
        clock[0] += STALLED_S + 1
        reasons.extend(condition.reason for condition in reloader.failure_conditions())

    reloader.watch_files("token file", [tmp_path], hang)
    reloader.reload_changed(force=True)
    assert (reasons, list(reloader.failure_conditions())) == (["TimedOut"], [])


@pytest.mark.parametrize(
    ("kind", "days", "left_days", "severities"),
    [
        ("view", 365, 14.1, []), ("view", 365, 13.9, ["warning"]), ("view", 30, 1, ["info"]), ("view", 14, 1, []),
        ("join", 90, 13.9, ["info"]), ("join", 1, 0.1, []), ("rented", 90, 1, []),
    ],
)  # fmt: skip
def test_only_long_lived_tokens_are_announced_and_all_in_one_condition(kind, days, left_days, severities):
    cluster = StateBuilder()
    cluster.do(InitClusterId(cluster_id="c" * 32))
    until = cluster.now + days * DAY_S
    for _ in range(3):
        command, _ = (
            make_view_token(until)
            if kind == "view"
            else create_join_token(cluster.state, [], until, rented=kind == "rented")
        )
        cluster.do(command)
    assert [
        condition.severity for condition in check_token_expiry(cluster.state, until - left_days * DAY_S)
    ] == severities


def test_a_relayed_certificate_is_valid_for_the_node_that_it_names_or_if_it_is_shared(tmp_path):
    own = IssuedCertificate("own")
    verifier = RelayedCertVerifier()
    verifier.update_certificate(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), parse_leaf([own.der], tmp_path))

    def is_valid(der, node):
        forms = {True: der, False: {"subjectAltName": [("DNS", "Laptop")]}}
        connection = SimpleNamespace(getpeercert=lambda binary_form=False: forms[binary_form])
        return verifier.is_valid_for_node(connection, node)

    assert is_valid(b"another", "laptop")
    assert not is_valid(b"another", "desktop")
    assert is_valid(own.der, "desktop")


def test_a_missing_file_and_a_malformed_certificate_are_configuration_errors(tmp_path):
    with pytest.raises(ConfigError, match="cannot be read"):
        read_certificates(tmp_path / "missing.pem")
    with pytest.raises(ConfigError, match="does not begin with a valid"):
        parse_leaf([b"garbage"], tmp_path)
