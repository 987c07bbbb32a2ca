"""What `ringrift-p2p up` refuses before it starts anything, and what it says at the end."""

import socket
import subprocess
import sysconfig
from pathlib import Path

import pytest
from cryptography import x509

from p2p.cli.node_commands.up import (
    describe_replaced_settings,
    ensure_certificate,
    ensure_cluster_token,
    find_unused_node_folders,
    format_final_summary,
    lock_cluster_folder,
    reject_custom_certificate,
    require_free_ports,
)
from p2p.local_cluster.launch_plan import NodeLaunchPlan, plan_nodes
from p2p.local_cluster.runner import LocalClusterResult
from p2p.local_cluster.status_snapshot import LocalClusterSnapshot
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import load_settings
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.errors import RingriftError


def plans(folder: Path, port: int = 8770) -> tuple[NodeLaunchPlan, ...]:
    return plan_nodes(NodeSettings(data_dir=folder, port=port), 2, 2, many_hosts=False)


def test_every_port_that_is_taken_is_named(tmp_path: Path):
    with socket.create_server(("127.0.0.1", 0)) as one:
        port: int = one.getsockname()[1]
        for first in (port, port - 10):  # the first node's, the second node's
            with pytest.raises(RingriftError, match=rf"127\.0\.0\.1:{port} \(Address already in use\).*--port"):
                require_free_ports(plans(tmp_path, first))


def test_a_folder_has_one_cluster_at_a_time(tmp_path: Path):
    refused = pytest.raises(RingriftError, match="a local cluster is already running there")
    with lock_cluster_folder(tmp_path), refused, lock_cluster_folder(tmp_path):
        pass
    with lock_cluster_folder(tmp_path):
        pass


def test_the_token_of_a_cluster_is_made_once_for_its_user_alone(tmp_path: Path):
    path = tmp_path / "cluster.token"
    ensure_cluster_token(path)
    token = path.read_text()
    ensure_cluster_token(path)
    assert path.read_text() == token
    assert (len(token.strip()) >= 32, path.stat().st_mode & 0o077) == (True, 0)


def test_the_certificate_of_a_cluster_is_made_once_for_every_size(tmp_path: Path):
    few, many = (plan_nodes(NodeSettings(data_dir=tmp_path), it, 2, many_hosts=True, tls=True) for it in (1, 64))
    assert few[0].tls is not None
    cert, key = few[0].tls
    ensure_certificate(few[0])
    made = cert.read_bytes()
    ensure_certificate(many[0])
    assert (cert.read_bytes(), key.stat().st_mode & 0o077) == (made, 0)
    names = x509.load_pem_x509_certificate(made).extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert {plan.host for plan in many} < {str(it) for it in names.get_values_for_type(x509.IPAddress)}


def test_nodes_of_a_larger_cluster_are_named(tmp_path: Path):
    for name in ("node-1", "node-2", "node-3", "other"):
        (tmp_path / name).mkdir()
    assert find_unused_node_folders(plans(tmp_path)) == ["node-3"]


def test_certificates_are_refused(tmp_path: Path):
    with pytest.raises(ConfigError, match="remove the setting and use --tls"):
        reject_custom_certificate(NodeSettings(tls_cert=tmp_path / "a", tls_key=tmp_path / "b"))


def test_the_last_words_name_the_files_and_how_to_play(monkeypatch):
    monkeypatch.setenv("PATH", sysconfig.get_path("scripts"))
    ending = LocalClusterResult(0, True, 600.0, LocalClusterSnapshot((), ("hex8_2p",), 600.0))
    words = format_final_summary(ending, 900.0, {"hex8_2p": ("/a/canonical_hex8_2p.pth", "/b/canonical_hex8_2p.pth")})
    assert words[0] == "took 10 min, and 15 min of CPU time across all processes"
    assert words[1:3] == [
        "champion of hex8_2p: /a/canonical_hex8_2p.pth",
        "champion of hex8_2p: /b/canonical_hex8_2p.pth",
    ]
    assert words[3] == "play against it: ringrift play --game hex8_2p --agents human,/a/canonical_hex8_2p.pth:64"


@pytest.mark.parametrize("folder_on_path", ["my venv", "another venv", "empty"])
def test_the_command_to_play_can_be_pasted_into_a_shell(tmp_path, monkeypatch, folder_on_path):
    for folder, script in (("my venv", 'printf "%s\\n" "$@"'), ("another venv", "exit 1")):
        program = tmp_path / folder / "ringrift"
        program.parent.mkdir()
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)
    monkeypatch.setattr(sysconfig, "get_path", lambda _name: tmp_path / "my venv")
    monkeypatch.setenv("PATH", str(tmp_path / folder_on_path))

    result = LocalClusterResult(0, True, 1.0, LocalClusterSnapshot((), ("hex8_2p",), 1.0))
    line = format_final_summary(result, 1.0, {"hex8_2p": ("/Ann's $nets/a.pth",)})[-1]
    arguments = subprocess.check_output(["/bin/sh", "-c", line.removeprefix("play against it: ")], text=True)
    assert arguments.splitlines() == ["play", "--game", "hex8_2p", "--agents", "human,/Ann's $nets/a.pth:64"]


def test_settings_of_the_file_that_up_replaces_are_named(tmp_path):
    file = tmp_path / "loop.yaml"
    file.write_text("node: {node_id: mine, cores: 2}")
    (note,) = describe_replaced_settings(load_settings(file, environment={}), file)
    assert note.endswith(": node.node_id")
