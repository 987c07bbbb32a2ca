"""Slow and faulty holders neither delay a download nor get a wrong file installed."""

import json
import shutil
from dataclasses import replace

import pytest

from p2p.exchange.manifests import NET_CHUNK_BYTES, ChunkDigestList
from p2p.exchange.transfer.bandwidth import YIELD_S
from p2p.exchange.transfer.blob_server import NOT_HERE_YET
from p2p.exchange.transfer.chain_download import EPHEMERAL_SILENCE_S, STARVED_S
from p2p.exchange.transfer.chain_planner import ChainParentResponse
from p2p.exchange.transfer.fetcher import HOLDER_LIMITS, OTHERS_S, FileFetcher
from p2p.exchange.transfer.parallel_download import DownloadTimeouts, FetchError
from p2p.exchange.transfer.partial_downloads import LINGER_S
from ringrift_core.errors import StorageError
from ringrift_core.game.rules_digest import RULES_DIGEST
from tests.support.builders.cluster_state import GAME, A, B
from tests.support.nodes.exchange_node import digests, fake_file, fake_shard, refusal, sha256, write_file

NET = fake_file("net", b"a" * NET_CHUNK_BYTES + b"b" * NET_CHUNK_BYTES + b"c")
SMALL = fake_file("weights", b"weights")
SHARD = fake_shard(1)
PARENT = f"POST /blobs/{NET.sha256}/parent"


@pytest.fixture
def node(build_node):
    return build_node("a")


def fetch(node, file, holders, **options):
    path = node.run(node.files.fetcher.fetch(file.sha256, file.ref.kind, GAME, holders, **options))
    assert path.read_bytes() == file.content


def plan_chain(node, *parents):
    """Let b, which has the net, name the first parent that is not lost."""

    def assign(body):
        lost = json.loads(body)["lost"]
        return ChainParentResponse(parent=next((parent for parent in parents if parent not in lost), None))

    node.peers["b"].routes[PARENT] = assign
    for name in ("b", *parents):
        node.peers[name].hold(NET)


def senders(node):
    return node.files.fetcher.receipts[NET.sha256].bytes_from


def test_the_error_says_what_was_wrong_with_each_holder(node):
    route = f"GET /blobs/{SMALL.sha256}"
    node.peers["b"].routes[f"{route}/chunks"] = b"garbage"
    node.peers["c"].routes[f"{route}/chunks"] = ChunkDigestList(size_bytes=1, chunks=(A, B))
    node.peers["d"].blobs[SMALL.sha256] = b"another file"
    node.peers["e"].delay_s = 20
    node.peers["f"].is_down = True
    for name, content in [("g", b"damaged"), ("h", b"")]:
        node.peers[name].hold(SMALL)
        node.peers[name].routes[route] = content
    with pytest.raises(FetchError) as failure:
        fetch(node, SMALL, "bcdefgh")
    for reason in (
        "b: sent no chunk list",
        "c: its chunk list does not match",
        "digests that do not match the file",
        "e: timed out",
        "is down",
        "chunk 0 does not match",
        "sent 0 of 1 chunks",
    ):
        assert reason in str(failure.value)
    assert node.loop.time() == OTHERS_S
    assert not list(node.folder.incoming.iterdir())
    assert node.files.fetcher.incoming.get(SMALL.sha256) is None


def test_only_a_failure_other_than_a_missing_file_is_a_warning(node, caplog):
    node.peers["c"].routes[f"GET /blobs/{SMALL.sha256}/chunks"] = refusal(503)
    with pytest.raises(FetchError):
        fetch(node, SMALL, "bc")
    (warning,) = caplog.messages
    assert "no longer asking c" in warning


def test_the_chunk_list_that_was_advertised_beats_the_majority(node):
    node.peers["b"].hold(SMALL)
    for name in "cd":
        node.peers[name].blobs[SMALL.sha256] = b"another file"
    fetch(node, SMALL, "cdb", ref=SMALL.listed(size_bytes=5 << 20).ref)
    assert not node.peers["c"].ranges


def test_a_slow_holder_delays_a_shard_only_briefly(node):
    for name in "bc":
        node.peers[name].hold(SHARD)
    node.peers["b"].delay_s = 15
    with pytest.raises(FetchError, match="no node lists"):
        fetch(node, SHARD, "bc")
    fetch(node, SHARD, "bc", ref=SHARD.ref)
    assert node.loop.time() == OTHERS_S


def test_a_shard_under_other_rules_and_a_result_of_another_game_are_discarded(node):
    manifest = SHARD.manifest.replace(RULES_DIGEST.encode(), A.encode())
    shard = replace(SHARD, manifest=manifest).listed(manifest=sha256(manifest))
    match = fake_file("match", b"square8_2p match")
    node.peers["b"].hold(shard, match)
    for file, reason in [(shard, "played under rules"), (match, "it belongs to square8_2p")]:
        with pytest.raises(FetchError, match=reason):
            fetch(node, file, "b", ref=file.ref)
    assert not list(node.folder.incoming.iterdir())


def test_a_net_that_the_importer_refuses_leaves_nothing_behind(node):
    async def refuse(*_):
        raise StorageError("not a net")

    node.files.fetcher = FileFetcher(node.files.calls, node.files.catalogue, refuse)
    node.peers["b"].hold(SMALL)
    with pytest.raises(FetchError, match="discarded: not a net"):
        fetch(node, SMALL.listed(kind="net"), "b")
    assert not list(node.folder.incoming_nets.iterdir())


def test_a_disk_error_during_a_download_is_not_blamed_on_the_holder(node):
    async def remove_file(_size):
        shutil.rmtree(node.folder.incoming)

    node.peers["b"].hold(SMALL)
    with pytest.raises(StorageError, match="cannot be written"):
        fetch(node, SMALL, "b", throttle=remove_file)


def test_a_download_needs_twice_its_size_less_what_is_here(node):
    node.peers["b"].hold(SMALL)
    node.free_bytes = 13
    with pytest.raises(StorageError, match="free some space"):
        fetch(node, SMALL, "b")
    write_file(node.folder.incoming / f"{SMALL.sha256}.part", b"longer than the file")
    fetch(node, SMALL, "b")


def test_a_parent_sends_only_the_missing_chunks_and_the_net_can_be_relayed_for_a_while(node):
    write_file(node.folder.incoming_nets / f"{NET.sha256}.part", bytes(NET_CHUNK_BYTES) + b"b" * NET_CHUNK_BYTES)
    plan_chain(node, "down", "refusing", "c")
    node.peers["down"].is_down = True
    node.peers["refusing"].blobs.clear()
    node.peers["c"].chunk_delay_s = STARVED_S + 1
    fetch(node, NET, "b", strategy="ephemeral")
    assert node.peers["c"].ranges == [(0, NET_CHUNK_BYTES), (2 * NET_CHUNK_BYTES, len(NET.content))]
    assert node.peers["c"].range_limits["timeout_s"] == HOLDER_LIMITS.range_timeout_s(1)
    assert senders(node) == {"c": NET_CHUNK_BYTES + 1}
    assert not list(node.folder.incoming_nets.iterdir())
    assert node.files.models.download_progress(NET.sha256).share == 1
    node.advance(LINGER_S + 1)
    assert node.files.fetcher.incoming.get(NET.sha256) is None


@pytest.mark.parametrize(("strategy", "waited_s"), [("hybrid", STARVED_S), ("ephemeral", EPHEMERAL_SILENCE_S)])
def test_a_starving_chain_is_left_for_the_holders(node, strategy, waited_s):
    plan_chain(node, "c")
    node.peers["c"].routes[f"GET /blobs/{NET.sha256}"] = refusal(503, NOT_HERE_YET)
    node.peers["c"].delay_s = STARVED_S / 3
    node.advance(100)
    fetch(node, NET, "b", strategy=strategy)
    assert node.loop.time() == 100 + waited_s
    assert node.peers["c"].range_limits["wait_s"] < node.peers["c"].range_limits["silence_s"]
    assert node.peers["b"].ranges == [(0, len(NET.content))]


def test_other_files_give_way_to_a_net(node):
    node.peers["b"].hold(NET)
    node.peers["b"].chunk_delay_s = 10
    node.peers["c"].hold(SMALL)
    node.start(node.files.fetcher.fetch(NET.sha256, "net", GAME, "b"))
    fetch(node, SMALL, "c")
    assert node.loop.time() == pytest.approx(YIELD_S, abs=0.01)


def test_the_time_limit_of_a_range_grows_with_its_size():
    assert DownloadTimeouts(start_s=10, min_bytes_s=1000).range_timeout_s(5000) == 15


def test_a_waiting_holder_takes_over_when_the_busy_ones_fail(node):
    for name in "bc":
        node.peers[name].delay_s = 1
    node.peers["d"].hold(SMALL)
    fetch(node, SMALL, "bcd", ref=SMALL.ref)
    assert node.loop.time() == 1


def test_an_interrupted_download_is_kept_and_continued(node):
    node.peers["b"].hold(NET)
    node.peers["b"].routes[f"GET /blobs/{NET.sha256}"] = NET.content[:-1]
    with pytest.raises(FetchError, match="sent 2 of 3 chunks"):
        fetch(node, NET, "b")
    node.peers["b"].routes.clear()
    fetch(node, NET, "b")
    assert senders(node) == {"b": 1}
    assert node.peers["b"].range_limits["timeout_s"] == HOLDER_LIMITS.range_timeout_s(1)


def test_a_shard_needs_its_manifest_even_if_only_a_slow_holder_has_it(node):
    write_file(node.folder.fetched_shards(GAME) / f"{SHARD.ref.stem}.npz", SHARD.content)
    with pytest.raises(FetchError, match="none of b, c has"):
        fetch(node, SHARD, "bc", ref=SHARD.ref)
    node.peers["b"].hold(SHARD)
    node.peers["b"].delay_s = 15
    fetch(node, SHARD, "bc", ref=SHARD.ref)
    assert node.stored_shards() == digests(SHARD)
