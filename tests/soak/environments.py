"""Runs the demo's main steps at the limits of what pyproject.toml supports: `make environments`.

    python -m tests.soak.environments FOLDER [NAME...]

| name | Python | libraries |
| oldest | the first release of the oldest supported version, from conda-forge | constraints.txt |
| newest | the newest supported version, from conda-forge | constraints.txt |
| lowest | the one that runs this, which has to be the oldest supported version | the lower bounds |

Needs micromamba, mamba or conda. The environments and their compiled kernels stay in FOLDER, and are reused.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from p2p.doctor.machine_checks import PYTHON_MAX, PYTHON_MIN
from tests.tidy import ROOT

CONDA_PYTHONS = {"oldest": "python=={}.{}.0".format(*PYTHON_MIN), "newest": "python={}.{}".format(*PYTHON_MAX)}
NAMES = (*CONDA_PYTHONS, "lowest")
TESTS = (
    "tests/soak/harness/demo_steps.py",
    "tests/tidy/test_portability.py::test_this_python_has_the_portable_names",
    "tests/unit/training/loading/test_batch_feed.py::test_any_number_of_loaders_gives_the_batches_of_one_process",
)
LIBRARY_TESTS = (  # what the demo does not reach on a CPU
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
    if prefix.name in CONDA_PYTHONS:
        conda = next(filter(shutil.which, ("micromamba", "mamba", "conda")), None) or sys.exit("install micromamba")
        packages = ("--override-channels", "--channel=conda-forge", CONDA_PYTHONS[prefix.name], "pip")
        subprocess.run([conda, "create", "--quiet", "--yes", "--prefix", prefix, *packages], check=True)
    elif sys.version_info[:2] == PYTHON_MIN:
        subprocess.run([sys.executable, "-m", "venv", prefix], check=True)
    else:
        sys.exit("run this with Python {}.{}: the lower bounds have no wheels for newer ones".format(*PYTHON_MIN))


def install(prefix: Path) -> None:
    """Install this checkout, unless that was done with the same requirements."""
    stamp = prefix / "installed.stamp"
    inputs = str(ROOT) + (ROOT / "pyproject.toml").read_text() + (ROOT / "constraints.txt").read_text()
    if stamp.exists() and stamp.read_text() == inputs:
        return
    if prefix.name in CONDA_PYTHONS:
        installer = [ROOT / "deploy/install_programs.sh", prefix]
    else:
        installer = [prefix / "bin/python", "-m", "pip", "install", *list_lower_bounds()]
    subprocess.run([*installer, "--quiet", "--no-compile", "--editable", f"{ROOT}[dev,export]"], check=True)
    stamp.write_text(inputs)


def run_tests(prefix: Path) -> bool:
    environment = {**os.environ, "RINGRIFT_CACHE_DIR": str(prefix / "cache"), "PYTHONDONTWRITEBYTECODE": ""}
    tests = TESTS if prefix.name in CONDA_PYTHONS else TESTS + LIBRARY_TESTS
    commands = ([prefix / "bin/ringrift", "warmup"], [prefix / "bin/pytest", f"--basetemp={prefix}/tmp", *tests])
    return all(subprocess.run(command, cwd=ROOT, env=environment, check=False).returncode == 0 for command in commands)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("names", nargs="*", default=NAMES)
    arguments = parser.parse_args()
    if not set(arguments.names) <= set(NAMES):
        parser.error(f"choose from {', '.join(NAMES)}")
    results = []
    for name in arguments.names:
        prefix = arguments.folder.resolve() / name
        if not (prefix / "bin/python").exists():
            create(prefix)
        install(prefix)
        results.append(run_tests(prefix))
        print(f"{name}: {'passed' if results[-1] else 'FAILED'}", flush=True)
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
