"""The package that a node serves; tests/soak/rented_from_node.py installs it on a rented machine."""

import asyncio
import io
import json
import shutil
import tarfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from p2p.rental import source_package
from ringrift_core.errors import CudaError, StorageError
from tests.tidy import ROOT


def test_the_package_has_what_an_installation_needs_and_no_settings_of_the_user(tmp_path: Path, monkeypatch):
    needed = {"deploy/bootstrap/node.sh", "p2p/a/b.py", "p2p/dashboard/page.html", "config/profiles/demo.yaml"}
    for name in (*needed, "config/unified_loop.yaml", "config/admin.token", "p2p/__pycache__/b.pyc"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    monkeypatch.setattr(source_package, "ROOT", tmp_path)
    with tarfile.open(fileobj=io.BytesIO(source_package.build_source_package().archive)) as archive:
        assert set(archive.getnames()) == needed | {"pyproject.toml"}


def test_scripts_and_programs_are_executable_and_all_files_keep_their_content(tmp_path):
    modes = {"install.sh": 0o644, "program": 0o700, "module.py": 0o600}
    for name, mode in modes.items():
        (tmp_path / name).write_text(name)
        (tmp_path / name).chmod(mode)
    packed = source_package.build_archive({name: tmp_path / name for name in modes})
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        unpacked = {archive.extractfile(member).read(): member.mode for member in archive}
    assert unpacked == {b"install.sh": 0o755, b"program": 0o755, b"module.py": 0o644}


def test_scripts_are_packed_with_unix_line_ends(tmp_path):
    (tmp_path / "a.sh").write_bytes(b"#!/bin/sh\r\n")
    with tarfile.open(fileobj=io.BytesIO(source_package.build_archive({"a.sh": tmp_path / "a.sh"}))) as archive:
        assert archive.extractfile("a.sh").read() == b"#!/bin/sh\n"


@pytest.mark.parametrize("foreign_file", ["deploy/notes", "pyproject.toml"])
def test_an_installed_release_takes_the_installer_from_its_shared_files(tmp_path, monkeypatch, foreign_file):
    for name in (foreign_file, "share/ringrift/LICENSE"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    monkeypatch.setattr(source_package, "ROOT", tmp_path)
    monkeypatch.setattr(source_package.metadata, "files", lambda _: None)
    with pytest.raises(StorageError, match="is not installed"):
        source_package.build_source_package()

    project = Path(shutil.copy(ROOT / "pyproject.toml", tmp_path / "share/ringrift"))
    installed = [SimpleNamespace(match=project.match, locate=lambda: project)]
    monkeypatch.setattr(source_package.metadata, "files", lambda _: installed)
    with tarfile.open(fileobj=io.BytesIO(source_package.build_source_package().archive)) as archive:
        assert archive.getnames() == ["LICENSE", "pyproject.toml"]


def test_the_package_brings_the_compiled_kernels_as_package_data(tmp_path, monkeypatch):
    name = "ringrift_core/cuda/ptx/play-0123.ptx"
    monkeypatch.setattr(source_package, "PTX_COMMAND", ("echo", json.dumps({name: "code"})))
    monkeypatch.setattr(source_package, "ROOT", tmp_path)
    (tmp_path / "deploy").mkdir()
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    package = source_package.build_source_package(asyncio.run(source_package.compile_ptx_files()))
    with tarfile.open(fileobj=io.BytesIO(package.archive)) as archive:
        archive.extractall(tmp_path, filter="data")
    assert (tmp_path / name).read_text() == "code"
    assert source_package.build_source_package() == package


def test_the_compilers_error_is_raised(monkeypatch):
    monkeypatch.setattr(source_package, "PTX_COMMAND", ("sh", "-c", "echo first >&2; echo no NVPTX >&2; exit 1"))
    with pytest.raises(CudaError, match=r"^no NVPTX$"):
        asyncio.run(source_package.compile_ptx_files())
