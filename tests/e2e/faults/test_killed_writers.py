"""A writer of shards killed with kill -9 at any instant: nothing half-written counts, nothing acknowledged is lost."""

import subprocess
import sys
from pathlib import Path

from ringrift_core.selfplay.shard_check import FolderCheckResult, check_folder
from ringrift_core.selfplay.shard_errors import ShardFault
from ringrift_core.selfplay.shard_files import LEFTOVER_AGE_S
from tests.tidy import ROOT

KILLS = 20
CONTROL_ATTEMPTS = 5  # on a slow disk, all kills of an attempt may miss the planted gap


def killed_writers(folder: Path, *options: str) -> tuple[FolderCheckResult, list[str]]:
    """The state of a folder after the kills, and the names of the acknowledged shards."""
    command = [sys.executable, "-m", "tests.e2e.programs.shard_writer", str(folder), "1", str(KILLS), *options]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120, check=True)
    newest = max(path.stat().st_mtime for path in folder.iterdir())
    return check_folder(folder, newest + LEFTOVER_AGE_S), done.stdout.split()


def test_a_shard_is_there_completely_or_not_at_all(tmp_path):
    check, acknowledged = killed_writers(tmp_path)
    # every shard holds the same games with other numbers, so all but one are duplicates
    assert {verdict.fault for verdict in check.verdicts} <= {None, ShardFault.DUPLICATE}
    assert acknowledged
    assert set(acknowledged) <= {verdict.path.name for verdict in check.verdicts}
    assert len(check.verdicts) <= len(acknowledged) + KILLS
    assert len(check.leftovers) <= 2 * KILLS


def test_a_writer_that_does_not_write_whole_files_is_noticed(tmp_path):
    attempts = (killed_writers(tmp_path / str(number), "planted") for number in range(CONTROL_ATTEMPTS))
    faults = (verdict.fault for check, _ in attempts for verdict in check.verdicts)
    assert any(fault in {ShardFault.MANIFEST, ShardFault.TRUNCATED} for fault in faults)
