"""Checks whether an installed release can run a node's data folder; deploy/release.sh calls it before a rollback.

python -m p2p.rollout.rollback_check DATA_DIR PYTHON_OF_THE_RELEASE
"""

import json
import shutil
import sys
from contextlib import closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from managers.log.disk import DiskFolder
from managers.log.log_recovery import read_log_folder
from managers.machine.node_folder import NodeFolder
from managers.machine.node_store import NodeStore
from managers.runtime.child_processes import run_child
from p2p.membership.repair.stopped_node import SCHEMA_FACT
from p2p.transport.client.unix_socket import fetch_blocking
from ringrift_core.errors import RingriftError
from ringrift_core.storage import exists

REFUSED = 3  # exit code; differs from that of a crash, since a broken release must not block its own rollback
QUERY = "from managers.state.schema import SCHEMA_NEWEST; print(SCHEMA_NEWEST)"
QUERY_S = 60.0


def read_needed_schema(root: Path) -> int:
    """The state schema of the node in a folder, running or stopped; changes nothing."""
    with suppress(RingriftError):
        return int(json.loads(fetch_blocking(root, "GET", "/status")).get("schema_version", 1))
    folder = NodeFolder(root)
    logs = (read_log_folder(DiskFolder(path)) for path in (folder.log, folder.group) if exists(path))
    return max([_read_last_seen_schema(folder), *(log.tail.content.version for log in logs if log is not None)])


def _read_last_seen_schema(folder: NodeFolder) -> int:
    """The schema that a node has last seen; non-voters and guests have no log that shows it."""
    database = folder.node_state
    # A copy is read, because opening the database may migrate it, or leave files that belong to root
    with TemporaryDirectory() as scratch, closing(NodeStore(Path(scratch, database.name))) as store:
        for suffix in ("", "-wal"):
            with suppress(FileNotFoundError):
                shutil.copy(f"{database}{suffix}", scratch)
        if store.open():
            sys.stderr.write(f"warning: {database} is damaged, so the schema of the cluster may be unknown\n")
        schema = store.read_metadata().get(SCHEMA_FACT)
    return schema if isinstance(schema, int) else 1


def query_supported_schema(python: str) -> int:
    """The newest schema of the release in a Python environment; releases before 0.4.0 lack the module."""
    query = run_child([python, "-P", "-c", QUERY], QUERY_S)
    return int(query.stdout) if query.returncode == 0 else 1


def main(root: str, python: str) -> int:
    """Return 0 if the release of the interpreter `python` can run the data folder `root`, and REFUSED if not."""
    needed = read_needed_schema(Path(root))
    if query_supported_schema(python) >= needed:
        return 0
    sys.stderr.write(
        f"not rolled back: the upgrade is finalized, and the previous release lacks state schema {needed}\n"
    )
    return REFUSED


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
