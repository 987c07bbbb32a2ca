"""The commands on machines with another project on PYTHONPATH, without /tmp, or with a disk that keeps no secrets."""

import asyncio
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import asyncssh
import pytest

from p2p.auth.node_key import load_or_create_key
from p2p.doctor.machine_probe import probe_disk
from p2p.rollout.ssh import SshCommandError, run_as_root
from p2p.transport.socket_path import make_socket_path
from ringrift_core.config.environment import ensure_temporary_folder
from ringrift_core.config.readers.hosts_file import SshHost
from ringrift_core.errors import StorageError
from tests.support.nodes.process_cluster import WAIT_S, ProcessCluster, is_converged
from tests.support.system.ports import free_ports
from tests.tidy import ROOT


@pytest.mark.parametrize("module", ["p2p", "ringrift_core.errors", "managers.state.ports"])
def test_modules_of_other_projects_have_no_effect(tmp_path: Path, module: str):
    for name in ("config", "managers") if module == "p2p" else ("config",):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('of another project')")
    program = f"import {module}, ringrift_core.config.environment, managers.state"
    subprocess.run([sys.executable, "-Pc", program], env={**os.environ, "PYTHONPATH": str(tmp_path)}, check=True)


def test_without_a_temporary_folder_the_data_folder_serves(monkeypatch):
    with tempfile.TemporaryDirectory() as data:  # the path of a socket must be short
        monkeypatch.setattr(os, "environ", {})
        monkeypatch.setattr(tempfile, "tempdir", None)
        monkeypatch.setattr(tempfile, "_candidate_tempdir_list", lambda: [os.environ.get("TMPDIR", "/nonexistent")])
        ensure_temporary_folder(Path(data))
        assert os.environ["TMPDIR"] == f"{data}/tmp"
        assert make_socket_path(Path(data)).is_relative_to(data)


def test_a_disk_without_permissions_cannot_hold_a_node(tmp_path: Path, monkeypatch):
    """As on exFAT, everything gets the mode of the mount, whatever was asked for."""
    mkdir, umask = os.mkdir, os.umask(0o022)
    monkeypatch.setattr(os, "mkdir", lambda path, _mode=0: mkdir(path, 0o755))
    try:
        with pytest.raises(StorageError, match=r"cannot store node data; choose another --data-dir"):
            load_or_create_key(tmp_path)
        assert "cannot store node data" in probe_disk(tmp_path, 0).write_trouble
    finally:
        os.umask(umask)


@pytest.mark.parametrize(("python", "is_refused"), [("/renamed/.venv/bin/python", True), (sys.executable, False)])
def test_make_says_what_to_do_in_a_renamed_checkout(tmp_path: Path, python: str, is_refused: bool):
    (tmp_path / ".venv/bin").mkdir(parents=True)
    (tmp_path / ".venv/bin/ringrift").write_text(f"#!{python}\n")
    words = ["make", "--dry-run", "--file", ROOT / "Makefile", "tools"]
    done = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert ("was renamed or moved; remove .venv" in done.stderr) is is_refused


def test_a_key_with_a_passphrase_needs_an_agent(tmp_path: Path, monkeypatch):
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    asyncssh.generate_private_key("ssh-ed25519").write_private_key(tmp_path / "key", "pkcs8-pem", "a passphrase")
    host = SshHost(name="a", ssh_host="127.0.0.1", ssh_port=free_ports(1)[0], ssh_key=str(tmp_path / "key"))
    with pytest.raises(SshCommandError, match=f"has a passphrase.*ssh-add {tmp_path}/key"):
        asyncio.run(run_as_root(host, "true"))
    (tmp_path / "key").write_text("no key")
    with pytest.raises(SshCommandError, match="cannot be read"):
        asyncio.run(run_as_root(host, "true"))


def test_a_node_whose_folder_is_renamed_says_so_and_continues_in_the_new_one(tmp_path: Path):
    cluster = ProcessCluster(tmp_path, "a")
    try:
        cluster.start("a")
        (before,) = cluster.until(is_converged)
        (tmp_path / "new").mkdir()
        (tmp_path / "a").rename(tmp_path / "new/a")
        assert cluster.processes["a"].wait(WAIT_S) == 2
        assert "was renamed, moved or removed" in (tmp_path / "a.log").read_text().splitlines()[-1]
        cluster.folder = tmp_path / "new"
        cluster.start("a")
        assert cluster.until(is_converged)[0]["cluster_id"] == before["cluster_id"]
    finally:
        cluster.end()
