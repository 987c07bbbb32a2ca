"""UnfinishedGameTransfer: moves selfplay games from a node whose machine is being reclaimed to one that finishes them.

The node that leaves offers a file by its digest, and the other one downloads it before it responds.
"""

import asyncio
import hashlib
from collections.abc import Sequence

from p2p.exchange.context import FileExchangeContext
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.unfinished_files import BYTES_MAX, list_unfinished, store_unfinished_file

OFFER_S = 10.0
DOWNLOAD_S = 8.0
OFFERS_MAX = 3  # only this many nodes are tried, because the machine will soon be gone


class UnfinishedGameTransfer:
    """The unfinished games of one node."""

    def __init__(self, files: FileExchangeContext) -> None:
        self._files = files
        self._folder = files.node.folder.unfinished

    async def send_to_peers(self, nodes: Sequence[str]) -> None:
        """Move each file of unfinished games to the first of `nodes` that accepts it. Refused files stay here."""
        for path in await asyncio.to_thread(list_unfinished, self._folder):
            try:
                sha256 = hashlib.sha256(await asyncio.to_thread(path.read_bytes)).hexdigest()
            except OSError:  # a job has just taken it
                continue
            self._files.catalogue.add_unlisted_file(sha256, path)
            route = f"/cluster/games/{sha256}"
            if await self._files.offer_file("unfinished games", nodes[:OFFERS_MAX], route, b"", OFFER_S):
                await asyncio.to_thread(path.unlink, missing_ok=True)

    async def receive_from_peer(self, node: str, sha256: str) -> None:
        """Download a file from a node that leaves. Raises CallError or StorageError if that fails."""
        path = f"/blobs/{sha256}"
        content = await self._files.calls.request(node, "GET", path, timeout_s=DOWNLOAD_S, bytes_max=BYTES_MAX)
        if hashlib.sha256(content).hexdigest() != sha256:
            raise StorageError("the downloaded file does not match the SHA-256 that was announced")
        await asyncio.to_thread(store_unfinished_file, self._folder, content)
