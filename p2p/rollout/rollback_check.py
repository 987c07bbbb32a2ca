"""Checks whether an installed release can run a node's data folder; deploy/release.sh calls it before a rollback.

python -m p2p.rollout.rollback_check DATA_DIR PYTHON_OF_THE_RELEASE
"""

import json
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from managers.log.log_files import DiskFiles
from managers.log.log_recovery import read_back
from managers.runtime.node_folder import NodeFolder
from p2p.net.node_client import fetch
from ringrift_core.errors import RingriftError
from ringrift_core.storage import exists

REFUSED = 3  # exit code; differs from that of a crash, since a broken release must not block its own rollback
QUERY = "from managers.state.schema_marks import SCHEMA_NEWEST; print(SCHEMA_NEWEST)"
QUERY_S = 60.0


def read_needed_schema(root: Path) -> int:
    """The state schema of the node in a folder, running or stopped; changes nothing."""
    with suppress(RingriftError):
        return int(json.loads(fetch(root, "GET", "/status")).get("schema_version", 1))
    folder = NodeFolder(root)
    logs = (read_back(DiskFiles(path)) for path in (folder.log, folder.group) if exists(path))
    return max((log.tail.content.version for log in logs if log is not None), default=1)


def query_supported_schema(python: str) -> int:
    """The newest schema of the release in a Python environment; releases before 0.4.0 lack the module."""
    query = subprocess.run([python, "-P", "-c", QUERY], capture_output=True, timeout=QUERY_S, check=False)  # noqa: S603
    return int(query.stdout) if query.returncode == 0 else 1


def main(root: str, python: str) -> int:
    """Return the exit code."""
    needed = read_needed_schema(Path(root))
    if query_supported_schema(python) >= needed:
        return 0
    sys.stderr.write(
        f"not rolled back: the upgrade is finalized, and the previous release lacks state schema {needed}\n"
    )
    return REFUSED


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
