"""Unfinished games: what a stopped selfplay job was playing, for the next one to continue.

    write_unfinished(folder, selfplay.unfinished(), header)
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
from ringrift_core.errors import InvalidArgumentError, StorageError
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.game.state_vector import END_REASONS
from ringrift_core.selfplay import unfinished_files
from ringrift_core.selfplay.played_game import FULL, GameEnding, PlayedGame
from ringrift_core.selfplay.shard_arrays import ShardColumns, counts_to_offsets, dequantize_policy
from ringrift_core.selfplay.shard_manifest import ShardHeader, ShardManifest
from ringrift_core.storage import UnreadableError, read_bounded

# The fastest compression level, because a machine's owner or provider may give a job only seconds to exit.
FASTEST = 1
# Older games are dropped, because the nets that played them are outdated. A game may wait hours for its next turn on a
# core, or a day on a machine that trains only at night.
AGE_MAX_S = 2 * 86_400.0

logger = logging.getLogger(__name__)


def placeholder_ending(players: int) -> GameEnding:
    """Return the dummy ending that is stored for an unfinished game."""
    return GameEnding(hash=0, winner=1, ranks=(1,) * players, reason=END_REASONS[1], plies=0)


def write_unfinished(folder: Path, games: Sequence[PlayedGame], header: ShardHeader) -> None:
    """Write games as a file in a folder. Raises StorageError if that fails."""
    if not games:
        return
    columns = ShardColumns.from_games(games)
    arrays = columns.to_npz(FASTEST)
    manifest = ShardManifest(BlobRef.from_bytes(arrays), header, RULES_DIGEST, columns.count_totals()).to_json()
    manifest_line = json.dumps(json.loads(manifest)).encode() + b"\n"
    unfinished_files.store_unfinished_file(folder, manifest_line + arrays)


def claim_unfinished(folder: Path, key: ConfigKey, players: Sequence[str], now_s: float) -> list[PlayedGame]:
    """Remove the newest valid file and return its games, or an empty list if there is no such file.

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
            return _remap_opponents(_columns_to_games(columns, key.players), old_digests, players)
    return []


def replay_unfinished(start: GameBatch, games: Sequence[PlayedGame]) -> GameBatch:
    """Replay games from the first position of `start`, and return the positions that they have reached.

    Raises RulesError if a game does not replay.
    """
    batch = start.copy([0] * len(games))
    lengths = np.array([len(game.choices) for game in games], np.int64)
    targets = [iter(game.targets) for game in games]
    for choice in range(int(lengths.max(initial=0))):
        rows = np.flatnonzero(lengths > choice).tolist()
        batch.advance(rows)
        legal = batch.legal(rows)
        for i, row in enumerate(rows):
            if games[row].flags[choice] & FULL and len(next(targets[row])) != len(legal[i]):
                raise InvalidArgumentError(
                    f"cannot resume game {row}: the policy target of choice {choice} does not match the number of "
                    "legal decisions"
                )
        batch.apply([int(games[row].choices[choice]) for row in rows], rows)
    return batch


def _columns_to_games(columns: ShardColumns, players: int) -> list[PlayedGame]:
    """Unpack columns into games with placeholder endings."""
    choice_offsets = counts_to_offsets(columns.counts)
    sample_offsets = np.concatenate([[0], np.cumsum((columns.flags & FULL) != 0)])[choice_offsets]
    policy_offsets = counts_to_offsets(columns.policy_counts)
    targets = np.split(dequantize_policy(columns.policy, policy_offsets), policy_offsets[1:-1])
    return [
        PlayedGame(
            choices=columns.choices[choice_offsets[i] : choice_offsets[i + 1]],
            flags=columns.flags[choice_offsets[i] : choice_offsets[i + 1]],
            targets=targets[sample_offsets[i] : sample_offsets[i + 1]],
            root_values=columns.root_values[sample_offsets[i] : sample_offsets[i + 1]].astype(np.float32),
            surprise=columns.surprise[sample_offsets[i] : sample_offsets[i + 1]].astype(np.float32),
            players=tuple(columns.players[i].tolist()),
            seed=int(columns.seeds[i]),
            number=int(columns.numbers[i]),
            ending=placeholder_ending(players),
        )
        for i in range(len(columns.counts))
    ]


def _remap_opponents(
    games: Sequence[PlayedGame], old_digests: Sequence[str], new_digests: Sequence[str]
) -> list[PlayedGame]:
    """Renumber the players of games for a new table, dropping the games whose opponent is not in it."""
    new_indices = {0: 0}  # any learner can replace another
    for old_index, digest in enumerate(old_digests[1:], start=1):
        if digest in new_digests[1:]:
            new_indices[old_index] = new_digests.index(digest, 1)
    return [
        replace(game, players=tuple(new_indices[player] for player in game.players))
        for game in games
        if new_indices.keys() >= set(game.players)
    ]
