"""Runs the demo's main steps in the oldest environment that pyproject.toml supports: `make environments`.

    python -m tests.soak.environments FOLDER

That is the first release of the supported Python, from conda-forge, with the libraries at their lower bounds. Needs
micromamba, mamba or conda. The environment and its compiled kernels stay in FOLDER, and are reused.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from p2p.doctor.machine_checks import PYTHON_MIN
from tests.soak.harness.debian_root import CONDA_FORGE
from tests.tidy import ROOT

TESTS = (
    "tests/soak/harness/demo_steps.py",
    "tests/tidy/test_portability.py::test_this_python_has_the_portable_names",
    "tests/unit/training/loading/test_batch_feed.py::test_threads_change_neither_the_batches_nor_their_cursors",
    # what the demo does not reach on a CPU
    "tests/conformance/test_state_logs.py",
    "tests/unit/nn/backends/test_gpu_net.py",
    "tests/unit/nn/backends/test_compiled_trunk.py",
    "tests/unit/nn/backends/test_gpu_transfer.py",
    "tests/unit/cli/test_main.py",
    "tests/unit/cli/test_node_commands.py",
)


def list_lower_bounds() -> list[str]:
    """Pins of what users install, at its lower bounds."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    return [line.replace(">=", "==") for line in project["dependencies"] + project["optional-dependencies"]["export"]]


def create(prefix: Path) -> None:
    conda = next(filter(shutil.which, ("micromamba", "mamba", "conda")), None) or sys.exit("install micromamba")
    python = "python=={}.{}.0".format(*PYTHON_MIN)
    subprocess.run([conda, "create", *CONDA_FORGE, "--prefix", prefix, python, "pip"], check=True)


def install(prefix: Path) -> None:
    """Install this checkout, unless that was done with the same requirements."""
    stamp = prefix / "installed.stamp"
    inputs = str(ROOT) + (ROOT / "pyproject.toml").read_text()
    if stamp.exists() and stamp.read_text() == inputs:
        return
    installer = [prefix / "bin/python", "-m", "pip", "install", *list_lower_bounds()]
    subprocess.run([*installer, "--quiet", "--no-compile", "--editable", f"{ROOT}[dev,export]"], check=True)
    stamp.write_text(inputs)


def run_tests(prefix: Path) -> bool:
    environment = {**os.environ, "RINGRIFT_CACHE_DIR": str(prefix / "cache"), "PYTHONDONTWRITEBYTECODE": ""}
    commands = ([prefix / "bin/ringrift", "warmup"], [prefix / "bin/pytest", f"--basetemp={prefix}/tmp", *TESTS])
    return all(subprocess.run(command, cwd=ROOT, env=environment, check=False).returncode == 0 for command in commands)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    prefix = parser.parse_args().folder.resolve() / "oldest"
    if not (prefix / "bin/python").exists():
        create(prefix)
    install(prefix)
    return int(not run_tests(prefix))


if __name__ == "__main__":
    sys.exit(main())
