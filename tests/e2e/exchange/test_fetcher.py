"""Files come over loopback from holders that lie, break off, hang or differ; what is kept is what its name says."""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.files.file_ref import FileRef
from p2p.exchange.transfer import fetcher as module
from p2p.exchange.transfer.fetcher import SMALL_S, FileFetcher
from p2p.exchange.transfer.parallel_download import FetchError
from ringrift_core.blob_digest import CHUNK_BYTES
from ringrift_core.errors import StorageError
from tests.support.nodes.file_holder import (
    GAME,
    FileHolder,
    RangeFault,
    build_fetcher,
    corrupt_byte,
    disconnect_after,
    random_content,
    respond_when,
    shorten_silence_limit,
    stall_after,
    write_fake_shard,
)
from tests.support.nodes.in_process_mesh import InProcessMesh
from tests.support.system.waiting import DEADLINE_S

Test = Callable[[FileFetcher, dict[str, FileHolder]], Awaitable[None]]
BIG = random_content(5.3)
WRONG = "0" * 64
STALL = stall_after(10)


@pytest.fixture(autouse=True)
def wait_for_all_holders(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(module, "OTHERS_S", DEADLINE_S)


def exchange(tmp_path: Path, holders: dict[str, FileHolder], test: Test) -> None:
    """A test with a fetcher of the node `me` and these holders."""

    async def run() -> None:
        mesh = InProcessMesh()
        mesh.join("me", *holders)
        async with AsyncExitStack() as stack:
            for name, holder in holders.items():
                await asyncio.to_thread(holder.catalogue.scan_if_stale)
                await stack.enter_async_context(mesh.serving(name, holder.handlers()))
            calls = await stack.enter_async_context(mesh.calls("me"))
            await test(build_fetcher(calls, tmp_path / "me"), holders)

    asyncio.run(run())


def holding(tmp_path: Path, names: str, content: bytes = BIG) -> dict[str, FileHolder]:
    """Nodes that hold the same shard."""
    made = {}
    for name in names:
        made[name] = FileHolder(tmp_path / name)
        write_fake_shard(made[name].folder.shards(GAME), content)
    return made


def only(holder: FileHolder) -> FileRef:
    """The one file that a node holds."""
    (ref,) = holder.catalogue.scan_if_stale().refs
    return ref


async def fetched(fetcher: FileFetcher, holders: dict[str, FileHolder], ref: FileRef) -> Path:
    return await fetcher.fetch(ref.sha256, "shard", GAME, list(holders), ref)


@pytest.mark.parametrize("content", [b"x", random_content(1), random_content(1.5), BIG])
def test_a_shard_comes_whole_with_its_manifest(tmp_path: Path, content: bytes):
    async def test(fetcher: FileFetcher, holders: dict[str, FileHolder]) -> None:
        ref = only(holders["a"])
        path = await fetched(fetcher, holders, ref)
        assert path == tmp_path / "me" / "data" / "fetched" / GAME / f"{ref.sha256[:16]}.npz"
        assert path.read_bytes() == content
        own = holders["a"].folder.shards(GAME) / path.name
        assert path.with_suffix(".json").read_bytes() == own.with_suffix(".json").read_bytes()
        assert not [*(tmp_path / "me" / "data" / "incoming").glob("*")]
        count = len(holders["a"].asked)
        assert await fetched(fetcher, holders, ref) == path
        assert len(holders["a"].asked) == count

    exchange(tmp_path, holding(tmp_path, "a", content), test)


def test_several_holders_bring_parts_of_one_file(tmp_path: Path):
    async def test(fetcher: FileFetcher, holders: dict[str, FileHolder]) -> None:
        path = await fetched(fetcher, holders, only(holders["a"]))
        assert path.read_bytes() == BIG
        ranges = [asked for holder in holders.values() for _, asked in holder.asked if asked is not None]
        assert len(ranges) >= 3
        assert all(any(asked is not None for _, asked in holder.asked) for holder in holders.values())

    exchange(tmp_path, holding(tmp_path, "abc"), test)


@pytest.mark.parametrize(
    ("mischief", "word"),
    [
        (corrupt_byte(CHUNK_BYTES + 5), "does not match its digest"),
        (corrupt_byte(0), "does not match its digest"),
        (disconnect_after(CHUNK_BYTES + 1), ""),
        (disconnect_after(0), ""),
        (STALL, ""),
    ],
)
def test_a_holder_that_misbehaves_is_left_and_named_and_the_others_bring_the_file(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, mischief: RangeFault, word: str
):
    holders = holding(tmp_path, "ab")
    holders["a"].fault = mischief
    holders["b"].fault = respond_when(lambda: "no longer asking a" in caplog.text)
    if mischief is STALL:
        shorten_silence_limit(monkeypatch, "a")

    async def test(fetcher: FileFetcher, holders: dict[str, FileHolder]) -> None:
        path = await fetched(fetcher, holders, only(holders["b"]))
        assert path.read_bytes() == BIG

    exchange(tmp_path, holders, test)
    assert not any("no longer asking b" in line for line in caplog.messages)
    assert any("no longer asking a" in line and word in line for line in caplog.messages)


def test_a_holder_that_hardly_answers_holds_nobody_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(module, "OTHERS_S", 0.1)
    holders = holding(tmp_path, "ab")
    holders["a"].delay_s = 60.0

    async def test(fetcher: FileFetcher, holders: dict[str, FileHolder]) -> None:
        async with asyncio.timeout(SMALL_S / 2):
            path = await fetched(fetcher, holders, only(holders["b"]))
        assert path.read_bytes() == BIG

    exchange(tmp_path, holders, test)


def test_what_only_liars_have_is_not_kept(tmp_path: Path):
    holders = holding(tmp_path, "ab")
    for holder in holders.values():
        holder.fault = corrupt_byte(7)

    async def test(fetcher: FileFetcher, holders: dict[str, FileHolder]) -> None:
        with pytest.raises(FetchError, match="chunk 0 does not match its digest"):
            await fetched(fetcher, holders, only(holders["b"]))
        assert not (tmp_path / "me" / "data" / "fetched").exists()

    exchange(tmp_path, holders, test)


def test_a_fetch_goes_on_where_it_broke_off(tmp_path: Path):
    holders = holding(tmp_path, "a")
    holders["a"].fault = disconnect_after(CHUNK_BYTES + 100)  # of each run: one whole chunk and a part of another

    async def test(fetcher: FileFetcher, holders: dict[str, FileHolder]) -> None:
        holder, ref = holders["a"], only(holders["a"])
        for _ in range(2):
            with pytest.raises(FetchError, match="connection was lost"):
                await fetched(fetcher, holders, ref)
        holder.fault = None
        holder.asked.clear()
        path = await fetched(fetcher, holders, ref)
        assert path.read_bytes() == BIG
        asked = [text for _, text in holder.asked if text is not None]
        assert asked[0].startswith(f"bytes={2 * CHUNK_BYTES}-")

    exchange(tmp_path, holders, test)


def test_a_damaged_part_is_fetched_again(tmp_path: Path):
    holders = holding(tmp_path, "a")
    incoming = tmp_path / "me" / "data" / "incoming"
    incoming.mkdir(parents=True)

    async def test(fetcher: FileFetcher, holders: dict[str, FileHolder]) -> None:
        ref = only(holders["a"])
        damaged = bytearray(BIG)
        damaged[3 * CHUNK_BYTES] ^= 1
        (incoming / f"{ref.sha256}.part").write_bytes(damaged + b"too long")
        path = await fetched(fetcher, holders, ref)
        assert path.read_bytes() == BIG
        asked = [text for _, text in holders["a"].asked if text is not None]
        assert asked == [f"bytes={3 * CHUNK_BYTES}-{4 * CHUNK_BYTES - 1}"]

    exchange(tmp_path, holders, test)


def test_chunk_digests_that_are_not_those_of_the_file_are_found_at_the_end(tmp_path: Path):
    """Two nodes hold another file under the name of this one and agree on it; the third one is right."""
    holders = holding(tmp_path, "c") | {name: FileHolder(tmp_path / name) for name in "ab"}
    other = random_content(2, seed=9)

    async def test(fetcher: FileFetcher, holders: dict[str, FileHolder]) -> None:
        ref = only(holders["c"])
        path = await fetcher.fetch(ref.sha256, "shard", GAME, ["a", "b", "c"], ref.model_copy(update={"chunks": WRONG}))
        assert path.read_bytes() == BIG

    right = only(holders["c"])
    for name in "ab":
        liar = write_fake_shard(holders[name].folder.shards(GAME), other)
        holders[name].substitutes = {right.sha256: liar.blob.sha256}
    exchange(tmp_path, holders, test)


def test_a_manifest_of_another_shard_is_refused(tmp_path: Path):
    holders = holding(tmp_path, "a")
    write_fake_shard(holders["a"].folder.shards(GAME), b"another one")

    async def test(fetcher: FileFetcher, holders: dict[str, FileHolder]) -> None:
        big, small = sorted(holders["a"].catalogue.scan_if_stale().refs, key=lambda ref: -ref.size_bytes)
        with pytest.raises(FetchError, match="is for a different shard"):
            await fetched(fetcher, holders, big.model_copy(update={"manifest": small.manifest}))
        with pytest.raises(FetchError, match="it belongs to hex8_2p"):
            await fetcher.fetch(small.sha256, "shard", "hex8_3p", ["a"], small)

    exchange(tmp_path, holders, test)


def test_one_digest_is_fetched_once_however_many_ask(tmp_path: Path):
    async def test(fetcher: FileFetcher, holders: dict[str, FileHolder]) -> None:
        ref = only(holders["a"])
        paths = await asyncio.gather(*(fetched(fetcher, holders, ref) for _ in range(5)))
        assert len(set(paths)) == 1
        assert len([1 for sha256, _ in holders["a"].asked if sha256 == ref.sha256]) == 3

    exchange(tmp_path, holding(tmp_path, "a"), test)


def test_a_full_disk_is_said_before_anything_is_asked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(
        "p2p.exchange.transfer.partial_downloads.shutil.disk_usage", lambda _path: SimpleNamespace(free=len(BIG))
    )

    async def test(fetcher: FileFetcher, holders: dict[str, FileHolder]) -> None:
        with pytest.raises(StorageError, match="free some space"):
            await fetched(fetcher, holders, only(holders["a"]))

    exchange(tmp_path, holding(tmp_path, "a"), test)


def test_nobody_who_has_it_is_an_error_with_its_name(tmp_path: Path):
    async def test(fetcher: FileFetcher, holders: dict[str, FileHolder]) -> None:
        ref = only(holders["a"])
        with pytest.raises(FetchError, match="no reachable node"):
            await fetcher.fetch(ref.sha256, "shard", GAME, [], ref)
        with pytest.raises(FetchError, match=r"net 00000000.* cannot be fetched: a: .*404"):
            await fetcher.fetch("0" * 64, "net", GAME, ["a"])

    exchange(tmp_path, holding(tmp_path, "a"), test)


def test_shards_hold_no_slot_while_their_check_fetches_another_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(module, "FETCHES_MAX", 1)
    monkeypatch.setattr(module, "SHARD_FETCHES_MAX", 1)
    holder, net = FileHolder(tmp_path / "a"), tmp_path / "net.pth"
    shards = [write_fake_shard(holder.folder.shards(GAME), bytes([number])).blob.sha256 for number in range(6)]
    net.write_bytes(b"net")
    holder.catalogue.add_unlisted_file(sha256 := hashlib.sha256(b"net").hexdigest(), net)

    async def test(fetcher: FileFetcher, _holders: dict[str, FileHolder]) -> None:
        all_downloaded = asyncio.Barrier(len(shards))

        async def read(_path: Path, _manifest: bytes) -> None:
            await all_downloaded.wait()
            await fetcher.fetch(sha256, "net", GAME, ["a"])

        fetches = (fetcher.fetch(shard, "shard", GAME, ["a"], holder.ref(shard), read=read) for shard in shards)
        assert all(path.exists() for path in await asyncio.wait_for(asyncio.gather(*fetches), DEADLINE_S))

    exchange(tmp_path, {"a": holder}, test)
