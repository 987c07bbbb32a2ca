"""The certificate and the cluster token of a move server."""

import ssl

import pytest

from p2p.auth.token_credentials import CLUSTER_VARIABLE
from p2p.serve.credentials import ServeCredentials
from p2p.serve.options import ServeOptions
from ringrift_core.config.environment import ConfigError
from tests.support.system.certificates import IssuedCertificate, mount_secret
from tests.unit.p2p.serve.test_admission import OPTIONS, A, B


@pytest.fixture(autouse=True)
def _no_system_authorities(monkeypatch):
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", lambda *_: None)


def test_the_cluster_token_follows_its_file_unless_a_variable_overrides_it(tmp_path):
    mount_secret(tmp_path, {"token": A}, 0o600)
    options = ServeOptions(**OPTIONS | {"follow": ("http://a.test",), "cluster_token_file": tmp_path / "token"})
    access = ServeCredentials(options, {})
    assert (access.credentials.cluster.reveal(), access.tls, access.trust) == (A, None, None)
    mount_secret(tmp_path, {"token": B}, 0o600)
    access.reloader.reload_changed(force=True)
    assert access.credentials.cluster.reveal() == B
    overridden = ServeCredentials(options, {CLUSTER_VARIABLE: A})
    assert [condition.reason for condition in overridden.conditions(0)] == ["TokenFileIgnored"]


def test_following_over_https_does_not_turn_on_tls_for_callers():
    access = ServeCredentials(ServeOptions(**OPTIONS | {"follow": ("https://a.test",)}), {})
    assert access.tls is None
    assert access.trust is not None


def test_a_certificate_is_served_and_its_expiry_reported(tmp_path):
    certificate = IssuedCertificate("server")
    access = ServeCredentials(ServeOptions(**OPTIONS | {"tls": certificate.mount(tmp_path)}), {})
    assert access.tls is not None
    assert len(list(access.conditions(certificate.expires.timestamp() - 60))) == 1


def test_an_invalid_certificate_is_reported_under_the_name_of_its_option(tmp_path):
    mount_secret(tmp_path, {"cert": "text", "key": "text"}, 0o600)
    with pytest.raises(ConfigError, match="--tls-"):
        ServeCredentials(ServeOptions(**OPTIONS | {"tls": (tmp_path / "cert", tmp_path / "key")}), {})
