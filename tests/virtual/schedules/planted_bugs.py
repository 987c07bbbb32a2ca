"""The control of the random schedules: plants each bug in a copy of the checkout, and runs them until they find it.

    python -m tests.virtual.schedules.planted_bugs FOLDER [PATCH ...]

A bug counts as found only if an invariant is violated within the first 30 seeds. The default is all patches in `bugs/`.
Those named `consensus-*` meet only the seeds with voters, and all others only the rented nights.
"""

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.tidy import ROOT

PATCHES = sorted((Path(__file__).parent / "bugs").glob("*.patch"))
SEEDS = 30


def copy_checkout(target):
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard"]
    for name in subprocess.check_output(listing, cwd=ROOT, text=True).splitlines():
        if (ROOT / name).is_file():
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, target / name)
    subprocess.run(["git", "init", "--quiet"], cwd=target, check=True)  # or `git apply` uses one around it


def find_bug(patch, folder):
    """Returns the line of the first seed that violates an invariant, or ""."""
    shutil.rmtree(folder, ignore_errors=True)
    source = folder / "source"
    copy_checkout(source)
    subprocess.run(["git", "apply", patch.absolute()], cwd=source, check=True)

    kind = "voters" if patch.name.startswith("consensus-") else "nights"
    options = [folder / "seeds", "--seeds", str(SEEDS), "--only", kind, "--until-violation"]
    command = [sys.executable, "-m", "tests.virtual.fault_schedule", *options]
    with (folder / "output").open("w") as output:
        subprocess.run(command, cwd=source, env={**os.environ, "PYTHONPATH": str(source)}, stdout=output, check=False)
    shutil.rmtree(source)
    return next((line for line in (folder / "output").read_text().splitlines() if ") VIOLATED: " in line), "")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("patches", type=Path, nargs="*", default=PATCHES)
    options = parser.parse_args()
    found_count = 0
    for patch in options.patches:
        violation = find_bug(patch, options.folder.absolute() / patch.stem)
        found_count += bool(violation)
        print(f"{patch.stem}: {violation or 'MISSED'}", flush=True)
    print(f"{found_count} of {len(options.patches)} bugs were found")
    return found_count < len(options.patches)


if __name__ == "__main__":
    sys.exit(main())
