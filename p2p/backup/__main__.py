"""`python -m p2p.backup DATA_DIR FOLDER` backs up a running node, at low priority; EXTERNAL_SYNC starts it.

It prints empty lines while it makes progress, then any warnings, and last the reason if it fails.
"""

import os
import sys
import time
from pathlib import Path

from managers.machine.node_folder import NodeFolder
from managers.state.state_machine import StateMachine
from p2p.backup.writer import BackupInProgressError, IncompleteBackupError, MissingChampionError, write_backup
from p2p.transport.client.errors import NodeNotRunningError
from p2p.transport.client.unix_socket import fetch_blocking
from ringrift_core.errors import RingriftError, StorageError

NICE = 15
STATE_S = 60.0  # how long the node may take to send its state
PROGRESS_S = 1.0  # shortest interval between progress lines


def main() -> None:
    """Write the backup. Exits with 1 if that fails, or with EX_TEMPFAIL if the cause is usually temporary."""
    root, target = map(Path, sys.argv[1:])
    os.nice(NICE)
    try:
        _back_up(root, target)
    except (NodeNotRunningError, MissingChampionError, IncompleteBackupError, BackupInProgressError) as error:
        sys.stderr.write(f"{error}\n")
        sys.exit(os.EX_TEMPFAIL)
    except (RingriftError, OSError) as error:
        sys.exit(str(error))


def _back_up(root: Path, target: Path) -> None:
    reported_at = 0.0

    def report_progress() -> None:
        nonlocal reported_at
        now = time.monotonic()
        if now - reported_at >= PROGRESS_S:
            reported_at = now
            sys.stderr.write("\n")

    state = StateMachine().load(fetch_blocking(root, "GET", "/admin/state", timeout_s=STATE_S))
    if not state.cluster_id:
        raise NodeNotRunningError("this node has not joined its cluster yet")
    if not target.is_dir():
        raise StorageError(f"{target} no longer exists: connect its drive")
    at = time.time()  # noqa: TID251 - a program's start
    report = write_backup(NodeFolder(root), state, target, at, progress=report_progress)
    sys.stderr.writelines(f"a file of this node cannot be restored: {damage}\n" for damage in report.damaged)


if __name__ == "__main__":
    main()
