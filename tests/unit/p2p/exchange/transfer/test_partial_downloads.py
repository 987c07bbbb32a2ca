"""A download is flushed as it grows, and holds no file open afterwards."""

import pytest

from p2p.exchange.transfer import partial_downloads
from p2p.exchange.transfer.partial_downloads import ActiveDownloads, PartialFile
from tests.support.builders.cluster_state import A
from tests.support.nodes.exchange_node import chunk_list


def test_chunks_are_flushed_in_batches_and_the_file_is_closed_at_the_end(build_node, monkeypatch):
    node = build_node("a")
    flushes = []
    monkeypatch.setattr(partial_downloads, "FLUSHED_BYTES", 6)
    monkeypatch.setattr(partial_downloads, "fsync_file", flushes.append)
    file = PartialFile(node.folder.incoming, A, chunk_list(b"abc"))

    async def download():
        async with ActiveDownloads().track_download(file, lingers=False) as incoming:
            assert all(file.write_chunk(0, b"abc") for _ in range(5))
            assert not file.write_chunk(1, b"abc"), "beyond the end"
        with pytest.raises(OSError, match="Bad file descriptor"):
            incoming.open_reader()

    node.run(download())
    assert len(flushes) == 2
