"""Tokens: where they come from, what they are compared by, where they never show."""

import os
import pickle
from pathlib import Path
from unittest.mock import patch

import pytest

from managers.jobs.local.environment import build_job_environment
from managers.state.ports import LaunchRequest
from p2p.api.port_security import load_listener_security
from p2p.auth.principals import Principal
from p2p.auth.token_credentials import Credentials, SecretToken, load_credentials, parse_bearer_token
from p2p.cli.commands.loop import load_cli_settings
from p2p.doctor.node_probes import probe_tokens
from p2p.local_cluster.child_process import node_environment
from ringrift_core.config.environment import SECRETS, ConfigError, iter_env_overrides, read_secret
from ringrift_core.config.loading import load_settings
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from tests.support.nodes.guarded_node import CLUSTER_TOKEN, build_credentials

ADMIN, CLUSTER = "an-admin-token-0123", "a-cluster-token-0123"


def token_file(folder: Path, text: str, mode: int = 0o600) -> Path:
    path = folder / "a.token"
    path.write_text(text)
    path.chmod(mode)
    return path


def test_each_token_has_its_principal_and_any_other_has_none():
    credentials = Credentials(SecretToken(ADMIN, "x"), SecretToken(CLUSTER, "x"))
    assert credentials.authenticate(ADMIN) is Principal.ADMIN
    assert credentials.authenticate(CLUSTER) is Principal.OBSERVER
    for text in ("", ADMIN[:-1], ADMIN + "x", ADMIN.upper(), "\ud800", "é" * 20):
        assert credentials.authenticate(text) is None
    assert Credentials().authenticate("") is None


def test_while_the_cluster_token_changes_both_are_accepted_and_the_first_is_shown(tmp_path: Path):
    later = "another-cluster-token"
    node = NodeSettings(node_id="n", cluster_token_file=token_file(tmp_path, f"{CLUSTER},{later}\n"))
    for found in (
        load_credentials(node, {}),
        load_credentials(node, {"RINGRIFT_CLUSTER_AUTH_TOKEN": f"{CLUSTER},{later}"}),
    ):
        assert {found.authenticate(text) for text in (CLUSTER, later)} == {Principal.OBSERVER}
        assert found.cluster is not None
        assert found.cluster.reveal() == CLUSTER
        assert found.secret_texts() == (CLUSTER, later)
        assert found.authenticate(f"{CLUSTER},{later}") is None
    for text in (f"{CLUSTER},", f"{CLUSTER},short"):
        with pytest.raises(ConfigError, match="at least 16"):
            load_credentials(NodeSettings(node_id="n"), {"RINGRIFT_CLUSTER_AUTH_TOKEN": text})
    with pytest.raises(ConfigError, match="use two different tokens"):
        load_credentials(node, {"RINGRIFT_ADMIN_TOKEN": later})


def test_a_token_comes_from_its_variable_before_its_file(tmp_path: Path):
    node = NodeSettings(node_id="n", admin_token_file=token_file(tmp_path, f"{ADMIN}\n"))
    assert load_credentials(node, {}).authenticate(ADMIN) is Principal.ADMIN
    said = load_credentials(node, {"RINGRIFT_ADMIN_TOKEN": CLUSTER, "RINGRIFT_CLUSTER_AUTH_TOKEN": ""})
    assert (said.authenticate(CLUSTER), said.authenticate(ADMIN)) == (Principal.ADMIN, None)
    assert load_credentials(NodeSettings(node_id="n"), {}).admin is None


@pytest.mark.parametrize(
    "content",
    [
        f"{ADMIN}\r\n".encode("utf-8-sig"),
        f"\n  {ADMIN}\u00a0\r".encode(),
        f'"{ADMIN}"'.encode(),
        f"# of the cellar\n{ADMIN} # do not share\n".encode(),
    ],
)
def test_a_file_holds_its_token_however_it_was_saved(tmp_path: Path, content: bytes):
    path = token_file(tmp_path, "")
    path.write_bytes(content)
    assert load_credentials(NodeSettings(admin_token_file=path), {}).authenticate(ADMIN) is Principal.ADMIN


def test_a_file_for_a_shell_is_no_token(tmp_path: Path):
    node = NodeSettings(admin_token_file=token_file(tmp_path, f"RINGRIFT_ADMIN_TOKEN={ADMIN}"))
    with pytest.raises(
        ConfigError, match=r"contains the name RINGRIFT_ADMIN_TOKEN; the file must contain only the token"
    ) as raised:
        load_credentials(node, {})
    assert ADMIN not in str(raised.value)


@pytest.mark.parametrize("text", ["", "short", "x" * 15, "a token with spaces", "x" * 513, "tökentökentöken", "a" * 9])
def test_a_token_that_is_none_is_said_without_showing_it(tmp_path: Path, text: str):
    node = NodeSettings(node_id="n", cluster_token_file=token_file(tmp_path, text))
    with pytest.raises(ConfigError, match=r"node.cluster_token_file: .*a.token: a token .*create one with") as raised:
        load_credentials(node, {})
    assert not text or text not in str(raised.value)
    if text:
        with pytest.raises(ConfigError, match=r"^RINGRIFT_ADMIN_TOKEN: a token") as raised:
            load_credentials(node, {"RINGRIFT_ADMIN_TOKEN": text})
        assert text not in str(raised.value)


@pytest.mark.parametrize("mode", [0o644, 0o640, 0o604, 0o660])
def test_a_token_that_others_can_read_is_refused(tmp_path: Path, mode: int):
    node = NodeSettings(node_id="n", admin_token_file=token_file(tmp_path, ADMIN, mode))
    with pytest.raises(ConfigError, match=r"node.admin_token_file: .* readable by other users: .*chmod 600"):
        load_credentials(node, {})


def test_a_missing_file_is_said(tmp_path: Path):
    with pytest.raises(ConfigError, match=r"this file does not exist; create one with"):
        load_credentials(NodeSettings(node_id="n", admin_token_file=tmp_path / "none"), {})
    with pytest.raises(ConfigError, match=r"is not a file"):
        load_credentials(NodeSettings(node_id="n", admin_token_file=tmp_path), {})


def test_one_token_for_both_is_refused():
    with pytest.raises(ConfigError, match="are the same; use two different tokens"):
        Credentials(SecretToken(ADMIN, "x"), SecretToken(ADMIN, "y"))


def test_a_token_never_shows_itself():
    token = SecretToken(ADMIN, "x")
    credentials = Credentials(token)
    for text in (repr(token), str(token), f"{token}", f"{token!r:>30}", repr(credentials), repr([token])):
        assert ADMIN not in text
        assert "hidden" in text
    with pytest.raises(TypeError, match="cannot be passed to another process"):
        pickle.dumps(token)
    assert token.reveal() == ADMIN


def test_a_secret_is_no_setting_has_no_source_and_is_in_no_remark():
    variables = dict.fromkeys(SECRETS, ADMIN) | {"RINGRIFT_ADMIN_TOKENS": ADMIN}
    loaded = load_settings(environment=variables)
    assert list(iter_env_overrides(variables)) == []
    assert ADMIN not in repr(loaded)
    assert ADMIN not in loaded.settings.model_dump_json()
    assert ADMIN not in "\n".join(loaded.explain(section) for section in ("node", "monitoring"))
    assert loaded.remarks == ("'RINGRIFT_ADMIN_TOKENS' is ignored; did you mean RINGRIFT_ADMIN_TOKEN?",)
    assert [read_secret(name, variables) for name in SECRETS] == [ADMIN] * len(SECRETS)


def test_a_job_gets_no_secret():
    tokens, keys = {"RINGRIFT_ADMIN_TOKEN", "RINGRIFT_CLUSTER_AUTH_TOKEN"}, {"VAST_API_KEY", "RUNPOD_API_KEY"}
    assert set(SECRETS) == tokens | keys | {"RINGRIFT_SERVE_NOTIFY_URL"}
    order = LaunchRequest(name="j", fence=1, kind="selfplay", spec=b"{}", folder=Path("j"))
    environment = build_job_environment(dict.fromkeys(SECRETS, ADMIN) | {"PATH": "/bin"}, order, "mark")
    assert ADMIN not in environment.values()
    assert environment["PATH"] == "/bin"


@pytest.mark.parametrize("header", [f"Bearer {ADMIN}", f"bearer  {ADMIN}", f" BEARER {ADMIN} "])
def test_a_bearer_header_holds_a_token(header: str):
    assert parse_bearer_token(header) == ADMIN


@pytest.mark.parametrize(
    "header", ["", "Bearer", "Bearer ", ADMIN, f"Basic {ADMIN}", f"Bearer {ADMIN} x", f"Bearer\t{ADMIN}", "Bearer é",
               "Bearer " + "x" * 513, "Bearer " * 1000, f"Bearer {ADMIN},"],
)  # fmt: skip
def test_any_other_header_holds_none(header: str):
    assert parse_bearer_token(header) is None


@pytest.mark.parametrize(
    ("variable", "setting"),
    [("RINGRIFT_ADMIN_TOKEN", "admin_token_file"), ("RINGRIFT_CLUSTER_AUTH_TOKEN", "cluster_token_file")],
)
def test_a_token_file_that_loses_to_its_variable_is_reported(tmp_path, variable, setting):
    node = NodeSettings(node_id="n", **{setting: token_file(tmp_path, ADMIN)})
    access = load_listener_security(node, {variable: ADMIN})
    assert not list(access.tls_and_reload_problems("n", 0.0))
    token_file(tmp_path, CLUSTER)
    access.reloader.reload_changed(force=True)
    (condition,) = access.tls_and_reload_problems("n", 0.0)
    assert variable in condition.message
    assert not any(secret in condition.summary for secret in (ADMIN, CLUSTER, str(tmp_path)))
    assert condition.message in [facts.conflict for facts in probe_tokens(Settings(node=node), {variable: ADMIN})]


@pytest.mark.parametrize(
    ("environment", "has_file", "expected"),
    [
        ({}, False, ADMIN),
        ({"RINGRIFT_ADMIN_TOKEN": CLUSTER}, False, CLUSTER),
        ({}, True, CLUSTER),
        (node_environment({}), False, None),
    ],
    ids=["alone", "variable", "token file", "node of up"],
)
def test_the_token_in_node_conf_applies_without_systemd_or_is_reported(tmp_path, environment, has_file, expected):
    conf = tmp_path / "node.conf"
    conf.write_text(f"RINGRIFT_ADMIN_TOKEN={ADMIN}\n")
    flags = {"node.admin_token_file": str(token_file(tmp_path, CLUSTER))} if has_file else {}
    with patch.dict(os.environ, environment):
        loaded = load_cli_settings(None, None, [], flags, None, conf)
        admin = load_credentials(loaded.settings.node, os.environ).admin
    assert (admin and admin.reveal()) == expected
    assert len(loaded.remarks) == (expected != ADMIN)


def test_a_replaced_cluster_token_is_no_longer_accepted():
    renewed = "the-next-cluster-token"
    credentials = build_credentials()
    credentials.replace(build_credentials(cluster=renewed))
    assert [credentials.authenticate(token) for token in (CLUSTER_TOKEN, renewed)] == [None, Principal.OBSERVER]
