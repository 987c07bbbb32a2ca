"""What the installers check and choose before they download. Stubs stand for the system's programs and for pip."""

import asyncio
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest
import torch

from managers.rental.provider import COMPUTE_CAPABILITY_MIN
from p2p.doctor.machine_checks import DRIVER_MIN, PYTHON_MAX, PYTHON_MIN
from p2p.rental.launch_spec import CUDA_MIN
from p2p.rollout import release
from ringrift_core.config.rental_section import DEFAULT_IMAGE
from tests.tidy import ROOT

INSTALLER = ROOT / "deploy/install_programs.sh"
GUIDE = (ROOT / "docs/guide/install.md").read_text()
TORCH = re.search("(?m)^torch==(.*)", (ROOT / "constraints.txt").read_text())[1]
PYTHON = f"""
case $* in
    *Python.h* | *ensurepip*) ;;
    -c*) code=$2; shift 2
        exec '{sys.executable}' -IS -c "import platform, sys
sys.version_info = tuple(map(int, '$VERSION'.split('.')))
platform.python_version = lambda: '$VERSION'
$code" "$@" ;;
    '-m venv'*) mkdir -p "$3/bin"; cp "$0" "$3/bin/python" ;;
    *'pip show'*) [ "$INSTALLED" ] && echo "Version: $INSTALLED" ;;
    *--no-index*) ;;
    *index-url*) echo "$*"; [ -z "$OFFLINE" ] ;;
    *) echo "$*" ;;
esac"""
GTX_1080, RTX_4090, RTX_5090 = "6.1, GTX 1080", "8.9, RTX 4090", "12.0, RTX 5090"


class Machine:
    """A supported Linux without a GPU, until its stubs are replaced."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.venv = folder, folder / "new venv"
        for name in ("awk", "cp", "dirname", "grep", "mkdir", "sed", "sh"):
            (folder / name).symlink_to(shutil.which(name))
        self.stub(python3=PYTHON, uname="echo Linux x86_64", getconf="echo glibc 2.28", timeout='shift; "$@"')
        self.stub(gcc=":", rm=":", sleep=":")

    def stub(self, **scripts: str) -> None:
        for name, script in scripts.items():
            (self.folder / name).write_text(f"#!/bin/sh\n{script}\n")
            (self.folder / name).chmod(0o755)

    def add_gpus(self, driver: int, *gpus: str) -> None:
        self.stub(**{"nvidia-smi": "\n".join(f"echo {driver}.65.06, {gpu}" for gpu in gpus)})

    def run(self, *command, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = {"PATH": str(self.folder), "VERSION": "3.14.0", **variables}
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    def install(self, **variables: str) -> subprocess.CompletedProcess[str]:
        return self.run(INSTALLER, self.venv, ".", **variables)


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def installed_build(result: subprocess.CompletedProcess[str]) -> str:
    assert "pip install --no-compile . " in result.stdout, result.stderr
    match = re.search(r"whl/(\w+) torch==[\d.]+\+\1 ", result.stdout)
    return match[1] if match else "PyPI"


@pytest.mark.parametrize(
    ("stubs", "version", "cause"),
    [
        ({}, "3.13.9", "is Python 3.13.9"),
        ({}, "3.14.1", "is Python 3.14.1"),
        ({}, "3.15.0", "is Python 3.15.0"),
        ({"uname": "echo Darwin x86_64"}, "3.14.0", "Intel Macs"),
        ({"uname": "echo Darwin arm64", "sw_vers": "echo 13.7.1"}, "3.14.0", "this is macOS 13.7.1"),
        ({"uname": "echo Linux armv7l"}, "3.14.0", "armv7l is not supported"),
        ({"getconf": "echo glibc 2.9"}, "3.14.0", "has glibc 2.9"),
        ({"getconf": "exit 1"}, "3.14.0", "musl"),
    ],
)
def test_an_unsupported_machine_is_refused_before_anything_is_created(machine, stubs, version, cause):
    machine.stub(**stubs)
    result = machine.install(VERSION=version)
    assert (result.returncode, result.stdout, machine.venv.exists()) == (2, "", False)
    assert cause in result.stderr


def test_an_existing_environment_is_checked_too(machine):
    assert machine.run(INSTALLER, machine.venv).returncode == 0
    assert f"remove {machine.venv}" in machine.install(VERSION="3.15.0").stderr


def test_a_supported_python_beside_the_default_is_used_unless_one_is_chosen(machine):
    machine.stub(**{"python3.14": "VERSION=3.14.0" + PYTHON})
    assert machine.install(VERSION="3.15.1", PYTHON="python3").returncode == 2
    assert "with python3.14" in machine.install(VERSION="3.15.1").stdout


@pytest.mark.skipif(shutil.which("nvidia-smi") is not None, reason="the installer sees this machine's driver")
@pytest.mark.parametrize(
    ("system", "build"), [("Linux x86_64", "cpu"), ("Linux aarch64", "cpu"), ("Darwin arm64", "PyPI")]
)
def test_a_machine_without_a_gpu_gets_no_cuda(machine, system, build):
    machine.stub(uname=f"echo {system}", sw_vers="echo 14.0")
    result = machine.install()
    assert (installed_build(result), result.stderr) == (build, "")


@pytest.mark.parametrize(
    ("driver", "gpus", "build", "warning"),
    [
        (580, ["7.5, T4", RTX_5090], "PyPI", ""),
        (580, [GTX_1080, RTX_4090], "cu126", ""),
        (550, [RTX_4090], "cu126", ""),
        (580, ["[N/A], H100"], "PyPI", ""),
        (580, [GTX_1080, RTX_5090], "PyPI", "cannot use GTX 1080 (compute capability 6.1)"),
        (570, [RTX_5090], "cpu", "needs driver 580"),
        (515, [GTX_1080], "cpu", "needs driver 525"),
    ],
)
def test_the_build_fits_the_gpus_and_the_driver(machine, driver, gpus, build, warning):
    machine.add_gpus(driver, *gpus)
    result = machine.install()
    assert installed_build(result) == build
    assert warning in result.stderr if warning else not result.stderr


def test_a_driver_too_old_to_report_capabilities_is_named(machine):
    machine.stub(**{"nvidia-smi": "case $* in *compute_cap*) echo invalid field; exit 2 ;; esac; echo 470.82, K80"})
    assert "K80 with driver 470.82" in machine.install().stderr


@pytest.mark.parametrize("variables", [{"TORCH_BUILD": "cuda"}, {"INSTALLED": TORCH}])
def test_a_chosen_or_installed_build_stays_and_the_right_one_is_named(machine, variables):
    machine.add_gpus(580, GTX_1080)
    result = machine.install(**variables)
    assert installed_build(result) == "PyPI"
    assert "TORCH_BUILD=cu126" in result.stderr


@pytest.mark.parametrize(("build", "version"), [("cpu", TORCH), ("cu126", "2.14.1")])
def test_a_build_gets_the_newest_pytorch_that_has_it_and_no_constraint_replaces_that(machine, build, version):
    output = machine.install(TORCH_BUILD=build).stdout
    assert f" torch=={version}+{build} " in output
    (constraints,) = set(re.findall("--constraint (.*)", output))
    assert Path(constraints).read_text() == (ROOT / "constraints.txt").read_text().replace(
        f"torch=={TORCH}", f"torch=={version}"
    )


def test_an_upgrade_of_pytorch_keeps_its_build(machine):
    assert installed_build(machine.install(INSTALLED="2.10.0+cu126")) == "cu126"


def test_without_pytorchs_index_only_the_cpu_build_has_a_substitute(machine):
    assert machine.install(TORCH_BUILD="cu126", OFFLINE="yes").returncode == 2
    result = machine.install(TORCH_BUILD="cpu", OFFLINE="yes")
    assert (result.returncode, "using PyPI's build" in result.stderr) == (0, True)


def test_a_gpu_without_a_compiler_gets_a_warning(machine):
    machine.add_gpus(580, RTX_4090)
    (machine.folder / "gcc").unlink()
    assert "apt-get install gcc" in machine.install().stderr


def test_the_compiler_is_installed_once_apt_works(machine):
    command = (ROOT / "deploy/bootstrap/compiler.sh", "install", "python3")
    (machine.folder / "gcc").unlink()
    machine.stub(**{"apt-get": '[ -e "$PATH/free" ] || exit 100; case $* in *gcc) cp "$0" "$PATH/gcc" ;; esac'})
    assert "nets will run uncompiled" in machine.run(*command).stderr
    machine.stub(sleep='[ "$1" = 0 ] || : > "$PATH/free"')
    assert machine.run(*command).returncode == 0


def test_a_rollout_shows_the_warnings_of_the_installer(monkeypatch, caplog):
    async def run_as_root(*_):
        return "installing\nwarning: old GPU"

    monkeypatch.setattr(release, "run_as_root", run_as_root)
    asyncio.run(release.SshRolloutTarget(SimpleNamespace(name="gpu-1"), release.ReleaseArchive(b""), {}).install())
    assert caplog.messages == ["gpu-1: warning: old GPU"]


def test_all_copies_of_the_system_limits_agree():
    limits = dict(re.findall(r"(?m)^(\w+)=([\d.]+)", INSTALLER.read_text()))
    version, excluded = limits["python_version"], limits["python_excluded"]
    assert {version} == {f"{major}.{minor}" for major, minor in (PYTHON_MIN, PYTHON_MAX)}
    assert (ROOT / ".python-version").read_text() == f"{version}\n"
    assert f"/python:{version}-" in DEFAULT_IMAGE
    assert f"BASE={DEFAULT_IMAGE}\n" in (ROOT / "deploy/Containerfile").read_text()
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert project["requires-python"] == f">={version},!={excluded},<3.{PYTHON_MAX[1] + 1}"
    for text in ("{python_version}, except {python_excluded}", "macOS {macos_min} ", "glibc {glibc_min} "):
        assert text.format(**limits) in GUIDE


@pytest.mark.skipif(not torch.__version__.startswith(TORCH), reason="the limits are those of the pinned PyTorch")
def test_all_copies_of_the_gpu_limits_agree_with_pytorchs_own_table():
    builds = re.findall(r"(?m)^(cu\w+) +(\w+) +(\d+) ([\d.]+) ([\d.]+)", INSTALLER.read_text())
    assert len(builds) == 4
    assert float(builds[0][3]) == COMPUTE_CAPABILITY_MIN
    for build, processor, driver, lowest, highest in builds:
        cuda = {"cuda": CUDA_MIN, "cu126": 12.6}[build]
        capabilities = torch.cuda.PYTORCH_RELEASES_CODE_CC[str(cuda)][processor]
        assert (float(lowest), int(float(highest))) == (min(capabilities) / 10, max(capabilities) // 10)
        assert int(driver) == DRIVER_MIN[int(cuda)]
        row = f"| `{build}` | {driver} or newer | {lowest} to {highest}"
        assert (row if processor == "x86_64" else f"start at compute capability {lowest}") in GUIDE
