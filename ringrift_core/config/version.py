"""The version number of RingRift, and the commit of this installation.

The build runs this file too, so it imports only the standard library.
"""

import os
import re
import subprocess
from functools import cache
from pathlib import Path

VERSION = "0.7.0"
ROOT = Path(__file__).parents[2]  # a checkout, or site-packages
COMMIT_FILE = "config/commit.txt"  # a placeholder in a checkout; builds and `git archive` fill it in
COMMIT = re.compile("[0-9a-f]{7,64}")
COMMIT_CHARS = 8
GIT_TIMEOUT_S = 10.0
GIT_VARIABLES = ("PATH", "HOME", "LD_LIBRARY_PATH")  # git inherits only these, so that it gets no secret


@cache
def full_version() -> str:
    """The version with the commit as its local part (PEP 440), such as `1.2.3+g1a2b3c4d` or `1.2.3+unknown`."""
    commit = read_commit(ROOT)
    return f"{VERSION}+g{commit[:COMMIT_CHARS]}" if commit else f"{VERSION}+unknown"


def read_commit(root: Path) -> str:
    """The commit of the source in a folder; "" if neither a build nor git can tell."""
    try:
        commit = (root / COMMIT_FILE).read_text("ascii", "replace").strip()
        if not COMMIT.fullmatch(commit) and (root / ".git").exists():
            # --git-dir lets git read a checkout that another user owns, which a service needs to do.
            command = ["git", "--git-dir", str(root / ".git"), "rev-parse", "HEAD"]
            environment = {name: value for name, value in os.environ.items() if name in GIT_VARIABLES}  # noqa: TID251
            git = subprocess.run(  # noqa: S603, TID251
                command, env=environment, capture_output=True, text=True, timeout=GIT_TIMEOUT_S, check=True
            )
            commit = git.stdout.strip()
    except (OSError, subprocess.SubprocessError):
        return ""
    return commit if COMMIT.fullmatch(commit) else ""
