"""Finds the shards that no living node holds, from the last manifests of silent nodes. Pure."""

from collections.abc import Collection, Mapping

from managers.files.file_ref import FileRef
from managers.files.shard_table import MissingShards

ROWS_MAX = 50


def find_unavailable_shards(
    silent: Mapping[str, Collection[FileRef]], available: Collection[str], merged: Collection[str] = ()
) -> tuple[MissingShards, ...]:
    """Return what silent nodes held last and nobody else holds, by configuration and nodes.

    `silent` has the last known files by silent node, `available` the digests that are here or on living nodes, `merged`
    the names of shards that merged ones have replaced.
    """
    makers: dict[str, list[str]] = {}
    refs: dict[str, FileRef] = {}
    for node, holds in silent.items():
        for ref in holds:
            if ref.kind == "shard" and ref.sha256 not in available and ref.stem not in merged:
                makers.setdefault(ref.sha256, []).append(node)
                refs[ref.sha256] = ref
    found: dict[tuple[str, tuple[str, ...]], list[FileRef]] = {}
    for sha256, nodes in makers.items():
        found.setdefault((refs[sha256].game, tuple(sorted(nodes))), []).append(refs[sha256])
    rows = (
        MissingShards(
            game=game,
            nodes=nodes,
            shards=len(shards),
            games=sum(it.games for it in shards),
            rows=sum(it.rows for it in shards),
        )
        for (game, nodes), shards in sorted(found.items())
    )
    return tuple(rows)[:ROWS_MAX]
