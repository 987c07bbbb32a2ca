"""Runs a script as root in a copy of this system: what it changes is gone afterwards.

The copy is a namespace whose root folder is an overlay over the real one. It has a network of its own.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.system.skips import NEEDS_ROOT
from tests.tidy import ROOT

ENTER = """
set -e
mount -t tmpfs tmpfs "$1"
mkdir "$1/up" "$1/work" "$1/top"
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/up,workdir=$1/work" "$1/top"
for each in proc dev; do mount --rbind "/$each" "$1/top/$each"; done
ip link set lo up
cat > "$1/top/script.sh"
chroot "$1/top" sh /script.sh 2>&1 || :
rm "$1/top/script.sh"
echo CHANGED
cd "$1/up"
find . ! -type d | while read -r path; do cmp -s "$path" "/$path" || echo "$path"; done
"""


def run_in_copy(folder: Path, script: str, timeout_s: float = 120.0) -> tuple[str, set[str]]:
    """Run a shell script in the checkout; returns its output, and the files that differ from the real ones then."""
    if os.geteuid() != 0 or sys.platform != "linux":
        pytest.skip(NEEDS_ROOT)
    where = f"cd '{ROOT}'\nexport SYSTEMD_OFFLINE=1\n"
    words = ["unshare", "--mount", "--net", "--pid", "--fork", "sh", "-c", ENTER, "sh", str(folder)]
    done = subprocess.run(
        words, input=where + script, capture_output=True, text=True, timeout=timeout_s, check=False, cwd="/"
    )
    if "CHANGED\n" not in done.stdout:
        pytest.skip(f"there can be no copy of this system: {done.stdout[-300:]}{done.stderr[-300:]}")
    said, _, changed = done.stdout.partition("CHANGED\n")
    return said, set(changed.split())
