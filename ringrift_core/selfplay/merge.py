"""Merges shards, so that a folder has few files after months of selfplay.

A merged shard has the same games, and its manifest names its parts (docs/formats/shard.md). The parts stay where they
are: code that deletes them must know that the merged shard is safe.
"""

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import numpy as np

from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.selfplay.columns import ShardColumns
from ringrift_core.selfplay.fault import ShardError
from ringrift_core.selfplay.manifest import PARTS_MAX, PLAYERS_MAX, ShardManifest, ShardPart, ShardPlayer
from ringrift_core.selfplay.merge_limits import PARTS_MIN, is_merge_due, merged_samples_max
from ringrift_core.selfplay.shard import Shard, read_manifest, read_shard, write_columns
from ringrift_core.selfplay.shard_folder import list_shard_paths

BYTES_MAX = 16 << 20  # of the parts of a merged shard


def merge_folder(folder: Path, before: datetime) -> list[Path]:
    """Merge the shards of a folder that are due and were made `before` a time; returns the new shards.

    Damaged shards are left alone. StorageError when the folder cannot be listed or written.
    """
    manifests = []
    for path in list_shard_paths(folder):
        try:
            manifest = read_manifest(path)
        except ShardError:
            continue
        if manifest.stem == path.stem and manifest.rules_digest == RULES_DIGEST:
            manifests.append(manifest)
    merged = {part.stem for manifest in manifests for part in manifest.parts}
    newest = max((_created_at_s(it) for it in manifests), default=0.0)
    due = [it for it in manifests if is_merge_due(it.counts.samples, _created_at_s(it), newest, before.timestamp())]
    single = [it for it in due if not it.parts and it.stem not in merged]
    written = [_write_merged(folder, group) for group in group_for_merging(single)]
    return [path for path in written if path is not None]


def group_for_merging(manifests: Sequence[ShardManifest]) -> Iterator[list[ShardManifest]]:
    """Group shards for merging: played with the same settings, consecutive, and as many as fit.

    The newest of a kind wait until there are enough of them.
    """
    begun: dict[tuple[object, ...], list[ShardManifest]] = {}
    for manifest in sorted(manifests, key=lambda it: (it.header.created_at, it.stem)):
        header = manifest.header
        search = json.dumps(dict(header.search), sort_keys=True)
        size = merged_samples_max(manifest.counts.samples)
        kind = (header.config_key, header.swap, header.host, search, manifest.searched_by_net, size)
        group = begun.setdefault(kind, [])
        if group and not _fits_one_shard([*group, manifest]):
            if len(group) >= PARTS_MIN:
                yield group
            group = begun[kind] = []
        group.append(manifest)


def _created_at_s(manifest: ShardManifest) -> float:
    return manifest.header.created_at.timestamp()


def _fits_one_shard(group: Sequence[ShardManifest]) -> bool:
    return (
        len(group) <= PARTS_MAX
        and sum(it.counts.samples for it in group) <= merged_samples_max(group[0].counts.samples)
        and sum(it.blob.size_bytes for it in group) <= BYTES_MAX
        and len({player for it in group for player in it.header.players}) <= PLAYERS_MAX
    )


def _write_merged(folder: Path, group: Sequence[ShardManifest]) -> Path | None:
    """Write the merged shard; None if a part is damaged or has been deleted meanwhile."""
    try:
        shards = [read_shard(folder / it.stem) for it in group]
    except ShardError:
        return None
    table = tuple(dict.fromkeys(player for it in group for player in it.header.players))
    header = replace(
        group[0].header,
        players=table,
        created_at=group[-1].header.created_at,
        evaluations=sum(it.header.evaluations for it in group),
    )
    columns = ShardColumns.concatenate([reindex_players(shard, table) for shard in shards])
    parts = tuple(ShardPart(it.stem, it.counts.games, it.counts.samples, it.header.evaluations) for it in group)
    return write_columns(folder, columns, header, parts)


def reindex_players(shard: Shard, table: Sequence[ShardPlayer]) -> ShardColumns:
    """The columns of a shard with the numbers of its players in another table."""
    number = np.array([table.index(player) for player in shard.manifest.header.players], np.uint16)
    return replace(shard.columns, players=number[shard.columns.players])
