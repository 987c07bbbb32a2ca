"""A member says of files what is not so: nobody deletes, skips or counts anything for that, and the log names it."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from managers.files.file_ref import FileRef
from managers.state.commands import ReportSelfplayCount
from p2p.exchange.replication import placement
from p2p.exchange.replication.placement import Holders
from p2p.exchange.replication.shard_replicator import REFUSED_PASSES
from ringrift_core.selfplay.shard_io import read_shard, write_shard_columns
from ringrift_core.selfplay.shard_manifest import PARTS_MAX, MergedSourceShard
from tests.e2e.programs.exchange_cluster import ExchangeCluster, ExchangeNode, only_replay, run
from tests.support.builders.cluster_state import training
from tests.support.builders.training_shards import games, shard
from tests.support.nodes.file_holder import GAME, write_fake_shard

GUEST = "guest.0023abcd"
OTHER = "guest.00abcdef"


@pytest.fixture(autouse=True)
def unsearched(monkeypatch):
    only_replay(monkeypatch)


def replacing(node: ExchangeNode, stems: Sequence[str], first: int = 20) -> str:
    """A shard of the node's own with some games, whose manifest says that it replaces these shards; its name."""
    made = read_shard(shard(node.folder.root / "aside", games(count=40)[first : first + len(stems)]))
    counts = made.manifest.counts
    rows = [counts.samples, *[0] * (len(stems) - 1)]
    parts = tuple(MergedSourceShard(stem, 1, row, 0) for stem, row in zip(stems, rows, strict=True))
    return write_shard_columns(node.folder.shards(GAME), made.columns, made.manifest.header, parts).stem


def real(node: ExchangeNode, number: int) -> str:
    """A shard of the node's own, of two real games."""
    return shard(node.folder.shards(GAME), games(count=40)[2 * number : 2 * number + 2], hour=-number).stem


def counted(node: ExchangeNode, world: ExchangeCluster) -> dict[str, int]:
    """The games that a node would report now, by their maker."""
    bodies = node.counter.decide_count_updates(world.mesh.state).commands
    return {body.node: body.count.games for body in bodies if isinstance(body, ReportSelfplayCount)}


async def rounds(world: ExchangeCluster, count: int = 3) -> None:
    """Some passes of all services that copy and delete shards."""
    for _ in range(count):
        await world.look()
        for node in world.nodes.values():
            await node.exchange.merger.run_pass()


@pytest.mark.parametrize("liar", ["n3", GUEST])
def test_shards_that_a_merged_one_names_without_having_their_games_stay(tmp_path: Path, caplog, liar: str):
    async def test(world: ExchangeCluster) -> None:
        stems = [real(world["n1"], number) for number in range(3)]
        await world.look()
        before = [world[name].shards() & set(stems) for name in ("n1", "n2")]
        assert before[0] == set(stems)
        merged = replacing(world[liar], stems)
        await rounds(world)
        assert [world[name].shards() & set(stems) for name in ("n1", "n2")] == before
        told = [it.getMessage() for it in caplog.records if merged in it.getMessage() and liar in it.getMessage()]
        assert any("is missing games" in it for it in told)

    run(tmp_path, test, ("n1", "n2", liar))


def test_a_merged_shard_cannot_hide_further_games_behind_its_checked_parts(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        first, second = real(world[GUEST], 0), real(world[GUEST], 1)
        whole = read_shard(shard(tmp_path / "aside", games(count=40)))
        parts = MergedSourceShard(first, 2, 0, 0), MergedSourceShard(second, 38, whole.manifest.counts.samples, 0)
        write_shard_columns(world[GUEST].folder.shards(GAME), whole.columns, whole.manifest.header, parts)
        await world.look()
        assert world["n1"].shards() == {first, second}

    run(tmp_path, test, ("n1", GUEST))


def test_a_text_that_calls_itself_a_merged_shard_of_others_is_not_even_kept(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        stems = [real(world["n1"], number) for number in range(2)]
        await world.look()
        manifest = write_fake_shard(world[GUEST].folder.shards(GAME), b"no games" * 14)
        parts = tuple(MergedSourceShard(stem, 1, 5, 0) for stem in stems)
        lie = replace(manifest, parts=parts)
        (world[GUEST].folder.shards(GAME) / f"{manifest.stem}.json").write_bytes(lie.to_json())
        await rounds(world)
        assert set(stems) <= world["n1"].shards()
        assert [manifest.stem in world[name].shards() for name in ("n1", "n2", GUEST)] == [False, False, True]

    run(tmp_path, test, ("n1", "n2", GUEST))


def test_games_of_a_guest_count_once_a_node_that_is_not_a_guest_has_replayed_them(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        await world.look()
        stems = {real(world[GUEST], number) for number in range(2)}
        assert counted(world["n1"], world) == counted(world["n2"], world) == {}
        await rounds(world, 2)
        told = [counted(world[name], world) for name in ("n1", "n2")]
        assert sorted(told, key=len) == [{}, {GUEST: 4}], "one of them counts them, the other one only has a copy"
        assert stems == world["n1"].shards() == world["n2"].shards()

        taker = "n1" if told[0] else "n2"
        for path in world[taker].folder.fetched_shards(GAME).iterdir():
            path.unlink()
        async with world.running("n1", "n2", GUEST):
            await rounds(world, 2)
            assert counted(world[taker], world) == {GUEST: 4}, "also after a restart, and if they come again"

    run(tmp_path, test, ("n1", "n2", GUEST))


def test_what_does_not_replay_is_neither_kept_nor_counted_nor_trained_on(tmp_path: Path, caplog):
    async def test(world: ExchangeCluster) -> None:
        await world.look()
        good = real(world[OTHER], 1)
        false = write_fake_shard(world[GUEST].folder.shards(GAME), b"9,000 games", hour=-1, rows=900_000).stem
        await rounds(world)
        job = world.mesh.cluster.job(world.mesh.cluster.enqueue(training(rows_made=900_000)))
        await world["n2"].exchange.inputs.fetch(job)
        assert world["n1"].shards() == world["n2"].shards() == {good}
        assert [it for name in ("n1", "n2") for it in counted(world[name], world).items()] == [(OTHER, 2)]
        told = [it.getMessage() for it in caplog.records if false in it.getMessage()]
        assert len(told) == 1
        assert GUEST in told[0]

    run(tmp_path, test, ("n1", "n2", GUEST, OTHER))


def test_a_guest_that_says_it_holds_everything_keeps_nobody_from_copying(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        stem = real(world["n1"], 1)
        await world.look("n2")
        for path in world["n2"].folder.fetched_shards(GAME).iterdir():
            path.unlink()
        shard(world[GUEST].folder.shards(GAME), games(count=40)[2:4], hour=-1)  # the same
        await world.look("n2")
        assert stem in world["n2"].shards()

    run(tmp_path, test, ("n1", "n2", GUEST))


def test_the_only_other_node_is_a_guest_and_takes_copies_but_its_refusal_stops_no_counting():
    home = placement.LiveNodes("home", frozenset({"home", GUEST}), spot=frozenset({GUEST}), guests=frozenset({GUEST}))
    sha256 = "a" * 64
    made = FileRef(kind="shard", game=GAME, sha256=sha256, size_bytes=1, chunks=sha256, at=0, own=True)
    assert placement.choose_copy_targets(made, [("home", made)], home) == ("home", GUEST)
    assert (home.is_fully_replicated(["home"]), home.is_durable(["home"]), home.is_durable([GUEST])) == (
        False,
        True,
        False,
    )


def test_a_guest_merges_its_shards_and_their_copies_go_once_their_games_were_found(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        await world.look()
        made = games(count=2 * PARTS_MAX + 2)
        for number in range(PARTS_MAX + 1):
            last = shard(world[GUEST].folder.shards(GAME), made[2 * number : 2 * number + 2], hour=number - 100).stem
        await rounds(world, 4)
        (merged,) = world[GUEST].shards() - {last}
        assert world["n1"].shards() == world["n2"].shards() == {merged, last}
        assert sorted([counted(world[name], world) for name in ("n1", "n2")], key=len) == [{}, {GUEST: len(made)}]

    run(tmp_path, test, ("n1", "n2", GUEST))


def test_games_that_a_guest_offers_to_several_nodes_or_has_from_others_count_once(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        await world.look()
        theirs, own = real(world["n1"], 1), real(world[GUEST], 2)
        await world.look("n1", "n2")
        stolen = shard(world[GUEST].folder.shards(GAME), games(count=40)[2:4], hour=-1)
        assert stolen.stem == theirs
        contents = await world[GUEST].exchange.catalogue.current_snapshot()
        for ref in contents.filter_refs("shard", GAME):
            for name in ("n1", "n2"):
                for day in range(5):  # whatever it says of them
                    await world[name].exchange.shards.accept_shard_offer(
                        ref.model_copy(update={"at": ref.at + day * 86_400}), GUEST
                    )
        found = [counted(world[name], world).get(GUEST, 0) for name in ("n1", "n2")]
        assert sum(found) == 2
        assert own in world["n1"].shards() | world["n2"].shards()

    run(tmp_path, test, ("n1", "n2", GUEST))


def test_what_one_guest_says_of_the_games_of_another_does_not_keep_them_from_counting(tmp_path: Path, monkeypatch):
    async def test(world: ExchangeCluster) -> None:
        await world.look()
        stem = real(world[OTHER], 1)
        for name in ("n1", "n2"):
            peers = world[name].exchange.peers
            monkeypatch.setattr(peers, "holders_by_digest", partial(lying, peers.holders_by_digest))
        for _ in range(REFUSED_PASSES + 3):
            await world.look("n1", "n2")
        assert stem in world["n1"].shards() & world["n2"].shards()
        assert [it for name in ("n1", "n2") for it in counted(world[name], world).items()] == [(OTHER, 2)]

    run(tmp_path, test, ("n1", "n2", GUEST, OTHER))


def lying(listed: Callable[..., Holders], *which: str, **_among: object) -> Holders:
    """What nodes list, and a guest that says something else of each shard."""
    return {
        sha256: sorted([(GUEST, places[0][1].model_copy(update={"rows": 9, "own": True})), *places], key=is_listed_last)
        for sha256, places in listed(*which).items()
    }


def is_listed_last(place: tuple[str, FileRef]) -> bool:
    return place[0] in {GUEST, OTHER}
