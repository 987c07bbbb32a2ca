"""Finds the games of shards in the merged shard that names them as its parts.

A manifest may come from another node and name any shards, so code that deletes a part compares the games first.
"""

from collections.abc import Iterable
from dataclasses import fields
from itertools import accumulate
from pathlib import Path

import numpy as np

from ringrift_core.selfplay.columns import ShardColumns
from ringrift_core.selfplay.fault import ShardError
from ringrift_core.selfplay.merge import reindex_players
from ringrift_core.selfplay.shard import Shard, read_shard
from ringrift_core.storage import is_read_error


def find_merged_parts(merged: Path, parts: Iterable[Path]) -> list[str]:
    """Return the names of those shards whose games are all in a merged one, equal in every column.

    ShardError when a read fails or the merged one is invalid; a missing or damaged part is not found.
    """
    whole = read_shard(merged)
    named = whole.manifest.parts
    firsts = dict(zip((part.stem for part in named), accumulate((it.games for it in named), initial=0), strict=False))
    ranges = {it.stem: (firsts[it.stem], firsts[it.stem] + it.games) for it in named}
    return [path.stem for path in parts if path.stem in ranges and _contains_part(whole, *ranges[path.stem], path)]


def _contains_part(whole: Shard, first: int, last: int, path: Path) -> bool:
    try:
        part = read_shard(path)
    except ShardError as error:
        if is_read_error(error):
            raise
        return False
    table, header = whole.manifest.header.players, part.manifest.header
    alike = (header.config_key, header.swap) == (whole.manifest.header.config_key, whole.manifest.header.swap)
    if not alike or part.manifest.stem != path.stem or last > len(whole) or not {*header.players} <= {*table}:
        return False
    ours, theirs = reindex_players(part, table), whole.columns.slice_games(first, last)
    return all(np.array_equal(getattr(ours, it.name), getattr(theirs, it.name)) for it in fields(ShardColumns))
