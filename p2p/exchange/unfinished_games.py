"""UnfinishedGames: moves selfplay games from a node whose machine is being reclaimed to one that finishes them.

The node that leaves offers a file by its digest, and the other one downloads it before it answers.
"""

import asyncio
import hashlib
import logging
from collections.abc import Sequence
from pathlib import Path

from p2p.exchange.catalogue import Catalogue
from p2p.net.node_calls import CallError, NodeCalls
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.unfinished_files import BYTES_MAX, store_unfinished, unfinished_in

OFFER_S = 10.0
DOWNLOAD_S = 8.0
ANSWER_BYTES_MAX = 1000
ASKED_MAX = 3  # nodes, one after the other: the machine will soon be gone

logger = logging.getLogger(__name__)


class UnfinishedGames:
    """The unfinished games of one node."""

    def __init__(self, folder: Path, catalogue: Catalogue, calls: NodeCalls) -> None:
        self._folder = folder
        self._catalogue = catalogue
        self._calls = calls

    async def give(self, nodes: Sequence[str]) -> None:
        """Give every file to one of these nodes, the first that takes it; what nobody takes stays here."""
        for path in await asyncio.to_thread(unfinished_in, self._folder):
            try:
                sha256 = hashlib.sha256(await asyncio.to_thread(path.read_bytes)).hexdigest()
            except OSError:  # a job has just taken it
                continue
            self._catalogue.serve_unlisted(sha256, path)
            for node in nodes[:ASKED_MAX]:
                try:
                    await self._calls.ask(
                        node, "POST", f"/cluster/games/{sha256}", timeout_s=OFFER_S, bytes_max=ANSWER_BYTES_MAX
                    )
                except CallError as error:  # versions without this request refuse it
                    logger.info("%s did not accept unfinished games: %s", node, error)
                else:
                    await asyncio.to_thread(path.unlink, missing_ok=True)
                    break

    async def take(self, node: str, sha256: str) -> None:
        """Download a file from a node that leaves; CallError or StorageError if that fails."""
        content = await self._calls.ask(node, "GET", f"/blobs/{sha256}", timeout_s=DOWNLOAD_S, bytes_max=BYTES_MAX)
        if hashlib.sha256(content).hexdigest() != sha256:
            raise StorageError("the downloaded file does not match the SHA-256 that was announced")
        await asyncio.to_thread(store_unfinished, self._folder, content)
