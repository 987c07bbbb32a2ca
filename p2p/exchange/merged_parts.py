"""Finds which shards of this node may be deleted, because their games are in a merged shard that it has read.

What a merged shard says of its parts is only a claim of the node that made it. So the merged shard is compared with the
parts that are here, and fetched for that if this node does not hold it.
"""

import asyncio
import logging
from collections.abc import Collection, Sequence
from pathlib import Path

from managers.files.ref import Ref
from managers.files.shard_table import ShardTable
from managers.runtime.node_folder import NodeFolder
from p2p.exchange.download import FetchError
from p2p.exchange.download_installer import local_path
from p2p.exchange.shard_reader import ShardReader
from p2p.exchange.shard_source import ShardSource
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.reading import Question

READ_MAX = 100  # merged shards in one pass
FALSE_MAX = 10_000  # merged shards that are remembered because they lack games

logger = logging.getLogger(__name__)


class MergedParts:
    """Compares merged shards with their parts."""

    def __init__(self, folder: NodeFolder, table: ShardTable, source: ShardSource, reader: ShardReader) -> None:
        self._folder = folder
        self._source = source
        self._reader = reader
        self._table = table
        self.false = table.false_merges

    async def found(self, mine: Collection[Ref], merged: Sequence[tuple[Ref, list[str]]]) -> list[Ref]:
        """Return the shards of this node whose games are in one of these merged shards, given with their holders."""
        by_stem = {ref.stem: ref for ref in mine}
        due = [
            (ref, nodes)
            for ref, nodes in merged
            if ref.sha256 not in self.false and not by_stem.keys().isdisjoint(ref.parts)
        ]
        return [
            part
            for ref, nodes in due[:READ_MAX]
            for part in await self._found_in(ref, nodes, [by_stem[stem] for stem in ref.parts if stem in by_stem])
        ]

    async def _found_in(self, merged: Ref, nodes: list[str], parts: Sequence[Ref]) -> Sequence[Ref]:
        is_here = await asyncio.to_thread(local_path, self._folder, merged.sha256, "shard", merged.game) is not None
        try:
            path = await self._source.fetch(merged, {merged.sha256: [(node, merged) for node in nodes]}, ())
            answer = await self._reader.ask(Question(shard=path, parts=await asyncio.to_thread(self._paths_of, parts)))
        except (FetchError, StorageError) as error:
            logger.info("SHARD_MERGER: keeping the parts of merged shard %s for now: %s", merged.stem, error)
            return ()
        if not is_here:
            await asyncio.to_thread(self._table.delete, [merged])
        found = [part for part in parts if part.stem in answer.found]
        if len(found) < len(parts):
            if len(self.false) < FALSE_MAX:
                self.false.add(merged.sha256)
            logger.warning(
                "SHARD_MERGER: merged shard %s of %s is missing games from %d shards that it lists; keeping "
                "those shards: %s",
                *(merged.stem, ", ".join(nodes), len(parts) - len(found), answer.problem or "they differ"),
            )
        return found

    def _paths_of(self, parts: Sequence[Ref]) -> tuple[Path, ...]:
        paths = (local_path(self._folder, it.sha256, "shard", it.game) for it in parts)
        return tuple(path for path in paths if path is not None)
