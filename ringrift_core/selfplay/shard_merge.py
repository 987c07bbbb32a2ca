"""Merges small shards into larger ones, and verifies that a merged shard has the games of its parts.

A merged shard has the same games, and its manifest names its parts (docs/formats/shard.md). The parts stay where they
are: code that deletes them must know that the merged shard is safe. A manifest may come from another node and name any
shards, so such code compares the games first (`find_contained_shards`).
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import fields, replace
from datetime import datetime
from itertools import accumulate
from pathlib import Path

import numpy as np

from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.selfplay.merge_policy import PARTS_MIN, is_merge_due, merged_samples_max
from ringrift_core.selfplay.shard_arrays import ShardColumns
from ringrift_core.selfplay.shard_errors import ShardError
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import Shard, read_manifest, read_shard, write_shard_columns
from ringrift_core.selfplay.shard_manifest import PARTS_MAX, PLAYERS_MAX, MergedSourceShard, ShardManifest, ShardPlayer
from ringrift_core.storage import is_read_error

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


def reindex_players(shard: Shard, table: Sequence[ShardPlayer]) -> ShardColumns:
    """The columns of a shard with the numbers of its players in another table."""
    number = np.array([table.index(player) for player in shard.manifest.header.players], np.uint16)
    return replace(shard.columns, players=number[shard.columns.players])


def find_contained_shards(merged: Path, parts: Iterable[Path]) -> list[str]:
    """Return the names of those shards whose games are all in a merged one, equal in every column.

    ShardError when a read fails or the merged one is invalid; a missing or damaged part is not found.
    """
    whole = read_shard(merged)
    named = whole.manifest.parts
    firsts = dict(zip((part.stem for part in named), accumulate((it.games for it in named), initial=0), strict=False))
    ranges = {it.stem: (firsts[it.stem], firsts[it.stem] + it.games) for it in named}
    return [
        path.stem for path in parts if path.stem in ranges and _contains_shard_games(whole, *ranges[path.stem], path)
    ]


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
    parts = tuple(MergedSourceShard(it.stem, it.counts.games, it.counts.samples, it.header.evaluations) for it in group)
    return write_shard_columns(folder, columns, header, parts)


def _contains_shard_games(whole: Shard, first: int, last: int, path: Path) -> bool:
    try:
        part = read_shard(path)
    except ShardError as error:
        if is_read_error(error):
            raise
        return False
    table = whole.manifest.header.players
    header = part.manifest.header
    alike = (header.config_key, header.swap) == (whole.manifest.header.config_key, whole.manifest.header.swap)
    if not alike or part.manifest.stem != path.stem or last > len(whole) or not {*header.players} <= {*table}:
        return False
    ours = reindex_players(part, table)
    theirs = whole.columns.slice_games(first, last)
    return all(np.array_equal(getattr(ours, it.name), getattr(theirs, it.name)) for it in fields(ShardColumns))
