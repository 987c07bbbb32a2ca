"""Builds the source distribution from a checkout, and wheels from it and from the package for rented machines."""

import os
import re
import shutil
import subprocess
import sys
import zipfile

import pytest

from p2p.rental.source_package import build_source_package
from ringrift_core.config.version import COMMIT_FILE, VERSION, read_commit
from tests.tidy import PACKAGES, ROOT


def run(folder, *command):
    environment = {**os.environ, "PYTHONPATH": str(folder)}
    process = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr
    return process.stdout.strip()


def build(source, kind):
    """Build an sdist or a wheel; return the folder into which it is unpacked."""
    run(source, sys.executable, "-c", f"from setuptools import build_meta; build_meta.build_{kind}('{kind}')")
    (archive,) = (source / kind).iterdir()
    if kind == "sdist":
        run(archive.parent, "tar", "-xzf", archive, "--strip-components=1")
    else:
        with zipfile.ZipFile(archive) as wheel:
            wheel.extractall(archive.parent)
    return archive.parent


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    folder = tmp_path_factory.mktemp("checkout")
    for name in run(ROOT, "git", "ls-files", ":!tests", ":!benchmarks").splitlines():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name)
    (folder / ".git").symlink_to(ROOT / ".git")
    (folder / "config" / "distributed_hosts.yaml").write_text("the user's own machines")
    return folder


@pytest.fixture(scope="module")
def sdist(checkout):
    return build(checkout, "sdist")


@pytest.fixture(scope="module")
def wheel(sdist):
    return build(sdist, "wheel")


def test_checkout_and_wheel_print_the_version_and_the_commit(checkout, wheel):
    expected = f"{VERSION}+g{run(ROOT, 'git', 'rev-parse', 'HEAD')[:8]}"
    assert run(checkout, sys.executable, "-m", "p2p", "--version") == expected
    assert run(wheel, sys.executable, "-m", "p2p", "--version") == expected
    assert (checkout / COMMIT_FILE).read_text() == (ROOT / COMMIT_FILE).read_text()


def test_both_archives_have_the_files_that_the_guides_name_and_none_of_the_user(sdist, wheel):
    guides = " ".join(page.read_text() for page in (ROOT / "docs" / "guide").glob("*.md"))
    needed = {*re.findall(r"config/[\w./-]+\.yaml", guides)} & {*run(ROOT, "git", "ls-files", "config").splitlines()}
    assert "config/unified_loop.yaml" in needed
    needed |= {*run(ROOT, "git", "ls-files", "deploy").splitlines()}
    share = wheel / f"ringrift-{VERSION}.data" / "data" / "share" / "ringrift"
    assert [name for name in needed if not (sdist / name).is_file()] == []
    assert [name for name in needed if not ((share / name).is_file() or (wheel / name).is_file())] == []
    assert list(sdist.rglob("distributed_hosts.yaml")) == []


def test_the_wheel_has_the_typed_python_api(wheel):
    script = "import ringrift as r; print(r.__file__, r.load_net('expert', 'hex8_2p').key)"
    assert run(wheel, sys.executable, "-c", script) == f"{wheel}/ringrift/__init__.py hex8_2p"
    assert {path.parent.name for path in wheel.glob("*/py.typed")} == set(PACKAGES)


def test_a_rented_machine_knows_the_commit_of_its_owner(tmp_path):
    (tmp_path / "source.tar.gz").write_bytes(build_source_package().archive)
    run(tmp_path, "tar", "-xzf", "source.tar.gz")
    assert read_commit(build(tmp_path, "wheel")) == run(ROOT, "git", "rev-parse", "HEAD")


def test_a_copy_without_git_has_no_commit(tmp_path):
    shutil.copytree(ROOT / "config", tmp_path / "config")
    assert read_commit(tmp_path) == ""


def test_the_changelog_begins_with_this_version():
    assert re.findall(r"^## (\S+)", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)[0] == VERSION
