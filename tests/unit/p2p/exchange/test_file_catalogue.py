"""What a node holds for others: what its name says, in rooms of its own, noticed when it comes and goes."""

import asyncio
import hashlib
import threading
from pathlib import Path

import pytest
from aiohttp.test_utils import make_mocked_request

from p2p.exchange.manifests import compute_root_digest
from ringrift_core.blob_digest import CHUNK_BYTES, BlobRef, hash_file_chunks
from tests.support.nodes.exchange_node import RENTED, SHARD_BYTES, fake_shard, write_file
from tests.support.nodes.file_holder import (
    GAME,
    FileHolder,
    advancing_clock,
    build_catalogue,
    random_content,
    write_fake_shard,
)
from tests.support.system.waiting import DEADLINE_S


@pytest.fixture
def holder(tmp_path: Path) -> FileHolder:
    return FileHolder(tmp_path)


def put_record(path: Path, content: bytes) -> str:
    """A file that is named as matches and gauntlets are."""
    sha256 = hashlib.sha256(content).hexdigest()
    path.mkdir(parents=True, exist_ok=True)
    (path / f"{sha256[:16]}.json").write_bytes(content)
    return sha256


@pytest.mark.parametrize("size", [1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES])
def test_a_file_has_the_reference_of_its_bytes(tmp_path: Path, size: int):
    content = random_content(3)[:size]
    (tmp_path / "file").write_bytes(content)
    ref, chunks = hash_file_chunks(tmp_path / "file")
    assert ref == BlobRef.from_bytes(content)
    assert list(chunks) == [
        hashlib.sha256(content[at : at + CHUNK_BYTES]).hexdigest() for at in range(0, size, CHUNK_BYTES)
    ]


def test_shards_matches_and_gauntlets_are_held_the_newest_first(holder: FileHolder):
    old, new = (
        write_fake_shard(holder.folder.shards(GAME), bytes([hour]), hour=hour, rows=hour + 1) for hour in (1, 2)
    )
    fetched = write_fake_shard(holder.folder.fetched_shards(GAME), b"of another node", hour=3)
    match = put_record(holder.folder.results(GAME), b"{}")
    gauntlet = put_record(holder.folder.gauntlets(GAME), b"{} ")
    contents = holder.catalogue.scan_if_stale()
    shards = contents.filter_refs("shard", GAME)
    assert [(ref.sha256, ref.own) for ref in shards] == [
        (fetched.blob.sha256, False), (new.blob.sha256, True), (old.blob.sha256, True),
    ]  # fmt: skip
    assert [ref.rows for ref in shards] == [10, 3, 2]
    assert [ref.sha256 for ref in contents.filter_refs("match", GAME)] == [match]
    assert [ref.sha256 for ref in contents.filter_refs("gauntlet", None)] == [gauntlet]
    assert contents.filter_refs("shard", "square8_2p") == ()
    assert contents.root == compute_root_digest(contents.refs)


def test_the_manifest_of_a_shard_is_a_blob_of_its_own(holder: FileHolder):
    manifest = write_fake_shard(holder.folder.shards(GAME), b"games")
    contents = holder.catalogue.scan_if_stale()
    (ref,) = contents.refs
    assert ref.manifest == hashlib.sha256(manifest.to_json()).hexdigest()
    assert holder.catalogue.find_path(ref.manifest).read_bytes() == manifest.to_json()
    assert holder.catalogue.find_path(ref.sha256).read_bytes() == b"games"


def test_what_is_not_what_its_name_says_is_not_held(holder: FileHolder):
    shards = holder.folder.shards(GAME)
    right = write_fake_shard(shards, b"games")
    (shards / f"{'0' * 16}.json").write_bytes(right.to_json())
    (shards / f"{'0' * 16}.npz").write_bytes(b"games")
    short = write_fake_shard(shards, b"cut off")
    (shards / f"{short.stem}.npz").write_bytes(b"cut")
    write_fake_shard(holder.folder.shards("hex8_3p"), b"elsewhere")  # a shard of hex8_2p
    put_record(holder.folder.results(GAME), b"{}")
    (holder.folder.results(GAME) / f"{'1' * 16}.json").write_bytes(b"{} under another name")
    (holder.folder.results(GAME) / "notes.json").write_bytes(b"{}")
    assert [ref.kind for ref in holder.catalogue.scan_if_stale().refs] in (["shard", "match"], ["match", "shard"])


def test_files_outside_of_the_rooms_are_never_held(holder: FileHolder):
    models = holder.folder.models
    (models / "versions").mkdir(parents=True)
    for path in (models / f"canonical_{GAME}.pth", models / "versions" / f"{'a' * 64}.pth", holder.root / "secret"):
        path.write_bytes(b"x")
    sha256 = hashlib.sha256(b"x").hexdigest()
    (models / "versions" / f"{sha256}.pth").write_bytes(b"x")  # not in the index: nobody knows its game
    assert holder.catalogue.scan_if_stale().refs == ()
    assert holder.catalogue.scan_if_stale().paths == {}


def test_what_comes_and_goes_is_noticed(holder: FileHolder):
    looked = []
    for number in range(3):
        write_fake_shard(holder.folder.shards(GAME), bytes([number]))
        looked.append(len(holder.catalogue.scan_if_stale().refs))
    for _ in range(3):  # the folder rests
        assert len(holder.catalogue.scan_if_stale().refs) == 3
    last = write_fake_shard(holder.folder.shards(GAME), b"last")
    looked.append(len(holder.catalogue.scan_if_stale().refs))
    (holder.folder.shards(GAME) / f"{last.stem}.json").unlink()
    looked.append(len(holder.catalogue.scan_if_stale().refs))
    assert looked == [1, 2, 3, 4, 3]


def test_a_look_is_at_most_one_a_second(tmp_path: Path):
    now = [0.0]
    holder = FileHolder(tmp_path)
    catalogue = build_catalogue(holder.folder, lambda: now[0])
    assert catalogue.scan_if_stale().refs == ()
    write_fake_shard(holder.folder.shards(GAME), b"games")
    assert catalogue.scan_if_stale().refs == ()
    now[0] = 1.0
    assert len(catalogue.scan_if_stale().refs) == 1


def test_a_file_is_served_by_its_digest_right_after_a_scan(tmp_path: Path):
    """Other nodes learn of a new net or match from the state, and may request it at once."""
    folder = FileHolder(tmp_path).folder
    catalogue = build_catalogue(folder, lambda: 0.0)
    assert catalogue.scan_if_stale().refs == ()
    sha256 = put_record(folder.results(GAME), b"{}")
    assert catalogue.read_chunk_digests(sha256) == (2, (sha256,))


def test_a_request_for_a_missing_file_starts_no_scan(tmp_path: Path):
    """Many nodes may ask the leader for a net that it has not fetched yet."""
    folder = FileHolder(tmp_path).folder
    catalogue = build_catalogue(folder, lambda: 0.0)
    catalogue.scan_if_stale()
    put_record(folder.results(GAME), b"{}")
    assert catalogue.find_path("0" * 64) is None
    assert catalogue.last_scan.refs == ()


def test_a_damaged_file_has_no_chunks(holder: FileHolder):
    manifest = write_fake_shard(holder.folder.shards(GAME), b"games")
    assert holder.catalogue.read_chunk_digests(manifest.blob.sha256) == (5, (manifest.blob.sha256,))
    (holder.folder.shards(GAME) / f"{manifest.stem}.npz").write_bytes(b"gamez")
    assert holder.catalogue.read_chunk_digests(manifest.blob.sha256) is None
    assert holder.catalogue.read_chunk_digests("0" * 64) is None


def test_an_own_shard_comes_before_a_fetched_copy_of_it(holder: FileHolder):
    write_fake_shard(holder.folder.fetched_shards(GAME), b"games")
    write_fake_shard(holder.folder.shards(GAME), b"games")
    (ref,) = build_catalogue(holder.folder, advancing_clock()).scan_if_stale().refs
    assert ref.own


def test_those_who_wait_for_a_long_first_scan_leave_the_threads_to_others(holder: FileHolder):
    """An election needs one, too: a node with many shards did not get through its start."""
    scan, go_on = holder.catalogue._scan_folders, threading.Event()
    holder.catalogue._scan_folders = lambda: go_on.wait(2 * DEADLINE_S) and scan()

    async def run() -> None:
        handler = holder.handlers()["GET /manifest"]
        asked = [make_mocked_request("GET", "/manifest") for _ in range(100)]
        waiting = [asyncio.ensure_future(it) for it in (*map(handler, asked), holder.catalogue.current_snapshot())]
        await asyncio.sleep(0.05)
        assert await asyncio.wait_for(asyncio.to_thread(lambda: "free"), DEADLINE_S) == "free"
        go_on.set()
        assert {it.status for it in (await asyncio.gather(*waiting))[:-1]} == {200}

    asyncio.run(run())


def test_the_event_loop_can_offer_a_file_during_a_scan(holder: FileHolder, tmp_path: Path, monkeypatch):
    offering = threading.Thread(target=holder.catalogue.add_unlisted_file, args=("0" * 64, tmp_path / "file"))

    def list_shards():
        offering.start()
        offering.join(DEADLINE_S)
        assert not offering.is_alive()
        return ()

    monkeypatch.setattr(holder.catalogue.shards, "list_shards_blocking", list_shards)
    holder.catalogue.scan_if_stale()
    assert holder.catalogue.find_path("0" * 64) == tmp_path / "file"


def test_only_the_latest_unlisted_files_are_served_each_under_its_latest_digest(build_node, monkeypatch):
    monkeypatch.setattr("p2p.exchange.file_catalogue.UNLISTED_MAX", 2)
    files = build_node("a").files.catalogue
    for digest, name in [("1", "oldest"), ("2", "kept"), ("3", "rewritten"), ("4", "rewritten")]:
        files.add_unlisted_file(digest, Path(name))
    assert list(filter(files.find_path, "1234")) == ["2", "4"]


def test_an_audited_guest_serves_its_copies_without_listing_them_and_sets_corrupt_ones_aside(build_node):
    node = build_node(RENTED)
    files = node.files.catalogue
    own, copy = fake_shard(1), fake_shard(2)
    node.store(own)
    node.store(copy, own=False)
    files.find_path(copy.sha256).write_bytes(bytes(SHARD_BYTES))
    assert files.last_scan is files.scan_if_stale()
    assert files.last_scan.refs == (own.ref,)
    assert files.read_chunk_digests(copy.sha256) is None
    assert not list(node.folder.fetched_shards(GAME).glob("*.npz"))


def test_a_folder_that_cannot_be_listed_is_reported(build_node):
    node = build_node("a")
    write_file(node.folder.parts(GAME), b"not a folder")
    node.files.catalogue.scan_if_stale()
    (condition,) = node.files.catalogue.disk_error_conditions("a")
    assert "cannot be listed" in condition.message
