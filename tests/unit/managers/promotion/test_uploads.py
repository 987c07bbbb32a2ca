"""Chunks that are repeated, missing or abandoned; tests/browser/test_nets.py uploads real nets."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from managers.promotion.net_importer import NetImporter
from managers.promotion.uploads import IDLE_S, UPLOADS_MAX, UploadStore
from managers.state.ports import BusyError
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.storage import write_atomic
from tests.support.nodes.process_cluster import is_converged
from tests.support.system.threadless_loop import threadless
from tests.support.virtual.cluster import virtual_cluster
from tests.support.virtual.machines import FREE_BYTES


def open_store(path, clock=float):
    return UploadStore(NodeFolder(path), NetImporter(NodeFolder(path), clock), clock)


def test_chunks_may_repeat_but_not_leave_a_gap_or_exceed_the_size(tmp_path):
    async def run():
        store = open_store(tmp_path)
        upload = await store.start_upload("a.pth", 6, 0)
        await asyncio.gather(store.write_chunk(upload, 0, b"abc"), store.write_chunk(upload, 0, b"abc"))
        for offset, chunk, message in ((4, b"e", "only 3 bytes"), (3, b"defg", "longer than")):
            with pytest.raises(RulesError, match=message):
                await store.write_chunk(upload, offset, chunk)
        await store.write_chunk(upload, 2, b"cdef")
        assert upload.path.read_bytes() == b"abcdef"
        upload.checksum = "0" * 64
        with pytest.raises(RulesError, match="damaged during the upload"):
            await store.register_completed(upload)
        assert not upload.path.exists()

    asyncio.run(run())


def test_uploads_are_limited_and_abandoned_ones_are_deleted(tmp_path):
    async def run():
        now = 0.0
        store = open_store(tmp_path, lambda: now)
        with pytest.raises(StorageError, match="too full"):
            await store.start_upload("a.pth", 2, floor_bytes=1 << 60)
        uploads = [await store.start_upload("a.pth", 2, 0) for _ in range(UPLOADS_MAX)]
        await asyncio.gather(*(store.write_chunk(upload, 0, b"a") for upload in uploads))
        with pytest.raises(BusyError):
            await store.start_upload("a.pth", 2, 0)
        now += IDLE_S
        store.get_and_extend_expiry(uploads[0].id)
        await store.delete_abandoned()
        assert [upload for upload in uploads if upload.path.exists()] == uploads[:1]
        await open_store(tmp_path).delete_abandoned()  # as after a restart
        assert not uploads[0].path.exists()

    asyncio.run(run())


def test_a_node_refuses_an_upload_that_would_cross_its_disk_floor(tmp_path):
    def upload(size_bytes):
        return cluster.request("a", "POST", "/admin/uploads", {"filename": "net.pth", "size_bytes": size_bytes})

    with virtual_cluster(tmp_path) as cluster:
        cluster.start("a", (), f"node.disk_floor_gb={FREE_BYTES // 10**9 - 1}")
        cluster.until(is_converged)
        assert "disk is too full" in str(upload(600 * 10**6))
        assert "id" in upload(400 * 10**6)


def test_a_net_that_the_node_has_needs_no_transfer_unless_its_file_is_damaged(tmp_path):
    def count_received_bytes():
        body = {"filename": "net.pth", "size_bytes": 1000, "sha256": sha256}
        return cluster.request("a", "POST", "/admin/uploads", body)["received_bytes"]

    with virtual_cluster(tmp_path) as cluster:
        cluster.start("a")
        cluster.until(is_converged)
        folder = cluster.nodes["a"].local.folder
        sha256 = cluster.jobs.register_net(folder, "hex8_2p").sha256
        assert count_received_bytes() == 1000
        write_atomic(folder.net(sha256), b"damaged")
        assert count_received_bytes() == 0


class ContentAsDigestImporter:
    async def register_upload(self, path, _key):
        if path.read_text() == "bad":
            raise StorageError(f"{path}: not a net")
        return SimpleNamespace(sha256=path.read_text())


@pytest.fixture
def store(tmp_path, monkeypatch):
    monkeypatch.setattr("shutil.disk_usage", lambda _path: SimpleNamespace(free=10))
    return UploadStore(NodeFolder(tmp_path), ContentAsDigestImporter(), float)


@threadless
async def test_an_upload_reserves_twice_its_size_until_it_is_registered(store):
    first = await store.start_upload("a.pth", 3, 0)
    with pytest.raises(StorageError, match="too full"):
        await store.start_upload("b.pth", 3, 0)
    await store.write_chunk(first, 0, b"net")
    await store.register_completed(first)
    assert first.net == "net"

    second = await store.start_upload("b.pth", 3, 0)
    await store.write_chunk(second, 0, b"bad")
    with pytest.raises(RulesError, match=r"^b\.pth: not a net"):
        await store.register_completed(second)


@threadless
async def test_a_discarded_upload_is_gone_and_downloads_beside_it_stay(store):
    upload = await store.start_upload("a.pth", 3, 0)
    await store.write_chunk(upload, 0, b"n")
    download = upload.path.with_name("download.pth")
    download.touch()
    await store.discard(upload)
    assert store.get_and_extend_expiry(upload.id) is None
    with pytest.raises(StorageError, match="cannot store the upload"):
        await store.write_chunk(upload, 1, b"e")
    await store.delete_abandoned()
    assert download.exists()
