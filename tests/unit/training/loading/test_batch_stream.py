"""The order of rows: a function of window and seed, resumed from anywhere, without the games kept for validation."""

from itertools import islice
from pathlib import Path

import numpy as np
import pytest

from ringrift_core.errors import StorageError
from ringrift_core.players.names import HEURISTIC_V1_DIGEST
from ringrift_core.selfplay.shard_io import Shard, read_shard
from ringrift_core.selfplay.shard_manifest import ShardPlayer
from ringrift_core.training.loading import batch_stream as module
from ringrift_core.training.loading.batch_stream import (
    REPEATS_MAX,
    VALIDATION_PARTS,
    StreamCursor,
    TrainingSamples,
    draw_weighted_indices,
    sampling_weights,
    td_value_targets,
    win_within_rounds_targets,
)
from ringrift_core.training.loading.window_cache import WindowCache, count_array_bytes
from ringrift_core.training.replay_window.window_builder import ShardReader
from tests.support.builders.training_shards import all_samples, build_stream, games, shard

FIELDS = ("states", "policy", "value", "ownership", "score", "surprise", "position")


@pytest.fixture
def data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Three shards, cut into segments of about 80 rows, about three of them in a block."""
    monkeypatch.setattr(module, "SEGMENT_SAMPLES", 80)
    monkeypatch.setattr(module, "BLOCK_CELLS", 61 * 240)
    for seed in (1, 2, 3):
        shard(tmp_path / "data", games(count=16, seed=seed), hour=seed)
    return tmp_path / "data"


def assert_same(one: TrainingSamples, other: TrainingSamples) -> None:
    for name in FIELDS:
        np.testing.assert_array_equal(getattr(one, name), getattr(other, name))
    np.testing.assert_array_equal(one.legal.ids, other.legal.ids)
    np.testing.assert_array_equal(one.legal.offsets, other.legal.offsets)


def order_of(rows: TrainingSamples) -> list[int]:
    return [int(number) for number in rows.position]


def kept_for_validation(*paths: Path) -> set[str]:
    ids = [game for path in paths for game in read_shard(path).game_ids()]
    return {game for game in ids if int(game, 16) % VALIDATION_PARTS == 0}


def test_the_same_window_and_seed_give_the_same_batches(data):
    for one, other in islice(zip(build_stream(data).batches(), build_stream(data).batches(), strict=True), 50):
        assert_same(one, other)
        assert len(one) == 32
        assert one.legal.is_valid()


def test_another_seed_gives_another_order(data):
    first, second = (next(build_stream(data, seed=seed).batches()) for seed in (5, 6))
    assert order_of(first) != order_of(second)


def test_another_pass_has_another_order(data):
    stream = build_stream(data)
    orders: dict[int, list[int]] = {}
    for rows in stream.batches():
        if stream.cursor.epoch == 2:
            break
        orders.setdefault(stream.cursor.epoch, []).extend(order_of(rows))
    assert orders[0] != orders[1]
    assert len(set(orders[0]) & set(orders[1])) > len(set(orders[0])) / 2


def test_a_stream_goes_on_from_any_cursor(data):
    straight = build_stream(data)
    cursors, batches = [straight.cursor], []
    for rows in islice(straight.batches(), 60):
        batches.append(rows)
        cursors.append(straight.cursor)
    assert straight.cursor.epoch >= 1  # passes, blocks and batches have all been gone through
    assert any(cursor.block > 0 for cursor in cursors)
    for start in (*range(0, 60, 7), 59):
        resumed = build_stream(data, cursor=cursors[start])
        for expected, found in zip(batches[start : start + 3], resumed.batches(), strict=False):
            assert_same(found, expected)


def test_every_row_for_training_is_drawn_as_often_as_it_weighs(data):
    """Over many passes; the last rows of a block that fill no batch are left out."""
    rows = all_samples(data)
    weights = sampling_weights(rows)
    rng = np.random.default_rng(1)
    times = np.zeros(len(rows))
    for _ in range(400):
        times += np.bincount(draw_weighted_indices(rows, rng), minlength=len(rows))
    assert np.abs(times / 400 - weights).max() < 0.15
    assert np.corrcoef(times, weights)[0, 1] > 0.99


def test_weights_follow_surprise_up_to_a_bound(data):
    rows = all_samples(data).select(np.arange(5))
    chosen = TrainingSamples(
        *(rows.states, rows.legal, rows.policy, rows.value, rows.ownership, rows.score, rows.finish),
        surprise=np.array([0, 0.5, 1, 1.5, 2], np.float32),
        position=np.arange(5),
    )
    np.testing.assert_allclose(sampling_weights(chosen), [0.5, 0.75, 1, 1.25, 1.5])
    chosen.surprise[:] = [0, 0, 0, 0, 100]
    np.testing.assert_allclose(sampling_weights(chosen), [0.5, 0.5, 0.5, 0.5, 3.0])
    chosen.surprise[:] = 0
    np.testing.assert_allclose(sampling_weights(chosen), 1)
    large = chosen.select(np.repeat(np.arange(5), 20))
    large.position[:] = np.arange(100)
    large.surprise[3] = 60_000
    assert sampling_weights(large).max() == 4.0


def test_positions_that_repeat_count_no_more_than_a_few_times(data):
    row = all_samples(data).select(np.zeros(100, np.int64))
    assert sampling_weights(row).sum() == pytest.approx(REPEATS_MAX)
    assert sampling_weights(row.select(np.arange(REPEATS_MAX))).sum() == pytest.approx(REPEATS_MAX)
    assert len(draw_weighted_indices(row.select(np.zeros(0, np.int64)), np.random.default_rng(1))) == 0


def test_equal_positions_have_equal_numbers_and_others_do_not(data):
    rows = all_samples(data)
    states = {state.tobytes() for state in rows.states}
    assert len(states) == len(set(order_of(rows)))
    starts = all_rows_of_starts(data)
    assert len(set(starts)) < len(starts)  # every game begins with the same position


def all_rows_of_starts(data: Path) -> list[int]:
    stream = build_stream(data)
    found = []
    for segment in stream._segments:
        samples = stream.store.read(segment.shard).samples(segment.first, segment.last)
        rows = module.add_training_targets(samples, 0.0)
        found += [number for number, choice in zip(order_of(rows), samples.row_of[:, 1], strict=True) if choice == 0]
    return found


def test_no_game_kept_for_validation_is_trained_on(data):
    paths = sorted(data.glob("*.npz"))
    stream = build_stream(data)
    expected: dict[bool, list[int]] = {True: [], False: []}
    kept = kept_for_validation(*paths)
    for path in paths:
        held = read_shard(path)
        samples, ids = held.samples(), held.game_ids()
        numbers = order_of(module.add_training_targets(samples, 0.0))
        for number, game in zip(numbers, samples.row_of[:, 0], strict=True):
            expected[ids[game] in kept].append(number)
    assert 0 < len(kept) < 10
    assert sorted(order_of(stream.validation_samples())) == sorted(expected[True])
    assert sorted(order_of(all_samples(data))) == sorted(expected[False])
    seen = {number for rows in islice(stream.batches(), 100) for number in order_of(rows)}
    assert seen <= set(expected[False])
    assert not seen & (set(expected[True]) - set(expected[False]))


def test_validation_takes_the_newest_games_first_and_no_more_than_it_needs(data, monkeypatch):
    monkeypatch.setattr(module, "VALIDATION_PARTS", 3)
    everything = order_of(build_stream(data).validation_samples())
    monkeypatch.setattr(module, "VALIDATION_SAMPLES", 1)
    some = order_of(build_stream(data).validation_samples())
    assert 0 < len(some) < len(everything)
    assert some == everything[: len(some)]


def test_duplicates_are_neither_trained_on_nor_validated_with(tmp_path):
    played = games(count=40)
    shard(tmp_path / "once", played)
    shard(tmp_path / "twice", played, hour=5)
    shard(tmp_path / "twice", [*played[:30], *games(count=4, seed=7)], hour=4)
    shard(tmp_path / "more", games(count=4, seed=7))
    assert [len(it.duplicates) for it in build_stream(tmp_path / "twice").window.shards] == [0, 30]
    once = order_of(all_samples(tmp_path / "once", tmp_path / "more"))
    assert sorted(order_of(all_samples(tmp_path / "twice"))) == sorted(once)
    once = order_of(build_stream(tmp_path / "once", tmp_path / "more").validation_samples())
    assert sorted(order_of(build_stream(tmp_path / "twice").validation_samples())) == sorted(once)


def test_root_values_of_nets_are_mixed_in_and_those_of_rules_of_thumb_are_not(tmp_path):
    played = games(count=6)
    thumb = (ShardPlayer("heuristic-v1", HEURISTIC_V1_DIGEST), ShardPlayer("net", "ab" * 32))
    net = (ShardPlayer("net", "ab" * 32), ShardPlayer("heuristic-v1", HEURISTIC_V1_DIGEST))
    path = shard(tmp_path / "thumb", played, players=thumb)
    shard(tmp_path / "net", played, players=net)
    samples = read_shard(path).samples()
    wins = all_samples(tmp_path / "thumb").value
    assert set(np.unique(wins)) == {0.0, 1.0}
    mixed = all_samples(tmp_path / "net").value  # with a share of 0.2
    assert len(samples) == len(mixed)  # none of these games is kept for validation
    np.testing.assert_allclose(mixed, td_value_targets(samples, 0.2), atol=1e-6)
    np.testing.assert_allclose(mixed.sum(1), 1, atol=1e-3)  # root values are float16


@pytest.mark.parametrize("key", ["hex8_2p", "square8_3p"])
def test_a_value_target_looks_at_what_the_search_finds_later(tmp_path, key):
    """Compared with the definition, row by row and from the end."""
    samples = read_shard(shard(tmp_path, games(key, 5), key=key)).samples()
    found, after = td_value_targets(samples, 0.25), {}
    for row in reversed(range(len(samples))):
        game, agents = samples.row_of[row, 0], samples.agents[row]
        later = after.get(game, dict(zip(agents, samples.win[row], strict=True)))
        after[game] = {
            agent: 0.25 * value + 0.75 * later[agent]
            for agent, value in zip(agents, samples.root_value[row], strict=True)
        }
        np.testing.assert_allclose(found[row], [after[game][agent] for agent in agents], atol=1e-5)
    assert len(after) == 5
    np.testing.assert_array_equal(td_value_targets(samples, 0.0), samples.win)
    np.testing.assert_allclose(td_value_targets(samples, 1.0), samples.root_value, atol=1e-6)


def test_root_values_as_float16_sum_to_one_with_four_seats(tmp_path):
    shard(tmp_path, games("hex8_4p", 4), key="hex8_4p")
    stream = build_stream(tmp_path, key="hex8_4p", root_share=1.0)
    values = stream._load_training_samples(stream._segments).value
    assert values.shape[1] == 4
    np.testing.assert_allclose(values.sum(1), 1, atol=2e-3)


def test_a_window_smaller_than_a_batch_is_an_error_that_says_so(tmp_path):
    shard(tmp_path, games(count=4))
    stream = build_stream(tmp_path, batch=4096)
    with pytest.raises(
        StorageError, match=rf"window's {stream.window.sample_count} rows.* do not fill a batch of 4096: play"
    ):
        next(stream.batches())


def test_a_window_of_doubles_and_openings_smaller_than_a_batch_is_an_error(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "REPEATS_MAX", 0)
    shard(tmp_path, games(count=4))
    with pytest.raises(StorageError, match="do not fill a batch"):
        next(build_stream(tmp_path, batch=2).batches())


def test_many_small_shards_fill_a_batch_that_none_of_them_fills(tmp_path, monkeypatch):
    """Blocks are as large as several batches, however few rows a shard has."""
    monkeypatch.setattr(module, "BLOCK_CELLS", 61)
    played = games(count=16)
    for number, game in enumerate(played):
        shard(tmp_path, [game], hour=number)
    stream = build_stream(tmp_path, batch=100)
    assert max(it.samples for it in stream.window.shards) < 100
    assert [len(rows) for rows in islice(stream.batches(), 5)] == [100] * 5


def test_a_block_is_bounded_whatever_the_window_holds(data):
    """BLOCK_CELLS allows 240 rows, three segments."""
    stream = build_stream(data)
    assert stream.blocks == stream.window.sample_count // 240 > 2
    blocks = [stream._block_segments(0, number) for number in range(stream.blocks)]
    assert max(map(len, blocks)) - min(map(len, blocks)) <= 1
    assert {(it.shard.file_name, it.first) for block in blocks for it in block} == {
        (it.shard.file_name, it.first) for it in stream._segments
    }


def test_a_block_and_the_validation_read_each_shard_once(data, monkeypatch):
    """A merged shard has hundreds of segments."""
    stream, read = build_stream(data, cache=WindowCache(0)), list[str]()
    one_by_one = [stream._load_training_samples([segment]) for segment in stream._segments]
    real = ShardReader.read
    monkeypatch.setattr(ShardReader, "read", lambda self, shard: read.append(shard.file_name) or real(self, shard))
    assert_same(stream._load_training_samples(stream._segments), module.concatenate_samples(one_by_one))
    assert sorted(read) == sorted(it.file_name for it in stream.window.shards)
    read.clear()
    stream.validation_samples()
    assert read == [it.file_name for it in stream.window.shards]


@pytest.mark.parametrize(
    ("window_share", "is_read_once", "is_replayed_once"), [(2, True, True), (0.9, True, False), (0.05, False, False)]
)
def test_a_window_is_read_and_replayed_once_as_far_as_the_cache_allows(
    data, monkeypatch, window_share, is_read_once, is_replayed_once
):
    """The samples are the same with any cache, over more than a pass."""
    expected = list(islice(build_stream(data, cache=WindowCache(0)).batches(), 40))
    cache = WindowCache(int(window_share * count_array_bytes(all_samples(data))))
    stream = build_stream(data, cache=cache)
    reads, replays = [], []
    read, replay = ShardReader.read, Shard.samples
    monkeypatch.setattr(ShardReader, "read", lambda *arguments: reads.append(1) or read(*arguments))
    monkeypatch.setattr(Shard, "samples", lambda *arguments: replays.append(1) or replay(*arguments))

    for one, other in zip(expected, stream.batches(), strict=False):
        assert_same(one, other)
    assert stream.cursor.epoch == 1
    assert (len(reads) == len(stream.window.shards)) == is_read_once
    assert (len(replays) == len(stream._segments)) == is_replayed_once
    assert 0 < sum(map(count_array_bytes, cache._values.values())) <= cache.size_bytes


def test_segments_cover_every_game_once(data):
    stream = build_stream(data)
    for it in stream.window.shards:
        mine = [segment for segment in stream._segments if segment.shard is it]
        numbers = [number for segment in mine for number in range(segment.first, segment.last)]
        assert numbers == list(range(it.games))
        assert len(mine) > 2


@pytest.mark.parametrize("spoil", ["vanished", "changed", "truncated", "replaced", "counts"])
def test_a_shard_that_is_not_what_the_window_names_is_an_error_with_its_name(tmp_path, spoil):
    path = shard(tmp_path / "data")
    stream = build_stream(tmp_path / "data")
    if spoil == "vanished":
        path.unlink()
    elif spoil == "changed":
        path.write_bytes(path.read_bytes()[:-1] + b"x")
    elif spoil == "truncated":
        path.write_bytes(path.read_bytes()[:100])
    elif spoil == "counts":
        named = stream.window.shards[0]
        shards = (named.model_copy(update={"games": named.games + 1}),)
        stream = module.SampleStream(stream.store, stream.window.model_copy(update={"shards": shards}), 32, 5, 0.2)
    else:
        other = shard(tmp_path / "other", games(seed=2))
        for ending in (".npz", ".json"):
            other.with_suffix(ending).rename(path.with_suffix(ending))
    with pytest.raises(StorageError, match=path.name):
        next(stream.batches())


def test_shards_may_lie_in_several_folders_and_move_between_them(tmp_path):
    one, two = tmp_path / "one", tmp_path / "two"
    path = shard(one, games(count=8), hour=1)
    shard(two, games(count=8, seed=2), hour=2)
    before = build_stream(one, two)
    expected = list(islice(before.batches(), 6))
    for ending in (".npz", ".json"):
        path.with_suffix(ending).rename(two / path.with_suffix(ending).name)
    after = module.SampleStream(ShardReader((two, one)), before.window, 32, 5, 0.2)
    for rows, found in zip(expected, after.batches(), strict=False):
        assert_same(rows, found)


def test_a_cursor_counts_passes_blocks_and_batches(data):
    stream = build_stream(data)
    assert stream.cursor == StreamCursor(0, 0, 0)
    next(stream.batches())
    assert stream.cursor == StreamCursor(0, 0, 1)


def test_taken_rows_keep_what_belongs_to_them(data):
    rows = all_samples(data)
    which = np.array([7, 3, 3, 0])
    taken = rows.select(which)
    assert taken.legal.is_valid()
    for place, row in enumerate(which):
        np.testing.assert_array_equal(taken.legal[place], rows.legal[row])
        first, last = taken.legal.offsets[place : place + 2]
        np.testing.assert_array_equal(
            taken.policy[first:last], rows.policy[rows.legal.offsets[row] : rows.legal.offsets[row + 1]]
        )
        np.testing.assert_array_equal(taken.states[place], rows.states[row])
    assert len(rows.select(np.zeros(0, np.int64))) == 0


def test_only_the_winner_has_finish_targets_and_only_in_the_last_rounds(data):
    samples = read_shard(next(data.rglob("*.npz"))).samples(0, 1)
    targets, winner = win_within_rounds_targets(samples), samples.win == 1
    assert not targets[~winner].any()
    by_turn = dict(zip(samples.turns_left.tolist(), targets[winner].tolist(), strict=True))
    assert by_turn == {left: [left < 2, left < 6] for left in by_turn}
    assert 0 <= min(by_turn) < 2
    assert max(by_turn) > 6
