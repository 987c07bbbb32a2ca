"""deploy/install_programs.sh: which builds of PyTorch it takes. A script stands for the Python that would install."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.tidy import ROOT

SCRIPT = ROOT / "deploy" / "install_programs.sh"
CPU_INDEX = "--extra-index-url https://download.pytorch.org/whl/cpu torch"
PYTHON = """#!/bin/sh
shift 2
case $* in
    *show*) exit {there} ;;
    *dry-run*) echo '"version": "{version}"' ;;
    *) echo "$*" ;;
esac
"""


def installed(folder: Path, build: str, version: str = "2.16.0", there: int = 1) -> list[str]:
    """What pip is told to install, where it would take this version of PyTorch."""
    (folder / "bin").mkdir()
    python = folder / "bin" / "python"
    python.write_text(PYTHON.format(version=version, there=there))
    python.chmod(0o755)
    done = subprocess.run(
        [SCRIPT, folder, "--quiet", "."],
        env={"PATH": "/usr/bin:/bin", "TORCH_BUILD": build},
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    return [line for line in done.stdout.splitlines() if line.startswith("install")]


@pytest.mark.skipif(sys.platform != "linux", reason="no such builds")
def test_without_a_gpu_pytorch_comes_without_cuda(tmp_path: Path):
    first, second = installed(tmp_path, "cpu")
    assert CPU_INDEX in first
    assert second == f"install --no-compile --quiet . --constraint {ROOT}/constraints.txt"


@pytest.mark.parametrize(
    ("build", "version", "there"), [("cuda", "2.16.0", 1), ("cpu", "2.16.0+cpu", 1), ("cpu", "2.16.0", 0)]
)
def test_what_is_right_already_is_taken_as_it_is(tmp_path: Path, build, version, there):
    """With a GPU; where pip finds the build for CPUs by itself; where PyTorch is there already."""
    assert len(installed(tmp_path, build, version, there)) == 1


def test_the_manual_installs_into_the_environment_of_make_as_make_does():
    """Otherwise a copy replaces the editable installation, and `make` no longer runs the checkout's code."""
    assert "install_programs.sh $(VENV) --editable . " in (ROOT / "Makefile").read_text()
    manual = "".join(page.read_text() for page in (ROOT / "docs/guide").glob("*.md"))
    assert set(re.findall(r"install_programs\.sh \.venv (\S+)", manual)) == {"--editable"}
