"""Merges small shards into larger ones, and verifies that a merged shard has the games of its parts.

A merged shard has the same games, and its manifest names its parts (docs/formats/shard.md). The parts stay where they
are: code that deletes them must know that the merged shard is safe. A manifest may come from another node and name any
shards, so such code compares the games first (`find_contained_shards`).
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import fields, replace
from datetime import datetime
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

BYTES_MAX = 16 << 20  # limit on the total file size of the parts of a merged shard


def merge_folder(folder: Path, before: datetime) -> list[Path]:
    """Merge the shards of a folder that are due and were made `before` a time. Return the new shards.

    Damaged shards are left alone. Raises StorageError if the folder cannot be listed or written.
    """
    manifests = []
    for path in list_shard_paths(folder):
        try:
            manifest = read_manifest(path)
        except ShardError:
            continue
        if manifest.stem == path.stem and manifest.rules_digest == RULES_DIGEST:
            manifests.append(manifest)

    merged_stems = {part.stem for manifest in manifests for part in manifest.parts}
    newest = max((_created_at_s(manifest) for manifest in manifests), default=0.0)
    due = [
        manifest
        for manifest in manifests
        if is_merge_due(manifest.counts.samples, _created_at_s(manifest), newest, before.timestamp())
    ]
    unmerged = [manifest for manifest in due if not manifest.parts and manifest.stem not in merged_stems]
    paths = [_write_merged(folder, group) for group in group_for_merging(unmerged)]
    return [path for path in paths if path is not None]


def group_for_merging(manifests: Sequence[ShardManifest]) -> Iterator[list[ShardManifest]]:
    """Group shards for merging: played with the same settings, consecutive, and as many as fit.

    A group is yielded only once the next shard no longer fits, so the newest shards of each kind wait.
    """
    open_groups: dict[tuple[object, ...], list[ShardManifest]] = {}
    for manifest in sorted(manifests, key=lambda manifest: (manifest.header.created_at, manifest.stem)):
        header = manifest.header
        search = json.dumps(dict(header.search), sort_keys=True)
        samples_max = merged_samples_max(manifest.counts.samples)
        group_key = (header.config_key, header.swap, header.host, search, manifest.searched_by_net, samples_max)
        group = open_groups.setdefault(group_key, [])
        if group and not _fits_one_shard([*group, manifest]):
            if len(group) >= PARTS_MIN:
                yield group
            group = open_groups[group_key] = []
        group.append(manifest)


def reindex_players(shard: Shard, table: Sequence[ShardPlayer]) -> ShardColumns:
    """Return a shard's columns with its player indices translated to another table of players."""
    new_indices = np.array([table.index(player) for player in shard.manifest.header.players], np.uint16)
    return replace(shard.columns, players=new_indices[shard.columns.players])


def find_contained_shards(merged: Path, parts: Iterable[Path]) -> list[str]:
    """Return the names of those shards whose games are all in a merged one, equal in every column.

    Raises ShardError if a read fails or the merged shard is invalid. Missing or damaged parts are left out.
    """
    merged_shard = read_shard(merged)
    ranges = {}
    first_game = 0
    for part in merged_shard.manifest.parts:
        ranges[part.stem] = (first_game, first_game + part.games)
        first_game += part.games
    return [
        path.stem
        for path in parts
        if path.stem in ranges and _contains_shard_games(merged_shard, *ranges[path.stem], path)
    ]


def _created_at_s(manifest: ShardManifest) -> float:
    return manifest.header.created_at.timestamp()


def _fits_one_shard(group: Sequence[ShardManifest]) -> bool:
    return (
        len(group) <= PARTS_MAX
        and sum(manifest.counts.samples for manifest in group) <= merged_samples_max(group[0].counts.samples)
        and sum(manifest.blob.size_bytes for manifest in group) <= BYTES_MAX
        and len({player for manifest in group for player in manifest.header.players}) <= PLAYERS_MAX
    )


def _write_merged(folder: Path, group: Sequence[ShardManifest]) -> Path | None:
    """Write the merged shard. Return None if a part is damaged or has been deleted meanwhile."""
    try:
        shards = [read_shard(folder / manifest.stem) for manifest in group]
    except ShardError:
        return None

    table = tuple(dict.fromkeys(player for manifest in group for player in manifest.header.players))
    header = replace(
        group[0].header,
        players=table,
        created_at=group[-1].header.created_at,
        evaluations=sum(manifest.header.evaluations for manifest in group),
    )
    columns = ShardColumns.concatenate([reindex_players(shard, table) for shard in shards])
    parts = tuple(
        MergedSourceShard(part.stem, part.counts.games, part.counts.samples, part.header.evaluations) for part in group
    )
    return write_shard_columns(folder, columns, header, parts)


def _contains_shard_games(whole: Shard, first: int, last: int, path: Path) -> bool:
    """Whether the games first .. last - 1 of the merged shard `whole` equal those of the shard at `path`."""
    try:
        part = read_shard(path)
    except ShardError as error:
        if is_read_error(error):
            raise
        return False

    table = whole.manifest.header.players
    header = part.manifest.header
    is_same_game = (header.config_key, header.swap) == (whole.manifest.header.config_key, whole.manifest.header.swap)
    if not is_same_game or part.manifest.stem != path.stem or last > len(whole) or not {*header.players} <= {*table}:
        return False

    expected = reindex_players(part, table)
    actual = whole.columns.slice_games(first, last)
    return all(
        np.array_equal(getattr(expected, column.name), getattr(actual, column.name)) for column in fields(ShardColumns)
    )
