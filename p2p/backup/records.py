"""The file records.json: what was spent and withdrawn, which no restore may undo (docs/formats/backup.md).

Every node that writes to a backup adds what it knows. The records also apply to the older states in `previous/`.
"""

import hashlib
import json
import logging
from pathlib import Path
from typing import Literal

from pydantic import BaseModel, Field, JsonValue, ValidationError

from managers.files.guest_shards import GuestShardLog
from managers.machine.node_folder import NodeFolder
from managers.rental.ledger import Ledger
from managers.rental.ledger_storage import read_ledger
from managers.state.cluster_state import ClusterState
from managers.state.records.base import Game
from p2p.backup.contents import DataFile
from p2p.exchange.audits.withdrawal_file import (
    merge_withdrawals,
    read_withdrawals,
    replicated_withdrawals,
    write_withdrawals,
)
from p2p.exchange.manifests import Withdrawals
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.matches.match_file import read_rating_exclusions, write_rating_exclusions
from ringrift_core.storage import UnreadableError, exists, fsync_folder, read_bounded, write_atomic

RECORDS = "records.json"
BYTES_MAX = 1 << 30

logger = logging.getLogger(__name__)


class BackupRecords(BaseModel):
    """The content of records.json."""

    ledger: Ledger | None = None
    withdrawals: Withdrawals = Field(default_factory=dict)
    producers: dict[str, str] = Field(default_factory=dict)  # the guest that made a shard, by stem
    unrated: dict[Game, dict[str, str]] = Field(default_factory=dict)  # why a match does not count, by stem

    def is_withdrawn(self, file: DataFile) -> bool:
        """Return whether a file is a shard of a withdrawn guest."""
        withdrawal = self.withdrawals.get(self.producers.get(file.path.stem, ""))
        return withdrawal is not None and withdrawal.is_withdrawn


class _RecordsFile(BaseModel):
    """The envelope of records.json. It includes the checksum, so that one atomic write replaces both."""

    format: Literal["ringrift.backup-records/1"] = "ringrift.backup-records/1"
    sha256: str
    records: JsonValue


def read_records(backup: Path) -> BackupRecords | None:
    """Return the records of a backup, or None if it has none. Raises StorageError if they cannot be read."""
    path = backup / RECORDS
    if not exists(path):
        return None
    try:
        stored = _RecordsFile.model_validate_json(read_bounded(path, BYTES_MAX))
        records = BackupRecords.model_validate_json(json.dumps(stored.records), extra="ignore")
    except ValidationError:
        raise StorageError("damaged, or written by a newer version", path=path) from None
    if stored.sha256 != _checksum(stored.records):
        raise StorageError("damaged: it has changed since it was backed up", path=path)
    return records


def update_records(folder: NodeFolder, state: ClusterState, backup: Path) -> BackupRecords:
    """Add what a node knows to the records of a backup. Raises StorageError if either cannot be read."""
    try:
        stored = read_records(backup)
    except UnreadableError:
        raise
    except StorageError as error:  # the damaged file may hold records of other nodes, so it is not overwritten
        raise StorageError(f"{error}; delete it, then back up every node that uses this folder") from error

    earlier_records = stored or BackupRecords()
    ledgers = filter(None, (_read_intact_ledger(folder), earlier_records.ledger))
    unrated = dict(earlier_records.unrated)
    for game in state.learners:
        if matches := read_rating_exclusions(folder.results(game)):
            unrated[game] = unrated.get(game, {}) | matches
    records = BackupRecords(
        ledger=max(ledgers, key=lambda ledger: ledger.updated_at, default=None),
        withdrawals=merge_withdrawals(
            replicated_withdrawals(state), read_withdrawals(folder), earlier_records.withdrawals
        ),
        producers=earlier_records.producers | GuestShardLog.read_producers(folder.guest_games),
        unrated=unrated,
    )

    if records != stored:
        content = records.model_dump(mode="json")
        file = _RecordsFile(sha256=_checksum(content), records=content)
        write_atomic(backup / RECORDS, file.model_dump_json().encode())
        fsync_folder(backup)
    return records


def restore_guest_records(records: BackupRecords, files: list[DataFile], folder: NodeFolder) -> None:
    """Write the withdrawals, the unrated matches and the producers of the restored files into a data folder."""
    if records.withdrawals:
        write_withdrawals(folder, records.withdrawals)
    for game, matches in records.unrated.items():
        write_rating_exclusions(folder.results(game), matches)
    log = GuestShardLog(folder.guest_games)
    for file in files:
        if guest := records.producers.get(file.path.stem):
            log.record_producer(file.path.parent.name, file.path.stem, guest)


def _read_intact_ledger(folder: NodeFolder) -> Ledger | None:
    """Read the node's rental ledger, or return None if it is damaged.

    A damaged ledger must not keep nets and games out of the backup. If the backup needs the ledger, it fails later.
    """
    try:
        return read_ledger(folder.rental)
    except UnreadableError:
        raise
    except StorageError as error:
        logger.warning("leaving this node's ledger out of the backup: %s", error)
        return None


def _checksum(content: JsonValue) -> str:
    return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()
