"""The package that a node serves; tests/soak/rented_from_node.py installs it on a rented machine."""

import io
import shutil
import tarfile
from pathlib import Path

from p2p.rental import source_package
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
