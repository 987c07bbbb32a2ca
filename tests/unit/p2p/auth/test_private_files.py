"""Secrets and data folders with the permissions that Kubernetes gives them."""

import os
import subprocess
import tempfile
from pathlib import Path

import pytest

from p2p.auth import private_files
from p2p.auth.node_key import load_or_create_key
from p2p.auth.private_files import create_private_file, is_exposed_to_others
from p2p.auth.token_credentials import load_credentials
from p2p.doctor.node_probes import probe_tokens
from p2p.serve.admission import CallerTokens
from p2p.transport.socket_path import ensure_private_folder
from ringrift_core.config.environment import ConfigError, fallback_cache_dir
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import StorageError
from tests.support.system.certificates import mount_secret

TOKEN = "example-token-0123456789"


def apply_fs_group(volume: Path) -> None:
    subprocess.run(["chmod", "-R", "g+rwX", volume], check=True)
    subprocess.run(["find", volume, "-type", "d", "-exec", "chmod", "g+s", "{}", "+"], check=True)


def test_a_node_repairs_its_private_files_on_an_fs_group_volume(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    key, cache, token = load_or_create_key(tmp_path), fallback_cache_dir(), tmp_path / "identity" / "admin.token"
    create_private_file(token, TOKEN.encode())
    ensure_private_folder(tmp_path / "sockets")
    node = NodeSettings(data_dir=tmp_path, admin_token_file=token)
    apply_fs_group(tmp_path)

    assert not probe_tokens(Settings(node=node), {})[0].readable_by_others
    assert load_credentials(node, {}).admin.matches(TOKEN)
    assert load_or_create_key(tmp_path).public == key.public
    assert fallback_cache_dir() == cache
    ensure_private_folder(tmp_path / "sockets")
    assert [path for path in tmp_path.rglob("*") if path.stat().st_mode & 0o077] == []


def test_read_only_secrets_may_be_group_readable(tmp_path):
    mount_secret(tmp_path, {"admin": TOKEN, "cluster": TOKEN.upper(), "callers": f"game {TOKEN}"})
    node = NodeSettings(admin_token_file=tmp_path / "admin", cluster_token_file=tmp_path / "cluster")
    assert load_credentials(node, {}).secret_texts() == (TOKEN, TOKEN.upper())
    assert CallerTokens(tmp_path / "callers").find_caller(TOKEN) == "game"
    assert not any(token.readable_by_others for token in probe_tokens(Settings(node=node), {}))


def test_a_world_readable_secret_is_refused_with_advice_for_mounts(tmp_path):
    mount_secret(tmp_path, {"admin": TOKEN}, 0o644)
    with pytest.raises(ConfigError, match="mount a secret with mode 0440"):
        load_credentials(NodeSettings(data_dir=tmp_path, admin_token_file=tmp_path / "admin"), {})


@pytest.mark.parametrize(("mode", "exposed"), [(0o640, False), (0o440, False), (0o660, True), (0o644, True)])
def test_another_owner_may_share_a_secret_with_the_group(tmp_path, monkeypatch, mode, exposed):
    mount_secret(tmp_path, {"admin": TOKEN}, mode)
    monkeypatch.setattr(os, "getuid", lambda: tmp_path.stat().st_uid + 1)
    assert is_exposed_to_others(tmp_path / "admin") is exposed


def test_content_is_on_the_disk_before_its_name_is(tmp_path, monkeypatch):
    synced = []
    monkeypatch.setattr(private_files, "fsync_file", lambda handle: synced.append(os.fstat(handle).st_size))
    monkeypatch.setattr(private_files, "fsync_folder", synced.append)
    private_files.make_private_folder(tmp_path / "keys")
    private_files.create_private_file(tmp_path / "keys/key", b"abc")
    assert synced == [tmp_path, 3, tmp_path / "keys"]


def test_a_path_below_a_file_is_a_storage_error(tmp_path):
    (tmp_path / "file").touch()
    with pytest.raises(StorageError, match="key: cannot be read"):
        private_files.read_private_file(tmp_path / "file/key", 10)
    with pytest.raises(StorageError, match="key: cannot be written"):
        private_files.create_private_file(tmp_path / "file/key", b"abc")


@pytest.mark.parametrize("ignored", ["owner", "mode"])
def test_a_file_system_without_permissions_is_named_as_the_cause(tmp_path, monkeypatch, ignored):
    make_folder = os.mkdir

    def make_open_folder(path, _mode):
        make_folder(path)
        Path(path).chmod(0o777)

    if ignored == "owner":
        monkeypatch.setattr(os, "getuid", lambda: tmp_path.stat().st_uid + 1)
    else:
        monkeypatch.setattr(os, "mkdir", make_open_folder)
    with pytest.raises(StorageError, match="does not support permissions"):
        private_files.make_private_folder(tmp_path / "keys")
    assert [path.name for path in tmp_path.iterdir()] == ["keys"]
