"""Unfinished games: what a stopped selfplay job was playing, for the next one to continue.

    write_unfinished(folder, selfplay.unfinished().columns, header)
    selfplay.resume(claim_unfinished(folder, key, players, now_s))  # in the next job

Without them every stop would lose long games more often than short ones. A file has one line with the manifest of a
shard and then its arrays (docs/formats/shard.md); the endings in it are placeholders. It may come from another node.
"""

import json
import logging
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from ringrift_core.blob_digest import BlobRef
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.selfplay import unfinished_files
from ringrift_core.selfplay.shard_arrays import FASTEST_LEVEL, ShardColumns
from ringrift_core.selfplay.shard_manifest import ShardHeader, ShardManifest
from ringrift_core.storage import UnreadableError, read_bounded

# Older games are dropped, because the nets that played them are outdated. A game may wait hours for its next turn on a
# core, or a day on a machine that trains only at night.
AGE_MAX_S = 2 * 86_400.0
MISSING = -1  # the index of an opponent that is not in a table of players

logger = logging.getLogger(__name__)


def write_unfinished(folder: Path, games: ShardColumns, header: ShardHeader) -> None:
    """Write games as a file in a folder. Raises StorageError if that fails."""
    if not len(games.counts):
        return
    arrays = games.to_npz(FASTEST_LEVEL)  # a machine's owner or provider may give a job only seconds to exit
    manifest = ShardManifest(BlobRef.from_bytes(arrays), header, RULES_DIGEST, games.count_totals()).to_json()
    manifest_line = json.dumps(json.loads(manifest)).encode() + b"\n"
    unfinished_files.store_unfinished_file(folder, manifest_line + arrays)


def claim_unfinished(folder: Path, key: ConfigKey, players: Sequence[str], now_s: float) -> ShardColumns | None:
    """Remove the newest valid file and return its games, or None if there is no such file.

    `players` has the digests of the continuing job's players, the learner first. Games against other opponents are left
    out. `now_s` is in Unix seconds.
    """
    for path in unfinished_files.list_unfinished(folder, str(key)):
        is_claimed = False
        try:
            is_expired = now_s - unfinished_files.modified_at(path) > AGE_MAX_S
            content = read_bounded(path, unfinished_files.BYTES_MAX)
            path.unlink()
            is_claimed = True
            manifest, arrays = unfinished_files.split_manifest_and_arrays(content)
            columns = ShardColumns.from_npz(arrays, manifest)
        except UnreadableError as error:
            logger.warning("leaving unfinished games to a later job: %s", error)
            continue
        except (OSError, StorageError) as error:
            if is_claimed or path.exists():  # otherwise another job has taken the file
                logger.warning("dropping unfinished games in %s: %s", path.name, error)
            path.unlink(missing_ok=True)
            continue
        if not is_expired and manifest.header.config_key == key and manifest.rules_digest == RULES_DIGEST:
            old_digests = [player.sha256 for player in manifest.header.players]
            return _remap_opponents(columns, old_digests, players)
    return None


def _remap_opponents(games: ShardColumns, old_digests: Sequence[str], new_digests: Sequence[str]) -> ShardColumns:
    """Renumber the players of games for a new table, dropping the games whose opponent is not in it."""
    new_indices = [0]  # any learner can replace another
    new_indices += [
        new_digests.index(digest, 1) if digest in new_digests[1:] else MISSING for digest in old_digests[1:]
    ]
    players = np.array(new_indices)[games.players]
    return replace(games, players=players.astype(np.uint16)).select_games((players != MISSING).all(1))
