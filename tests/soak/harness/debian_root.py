"""Root folders of an empty Debian, for containers and booted machines."""

import shutil
import subprocess
from pathlib import Path

from p2p.doctor.machine_checks import PYTHON_MAX

CONDA_FORGE = ("--quiet", "--yes", "--override-channels", "--channel=conda-forge")
PYTHON_PREFIX = "/usr/local"


def make_debian_root(root: Path, release: str, packages: str = "ca-certificates") -> None:
    """Make a Debian with a supported Python where the official Python images have it. Needs micromamba."""
    command = ["debootstrap", "--variant=minbase", f"--include={packages}", release, root]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    prefix = f"{root}{PYTHON_PREFIX}"
    shutil.rmtree(prefix)  # micromamba refuses an existing folder
    places = ("--prefix", prefix, "--relocate-prefix", PYTHON_PREFIX, "--always-copy")
    subprocess.run(["micromamba", "create", *CONDA_FORGE, *places, "python={}.{}".format(*PYTHON_MAX)], check=True)
