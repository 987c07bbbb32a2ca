"""What others say that they hold: learned with small questions, hostile answers change nothing."""

import asyncio
import json
from collections.abc import Callable
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest
from pydantic import ValidationError

from managers.files.file_ref import FileRef
from p2p.exchange import peer_manifests
from p2p.exchange.manifests import (
    PAGE_MAX,
    ChunkDigestList,
    ManifestPage,
    compute_root_digest,
    paginate_refs,
)
from p2p.exchange.peer_manifests import MISMATCHES_MAX, ManifestLimits, PeerManifest, PeerManifestCache
from p2p.transport.client.signed_calls import CallError
from ringrift_core.blob_digest import CHUNK_BYTES, BlobRef
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A
from tests.support.nodes.exchange_node import RENTED, fake_file, fake_shard


def ref(number: int, at: int | None = None) -> FileRef:
    sha256 = f"{number:064x}"
    return FileRef(
        kind="shard", game="hex8_2p", sha256=sha256, size_bytes=5, chunks=sha256, own=True,
        at=number if at is None else at,
    )  # fmt: skip


def page(refs: list[FileRef], shown: list[FileRef]) -> ManifestPage:
    return ManifestPage(
        root=compute_root_digest(refs), total=len(refs), refs=tuple(shown), champions={"hex8_2p": "a" * 64}
    )


def test_pages_together_are_the_list_each_once_whatever_comes_between():
    refs = sorted((ref(number, at=number // 3) for number in range(1000)), key=lambda it: it.newest_first_key)
    seen: list[FileRef] = []
    cursor = None
    while True:
        found, cursor = paginate_refs(refs, cursor, 7)
        seen += found
        if cursor is None:
            break
        refs = sorted([*refs, ref(5000 + len(seen), at=9999)], key=lambda it: it.newest_first_key)  # newer than all
    assert [it.sha256 for it in seen] == [it.sha256 for it in refs if int(it.sha256, 16) < 1000]


@pytest.mark.parametrize("cursor", ["", "x", "1-2", f"-1-{'a' * 64}", f"1-{'A' * 64}", f"{'9' * 13}-{'a' * 64}"])
def test_what_is_no_cursor_is_refused(cursor: str):
    with pytest.raises(ValueError, match="invalid cursor"):
        paginate_refs([ref(1)], cursor)


def test_a_first_page_is_enough_for_what_is_new():
    known = PeerManifest().apply_page(page([ref(1), ref(2)], [ref(1), ref(2)]))
    assert known is not None
    more = known.apply_page(page([ref(1), ref(2), ref(3)], [ref(3)]))
    assert more is not None
    assert len(more.refs) == 3
    assert more.champions == {"hex8_2p": "a" * 64}


def test_what_was_removed_or_is_not_all_asks_for_everything():
    known = PeerManifest().apply_page(page([ref(1), ref(2)], [ref(1), ref(2)]))
    assert known is not None
    assert known.apply_page(page([ref(2)], [ref(2)])) is None
    assert known.apply_page(page([ref(1), ref(2), ref(3), ref(4)], [ref(4)])) is None


def test_nothing_new_keeps_what_is_known():
    known = PeerManifest().apply_page(page([ref(1)], [ref(1)]))
    assert known is not None
    same = known.apply_page(page([ref(1)], []))
    assert same is not None
    assert same.refs == known.refs


GOOD = ref(1).model_dump()
HOSTILE: list[Callable[[], object]] = [
    lambda: {**GOOD, "sha256": "../../etc/passwd"},
    lambda: {**GOOD, "sha256": "A" * 64},
    lambda: {**GOOD, "game": "../x"},
    lambda: {**GOOD, "kind": "key"},
    lambda: {**GOOD, "size_bytes": 0},
    lambda: {**GOOD, "size_bytes": 1 << 31},
    lambda: {**GOOD, "at": -1},
    lambda: {**GOOD, "at": 10**15},
    lambda: {**GOOD, "rows": 1 << 60},
    lambda: {**GOOD, "manifest": "x"},
    dict,
    list,
]


@pytest.mark.parametrize("made", HOSTILE)
def test_a_hostile_reference_spoils_the_page(made: Callable[[], object]):
    content = json.dumps({"root": "a" * 64, "total": 1, "refs": [made()]})
    with pytest.raises(ValidationError):
        ManifestPage.model_validate_json(content)


def test_a_page_has_a_size_and_a_later_version_may_say_more():
    refs = [GOOD | {"new": 1}] * (PAGE_MAX + 1)
    with pytest.raises(ValidationError):
        ManifestPage.model_validate({"root": "a" * 64, "total": 1, "refs": refs})
    assert len(ManifestPage.model_validate({"root": "a" * 64, "total": 1, "refs": refs[1:], "later": 2}).refs) == 500


@pytest.mark.parametrize(("size", "count", "sound"), [(1, 1, True), (CHUNK_BYTES, 1, True), (CHUNK_BYTES + 1, 1, False),
                                                     (CHUNK_BYTES + 1, 2, True), (1, 2, False)])  # fmt: skip
def test_a_list_of_chunks_fits_its_size(size: int, count: int, sound: bool):
    assert ChunkDigestList(size_bytes=size, chunks=("a" * 64,) * count).chunk_count_fits_size is sound


def test_the_digest_of_a_list_is_that_of_the_reference():
    blob = BlobRef.from_bytes(b"some bytes")
    assert ChunkDigestList(size_bytes=10, chunks=(blob.sha256,)).digest == blob.chunks


def test_a_list_that_does_not_fit_its_root_is_not_taken_for_whole():
    """Its first and last page may name the same root, and a file between them was missed all the same."""
    files = [ref(1), ref(2)]

    async def run(shown: list[FileRef]) -> PeerManifest:
        peers = PeerManifestCache(None, tuple, is_guest)  # type: ignore[arg-type]

        async def answer(_node: str, path: str) -> ManifestPage:
            return page(files, [] if "unless" in path else shown)

        peers._fetch_page = answer  # type: ignore[method-assign]
        return await peers._fetch_full_manifest("n")

    assert asyncio.run(run(files)).root == compute_root_digest(files)
    assert asyncio.run(run(files[:1])).root == ""


GUEST = "guest.0123abcd"


def is_guest(node: str) -> bool:
    return node.startswith("guest.")


FEW = ManifestLimits(files_max=2 * PAGE_MAX, all_max=3 * PAGE_MAX, list_s=5.0)


class Endless:
    """A member whose list of files has no end."""

    def __init__(self, peers: PeerManifestCache) -> None:
        self.pages = 0
        peers._fetch_page = self.page  # type: ignore[method-assign]

    async def page(self, _node: str, path: str) -> ManifestPage:
        self.pages += 1
        refs = tuple(ref(PAGE_MAX * self.pages + number, at=1) for number in range(PAGE_MAX))
        return ManifestPage(
            root=f"{self.pages:064x}",
            total=1,
            refs=refs,
            next=f"{self.pages}",
            since="a" * 64 if "since" in path else None,
        )


def test_of_a_list_without_end_so_much_is_remembered_and_the_log_names_the_member(monkeypatch, caplog):
    monkeypatch.setattr(peer_manifests, "GUEST_LIMITS", FEW)
    others = [GUEST]
    peers = PeerManifestCache(None, lambda: others, is_guest)  # type: ignore[arg-type]
    endless = Endless(peers)

    async def refresh() -> int:
        await peers.refresh()
        return sum(len(it.refs) for it in peers._manifests.values())

    assert [asyncio.run(refresh()) for _ in range(5)] == [FEW.files_max] * 5
    assert endless.pages < 20
    assert [it.getMessage() for it in caplog.records] == [f"{GUEST} lists more than 1000 files: the oldest are ignored"]
    others += [f"guest.0000000{number}" for number in range(5)]
    assert [asyncio.run(refresh()) for _ in range(3)][-1] <= FEW.all_max


def test_a_list_that_never_fits_its_root_is_seldom_read_whole():
    peers = PeerManifestCache(None, lambda: [GUEST], is_guest)  # type: ignore[arg-type]
    whole = []

    async def answer(_node: str, path: str) -> ManifestPage:
        whole.append(path == "/manifest")
        return ManifestPage(root=f"{len(whole):064x}", total=1, refs=(ref(1),))

    peers._fetch_page = answer  # type: ignore[method-assign]
    for _ in range(20):
        asyncio.run(peers.refresh())
    assert 20 <= sum(whole) <= 20 + MISMATCHES_MAX


def test_a_slow_list_of_a_guest_does_not_delay_the_others(monkeypatch):
    monkeypatch.setattr(peer_manifests, "GUEST_LIMITS", replace(FEW, list_s=0.01))
    peers = PeerManifestCache(None, lambda: [GUEST, "n1"], is_guest)  # type: ignore[arg-type]

    async def answer(node: str, _path: str) -> ManifestPage:
        if node == GUEST:
            await asyncio.Event().wait()
        return page([ref(1)], [ref(1)])

    peers._fetch_page = answer  # type: ignore[method-assign]
    asyncio.run(peers.refresh())
    assert peers.holders(f"{1:064x}") == ("n1",)


@pytest.mark.parametrize("error", [CallError("n1", "connection reset"), asyncio.CancelledError()])
def test_a_change_in_gossip_is_polled_until_its_manifest_has_arrived(error):
    digests = {"n1": "one file"}
    peers = PeerManifestCache(None, digests.keys, is_guest, digests.get)
    peers._fetch_page = AsyncMock(side_effect=[page([ref(1)], [ref(1)]), error, page([ref(1), ref(2)], [ref(2)])])
    asyncio.run(peers.refresh())
    digests["n1"] = "two files"
    for _ in range(3):
        asyncio.run(peers.refresh())
    assert peers.holders(ref(2).sha256) == ("n1",)
    assert peers._fetch_page.call_count == 3


def count_requests(node, passes, neighbours=("b",)):
    """Return the number of requests to b in each pass."""
    counts = []
    for _ in range(passes):
        node.peers["b"].requests.clear()
        node.run(node.files.peers.poll_neighbours(neighbours))
        counts.append(len(node.peers["b"].requests))
    return counts


def test_gossip_saves_polls_for_a_while_unless_a_champion_is_awaited_or_a_poll_has_failed(build_node, monkeypatch):
    monkeypatch.setattr(peer_manifests, "TRUSTED_PASSES", 2)
    node = build_node("a", "b")
    node.gossiped_digests["b"] = "unchanged"
    assert count_requests(node, 6) == [1, 0, 0, 1, 0, 0]
    node.peers["b"].is_down = True
    assert count_requests(node, 2) == [1, 1]
    node.peers["b"].is_down = False
    node.cluster.force_promote(A)
    assert count_requests(node, 2) == [1, 1]
    node.peers["b"].manifest_fields = {"champions": {GAME: A}}
    assert count_requests(node, 2) == [2, 0], "its receipts are fetched once"
    assert node.files.peers.download_receipts.keys() == {"b"}
    count_requests(node, 1, neighbours=())
    assert not node.files.peers.download_receipts


def test_a_slow_node_is_skipped_for_a_while(build_node, monkeypatch):
    monkeypatch.setattr(peer_manifests, "BACKOFF_PASSES", 2)
    monkeypatch.setattr(peer_manifests, "OWN_NODE_LIMITS", ManifestLimits(10, 10, list_s=1))
    node = build_node("a", "b")
    node.peers["b"].delay_s = 2
    assert count_requests(node, 4) == [1, 0, 0, 1]


@pytest.mark.parametrize(("cursor", "full_read"), [(None, 3), ("stuck", 4)])
def test_an_inconsistent_list_is_read_again_after_a_pause(build_node, monkeypatch, cursor, full_read):
    monkeypatch.setattr(peer_manifests, "MISMATCHES_MAX", 1)
    monkeypatch.setattr(peer_manifests, "TRUSTED_PASSES", 2)
    node = build_node("a", "b")
    node.gossiped_digests["b"] = "unchanged"
    node.peers["b"].routes["GET /manifest"] = ManifestPage(root=A, total=1, next=cursor)
    assert count_requests(node, 4) == [full_read, 1, 1, full_read]


def test_a_list_is_forgotten_when_it_has_not_been_needed_for_a_while(build_node, monkeypatch):
    monkeypatch.setattr(peer_manifests, "UNUSED_PASSES", 2)
    node = build_node("a", "b")
    count_requests(node, 1)
    assert node.files.peers.version == 1
    for passes, known in [(2, {"b"}), (1, set())]:
        count_requests(node, passes, neighbours=())
        assert node.files.peer_champions.keys() == known


@pytest.mark.parametrize(("limit", "value"), [("SILENT_MAX", 1), ("OWN_NODE_LIMITS", ManifestLimits(9, 3, 10))])
def test_the_lists_of_the_latest_silent_nodes_are_kept_until_they_return(build_node, monkeypatch, limit, value):
    node = build_node("a", "b", "c")
    for name in "bc":
        node.peers[name].hold(fake_shard(1), fake_shard(2))
    count_requests(node, 1, {"b", "c"})
    monkeypatch.setattr(peer_manifests, limit, value)
    for silent, kept in [("b", {"b"}), ("bc", {"c"}), ("b", set())]:
        node.silent_nodes = dict.fromkeys(silent, "silent")
        count_requests(node, 1, {"b", "c"})
        assert node.files.peers.files_on_silent_nodes({"b", "c"}).keys() == kept


def test_files_are_found_by_kind_and_game(build_node, caplog):
    node = build_node("a", "b", RENTED)
    shard = fake_shard(1)
    for name in ("b", RENTED):
        node.peers[name].hold(fake_file("net", b"net"), fake_shard(1, game=OTHER_GAME), shard)
    peers = node.files.peers
    node.run(peers.refresh())
    assert peers.holders_by_digest("shard", GAME, among={"b"}) == {shard.sha256: [("b", shard.ref)]}
    assert peers.find_by_digest_prefix("shard", GAME, "") == (shard.ref, ("b", RENTED))
    assert peers.find_by_digest_prefix("net", GAME, shard.ref.stem) is None
    assert not caplog.messages
