"""Reads and verifies a backup (docs/formats/backup.md). Restoring makes the same checks, so both always agree."""

import hashlib
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from pydantic import BaseModel, ValidationError

from managers.essentials import describe_missing
from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState
from managers.state.state_machine import StateMachine
from p2p.backup.contents import DataFile, list_files
from p2p.backup.header import HEADER, STATE, BackupHeader, read_backup_header
from p2p.backup.records import RECORDS, BackupRecords, read_records
from p2p.exchange.audits.withdrawal_file import (
    replicated_withdrawals,
)
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.selfplay.shard_io import read_manifest
from ringrift_core.storage import exists, read_bounded

INVENTORY = "inventory.json"
PREVIOUS = "previous"  # has a folder for each earlier cluster
FILE_BYTES_MAX = 1 << 30  # size limit of the state and of the inventory


class BackupInventory(BaseModel):
    """The file inventory.json."""

    format: Literal["ringrift.backup-inventory/1"] = "ringrift.backup-inventory/1"
    at: float  # equals `at` in backup.json, unless the backup was interrupted
    state_sha256: str
    files: dict[str, str]  # the checksum of each file that was intact when it was copied, by name
    has_records: bool = False  # whether records.json must exist


@dataclass(frozen=True, slots=True)
class BackupContents:
    """What can be restored from a backup."""

    root: Path  # the folder with the files
    header: BackupHeader
    state: ClusterState
    files: list[DataFile]  # the intact ones, without withdrawn games
    problems: list[str]  # one for each damaged or missing file
    has_inventory: bool
    records: BackupRecords


@dataclass(frozen=True, slots=True)
class BackupVerification:
    """The result of `backup --verify`."""

    cluster_id: str
    at: float  # when the backup was made, in unix seconds
    files: int  # number of intact files
    games: int
    problems: tuple[str, ...]
    has_inventory: bool  # without one, deleted games and results go unnoticed


def verify_backup(backup: Path) -> BackupVerification:
    """Check every file of a backup without changing it. Raises the same errors as `read_verified_contents`."""
    contents = read_verified_contents(backup)
    # Count by original shard, so that games in both a merged shard and its parts count once.
    games_by_stem: dict[str, int] = {}
    for manifest in (read_manifest(file.path) for file in contents.files if file.kind == "shard"):
        games_by_stem |= {part.stem: part.games for part in manifest.parts} or {manifest.stem: manifest.counts.games}
    return BackupVerification(
        cluster_id=contents.header.cluster_id,
        at=contents.header.at,
        files=len(contents.files),
        games=sum(games_by_stem.values()),
        problems=tuple(contents.problems),
        has_inventory=contents.has_inventory,
    )


def read_verified_contents(backup: Path) -> BackupContents:
    """Check every file of a backup. Raises RingriftError if nothing can be restored from it."""
    header = read_backup_header(backup)
    if header is None:
        raise RingriftError(f"{backup} does not contain a backup: it has no {HEADER}")

    # Read the files in the reverse order of writing, so that a backup that is being updated does not seem damaged.
    snapshot = read_bounded(backup / STATE, FILE_BYTES_MAX)
    problems = list[str]()
    try:
        inventory = read_inventory(backup)
    except StorageError as error:
        inventory = None
        problems.append(str(error))
    if inventory and inventory.at == header.at and inventory.state_sha256 != hashlib.sha256(snapshot).hexdigest():
        raise StorageError("damaged: it has changed since it was backed up; use another backup", path=backup / STATE)
    state = _load_state(backup, snapshot)

    # Check each file. The inventory entries that are left over belong to missing files.
    folder = NodeFolder(_find_files_root(backup))
    intact_files = list[DataFile]()
    expected_checksums = dict(inventory.files) if inventory else {}
    for file in list_files(folder):
        if damage := file.find_damage(expected_checksums.pop(file.name, "")):
            problems.append(damage)
        else:
            intact_files.append(file)
    problems += [f"{folder.root / name}: missing or incomplete" for name in expected_checksums]

    try:
        records = _require_records(folder.root, inventory)
    except StorageError as error:
        problems.append(str(error))
        records = BackupRecords(withdrawals=replicated_withdrawals(state))
        if any(withdrawal.is_withdrawn for withdrawal in records.withdrawals.values()):
            problems.append(f"{folder.fetched}: without {RECORDS}, these games cannot be told from withdrawn ones")
            intact_files = [file for file in intact_files if file.kind != "shard"]

    nets = {file.path.stem for file in intact_files if file.kind == "net"}
    problems += describe_missing(state, nets, records.ledger)
    usable = [file for file in intact_files if not records.is_withdrawn(file)]
    return BackupContents(folder.root, header, state, usable, problems, inventory is not None, records)


def read_backup_state(backup: Path) -> ClusterState:
    """Return the state in a backup, without checking its other files. Raises StorageError if it is unreadable."""
    return _load_state(backup, read_bounded(backup / STATE, FILE_BYTES_MAX))


def _load_state(backup: Path, snapshot: bytes) -> ClusterState:
    try:
        return StateMachine().load(snapshot)
    except StorageError as error:
        raise StorageError(str(error), path=backup / STATE) from error


def _require_records(root: Path, inventory: BackupInventory | None) -> BackupRecords:
    records = read_records(root)
    if records is None and inventory is not None and inventory.has_records:
        raise StorageError("missing", path=root / RECORDS)
    return records or BackupRecords()


def read_inventory(backup: Path) -> BackupInventory | None:
    """Return the inventory, or None if the backup has none. Raises StorageError if it cannot be read."""
    path = backup / INVENTORY
    try:
        return BackupInventory.model_validate_json(read_bounded(path, FILE_BYTES_MAX)) if exists(path) else None
    except ValidationError:
        raise StorageError("damaged, or written by a newer version", path=path) from None


def _find_files_root(backup: Path) -> Path:
    """Return the folder with a backup's files. An archived state in `previous/` uses those of the main backup."""
    parent = backup.resolve().parent
    return parent.parent if parent.name == PREVIOUS and exists(parent.parent / HEADER) else backup
