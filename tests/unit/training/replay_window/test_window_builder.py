"""The replay window: which shards count, which are refused and why, and that its digest names what is read."""

import json
import shutil
from datetime import timedelta
from pathlib import Path

import numpy as np
import pytest

from ringrift_core.errors import StorageError
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.spec import TrainingSpec
from ringrift_core.players.names import HEURISTIC_V1_DIGEST, UNIFORM_DIGEST
from ringrift_core.selfplay.shard_io import read_shard
from ringrift_core.selfplay.shard_manifest import ShardPlayer
from ringrift_core.training.replay_window import window_builder as replay_window
from ringrift_core.training.replay_window import window_size
from ringrift_core.training.replay_window.shard_selector import ShardSelector
from ringrift_core.training.replay_window.window_builder import (
    GeneratedDataTotals,
    ReplayWindow,
    ShardReader,
    build_replay_window,
    read_window,
)
from ringrift_core.training.replay_window.window_size import replay_window_size
from tests.support.builders.played_games import edit_manifest, replace_shard_content, tamper_shard
from tests.support.builders.training_shards import (
    KEY,
    NOON,
    build_window,
    count_samples,
    games,
    shard,
    strip_policy_targets,
)

NET, OTHER = ShardPlayer("net", "cd" * 32), ShardPlayer("old net", "ef" * 32)


def files(window: ReplayWindow) -> list[str]:
    return [it.file_name for it in window.shards]


def reasons(window: ReplayWindow) -> dict[str, str]:
    return {it.file: it.reason for it in window.refused}


def test_the_window_grows_by_a_power_law():
    """By hand: 250,000 + 0.4 * (n^0.65 - 250,000^0.65) / (0.65 * 250,000^-0.35)."""
    assert [replay_window_size(n) for n in (0, 1, 249_999, 250_000)] == [0, 1, 249_999, 250_000]
    assert replay_window_size(1_000_000) == 474_967
    assert replay_window_size(10_000_000) == 1_788_252
    assert replay_window_size(100_000_000) == 7_654_480


def test_a_window_never_shrinks_when_rows_are_added():
    sizes = [replay_window_size(n) for n in range(0, 3_000_000, 1009)]
    assert sizes == sorted(sizes)
    assert all(size <= n for size, n in zip(sizes, range(0, 3_000_000, 1009), strict=True))


def test_only_the_newest_rows_count(tmp_path, monkeypatch):
    paths = [shard(tmp_path, games(count=8, seed=seed), hour=-seed) for seed in range(1, 6)]  # the first is the newest
    monkeypatch.setattr(window_size, "WINDOW_MIN", count_samples(paths[0]) + 1)
    monkeypatch.setattr(window_size, "WINDOW_SCALE", 0.0)
    window = build_window(tmp_path)
    assert files(window) == [paths[0].name, paths[1].name]  # one row more than the newest has
    assert window.newest_at == NOON - timedelta(hours=1)
    assert window.oldest_at == NOON - timedelta(hours=2)
    assert (window.sample_count, window.game_count) == (count_samples(*paths[:2]), 16)
    assert (window.rows_total, window.games_total) == (count_samples(*paths), 40)


def test_a_short_run_reads_the_whole_window_unless_its_spec_asks_for_the_recent_one(tmp_path, monkeypatch):
    paths = [shard(tmp_path, games(count=8, seed=seed), hour=-seed) for seed in range(1, 4)]
    monkeypatch.setattr(window_size, "RECENT_MIN", 1)

    def read(**fields):
        run = TrainingSpec(game=KEY, data=(tmp_path,), out=tmp_path, size="nano", seed=1, steps=1, batch=8, **fields)
        choice = ShardSelector.from_run(run)
        return files(build_replay_window(ShardReader((tmp_path,)), ConfigKey.parse(KEY), NOON, None, choice))

    assert read() == read(rows_made=count_samples(*paths)) == [it.name for it in paths]
    assert read(recent_window=True) == [paths[0].name]


def test_rows_of_the_heuristic_count_while_nets_have_made_few(tmp_path, monkeypatch):
    heuristic = ShardPlayer("heuristic-v1", HEURISTIC_V1_DIGEST)
    shard(tmp_path, games(seed=1), players=(heuristic, OTHER), hour=1)
    mine = shard(tmp_path, games(seed=2), players=(NET, OTHER))
    monkeypatch.setattr(replay_window, "NET_SAMPLES_MIN", count_samples(mine) + 1)
    assert len(files(build_window(tmp_path))) == 2
    monkeypatch.setattr(replay_window, "NET_SAMPLES_MIN", count_samples(mine))
    assert files(build_window(tmp_path)) == [mine.name]


def test_rows_of_the_heuristic_are_the_last_to_fill_a_window(tmp_path, monkeypatch):
    heuristic = ShardPlayer("heuristic-v1", HEURISTIC_V1_DIGEST)
    shards = [shard(tmp_path, games(count=8, seed=seed), players=(heuristic, OTHER), hour=seed) for seed in (1, 2)]
    mine = shard(tmp_path, games(count=8, seed=3), players=(NET, OTHER))
    monkeypatch.setattr(window_size, "WINDOW_MIN", count_samples(mine) + 1)
    monkeypatch.setattr(window_size, "WINDOW_SCALE", 0.0)
    assert files(build_window(tmp_path)) == [shards[1].name, mine.name]


def test_an_unfit_shard_is_replaced_by_the_next_one(tmp_path, monkeypatch):
    paths = [shard(tmp_path, games(count=8, seed=seed), hour=-seed) for seed in range(1, 7)]
    monkeypatch.setattr(window_size, "WINDOW_MIN", count_samples(*paths[:2]))
    monkeypatch.setattr(window_size, "WINDOW_SCALE", 0.0)
    assert files(build_window(tmp_path)) == [it.name for it in paths[:2]]
    paths[1].write_bytes(b"damaged")
    window = build_window(tmp_path)
    assert files(window) == [paths[0].name, paths[2].name]
    assert list(reasons(window)) == [paths[1].name]


def test_any_number_of_cores_commits_the_same_window(tmp_path):
    for number in range(8):
        shard(tmp_path, [*games(count=3, seed=number), *games(count=3, seed=number // 2)], hour=-number)
    damaged(tmp_path)
    store, key = ShardReader((tmp_path,)), ConfigKey.parse(KEY)
    windows = [build_replay_window(store, key, NOON, None, cores=cores) for cores in (1, 2, 20)]
    assert windows[0].refused
    assert any(it.duplicates for it in windows[0].shards)
    assert len({it.sha256 for it in windows}) == 1


def test_a_window_counts_what_was_made_elsewhere_or_deleted(tmp_path):
    """Games and evaluations as in the shards that were read; with a parent, only for what came after it."""
    heuristic = ShardPlayer("heuristic-v1", HEURISTIC_V1_DIGEST)
    first = shard(tmp_path, games(count=8, seed=1), hour=-1, players=(heuristic, OTHER))
    second = shard(tmp_path, games(count=8, seed=2), evaluations=50 * count_samples(first))
    rows, by_net = count_samples(first, second), count_samples(second)

    def commit(rows_made: int, *past: GeneratedDataTotals) -> ReplayWindow:
        return build_replay_window(
            ShardReader((tmp_path,)), ConfigKey.parse(KEY), NOON, None, ShardSelector(rows_made), *past
        )

    here = commit(rows)
    assert (here.rows_total, here.games_total, here.evaluations_total) == (rows, 16, 50 * count_samples(first))
    assert commit(rows, GeneratedDataTotals(rows, 7)).evaluations_total == here.evaluations_total, "everything was read"
    more = commit(10 * rows)
    assert (more.rows_total, more.games_total) == (10 * rows, 160)
    assert more.evaluations_total == 10 * rows * here.evaluations_total // by_net
    later = commit(10 * rows, GeneratedDataTotals(9 * rows, 1000))
    assert later.evaluations_total == 1000 + rows * here.evaluations_total // by_net
    assert commit(10 * rows, GeneratedDataTotals(11 * rows, 1000)).evaluations_total == more.evaluations_total, (
        "from elsewhere"
    )


def test_other_configurations_are_passed_over(tmp_path):
    mine, _ = shard(tmp_path), shard(tmp_path, games("hex8_3p", 4), key="hex8_3p")
    window = build_window(tmp_path)
    assert (files(window), window.refused) == ([mine.name], ())
    assert build_window(tmp_path, key="hex8_3p").config_key == "hex8_3p"


def lopsided(folder: Path) -> Path:
    """Fifty games that agent 1 wins."""
    won = [game for seed in (1, 2, 3) for game in games(count=40, seed=seed) if game.ending.winner == 1]
    return shard(folder, won[:50])


def one_hot(folder: Path) -> Path:
    path = shard(folder.with_name("whole"))
    policy = read_shard(path).columns.policy
    return tamper_shard(folder, path, policy=np.where(policy == 255, policy, 0).astype(np.uint8))


def foreign(folder: Path) -> Path:
    return edit_manifest(shard(folder), lambda form: form.update(rules_digest="0" * 64))


def without_targets(folder: Path) -> Path:
    return shard(folder, [strip_policy_targets(game) for game in games(count=8)])


def with_other_winners(folder: Path) -> Path:
    """Sound as arrays, but its games do not end as it says."""
    path = shard(folder.with_name("whole"))
    return tamper_shard(folder, path, winners=3 - read_shard(path).columns.winners)


def damaged(folder: Path) -> Path:
    path = shard(folder)
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)
    return path


def truncated(folder: Path) -> Path:
    path = shard(folder)
    path.write_bytes(path.read_bytes()[:-1])
    return path


def missing(folder: Path) -> Path:
    path = shard(folder)
    path.unlink()
    return path


def no_archive(folder: Path) -> Path:
    path = replace_shard_content(shard(folder), b"no archive at all")
    form = json.loads(path.with_suffix(".json").read_text())
    named = path.with_name(f"{form['blob']['sha256'][:16]}.npz")
    for ending in (".npz", ".json"):
        path.with_suffix(ending).rename(named.with_suffix(ending))
    return named


def unreadable(folder: Path) -> Path:
    path = shard(folder)
    path.with_suffix(".json").write_text('{"schema": "ringrift.shard"')
    return path


def misnamed(folder: Path) -> Path:
    path = shard(folder)
    for ending in (".npz", ".json"):
        path.with_suffix(ending).rename(folder / f"copy{ending}")
    return folder / "copy.npz"


def duplicate(folder: Path) -> Path:
    return shard(folder, games(count=12, seed=9), hour=-30, host="another")  # of the sound shard


BAD = {
    lopsided: "agent 1 wins 50 of 50 games",
    one_hot: "its selfplay seems broken: only 0.2% of its policy targets cover more than one decision",
    foreign: "played under rules 0000000000000000",
    without_targets: "none of its rows has a policy target",
    with_other_winners: "game 0 does not replay: winner",
    damaged: "damaged: its digest does not match its manifest",
    truncated: "truncated: ",
    missing: "this file does not exist",
    no_archive: "damaged: BadZipFile",
    unreadable: "manifest: not JSON",
    misnamed: "its name does not match its content",
    duplicate: "all its games are also in newer shards",
}


@pytest.mark.parametrize("make", BAD, ids=lambda make: make.__name__)
def test_an_unfit_shard_is_refused_with_the_reason(tmp_path, make):
    sound = games(count=12, seed=9)
    if make is duplicate:  # the same games in a file with other bytes
        sound = (*sound, games(count=1, seed=8)[0])
    good = shard(tmp_path / "data", sound)
    bad = make(tmp_path / "data")
    window = build_window(tmp_path / "data")
    assert files(window) == [good.name]
    assert list(reasons(window)) == [bad.name]
    assert reasons(window)[bad.name].startswith(BAD[make])
    assert (window.rows_total, window.games_total) == (count_samples(good), len(sound))


@pytest.mark.parametrize("make", [make for make in BAD if make is not duplicate], ids=lambda make: make.__name__)
def test_nothing_but_unfit_shards_is_an_error_that_says_why(tmp_path, make):
    make(tmp_path / "data")
    with pytest.raises(StorageError, match=KEY) as raised:
        build_window(tmp_path / "data")
    assert BAD[make] in str(raised.value)


def test_a_shard_with_some_fit_signs_is_fit(tmp_path):
    """The bounds of the quality signs, from the other side."""
    mixed = [game for seed in (1, 2, 3) for game in games(count=40, seed=seed)]
    won = [game for game in mixed if game.ending.winner == 1][:44]
    lost = [game for game in mixed if game.ending.winner == 2][:6]
    path = shard(tmp_path, [*won, *lost])
    assert files(build_window(tmp_path)) == [path.name]


def test_games_of_newer_shards_are_named_as_duplicates(tmp_path):
    few, more = games(count=4, seed=2), games(count=6, seed=3)
    newer = shard(tmp_path, few, hour=2)
    older = shard(tmp_path, [more[0], few[1], more[2], few[3], more[2]], hour=1)
    window = build_window(tmp_path)
    assert files(window) == [newer.name, older.name]
    assert [it.duplicates for it in window.shards] == [(), (1, 3, 4)]


def test_games_of_shards_outside_the_window_are_no_duplicates(tmp_path):
    refused = damaged(tmp_path)
    again = shard(tmp_path, [*games(), games(seed=2)[0]], hour=-1)
    window = build_window(tmp_path)
    assert (files(window), window.shards[0].duplicates) == ([again.name], ())
    assert list(reasons(window)) == [refused.name]


@pytest.mark.parametrize("make", [None, lambda folder: shard(folder, games("hex8_3p", 4), key="hex8_3p")])
def test_a_folder_without_shards_is_an_error_that_says_what_to_do(tmp_path, make):
    (tmp_path / "data").mkdir()
    if make is not None:
        make(tmp_path / "data")
    with pytest.raises(
        StorageError, match=f"no rows of {KEY} to train on in .*data; create some with `ringrift selfpl"
    ):
        build_window(tmp_path / "data")


def test_a_missing_folder_is_said(tmp_path):
    with pytest.raises(StorageError, match="nowhere: cannot be listed: No such file"):
        build_window(tmp_path / "nowhere")


def test_stale_data_is_refused_unless_asked_for(tmp_path):
    shard(tmp_path)
    store, key, later = ShardReader((tmp_path,)), ConfigKey.parse(KEY), NOON + timedelta(hours=48, seconds=1)
    with pytest.raises(
        StorageError, match="the newest shard of hex8_2p is 48 hours old \\(limit: 48\\): play new games"
    ):
        build_replay_window(store, key, later, timedelta(hours=48))
    assert (
        build_replay_window(store, key, later, timedelta(hours=49)).game_count
        == build_replay_window(store, key, later, None).game_count
    )


def test_a_refused_shard_does_not_make_old_data_fresh(tmp_path):
    edit_manifest(damaged(tmp_path), lambda form: form.update(created_at="2026-02-10T12:00:00Z"))
    shard(tmp_path, games(seed=2))
    with pytest.raises(StorageError, match="the newest shard of hex8_2p is 240 hours old"):
        build_replay_window(
            ShardReader((tmp_path,)), ConfigKey.parse(KEY), NOON + timedelta(days=10), timedelta(hours=48)
        )
    assert build_window(tmp_path).newest_at == NOON


def test_evaluations_of_nets_are_counted_and_those_of_rules_of_thumb_are_not(tmp_path):
    heuristic, uniform = ShardPlayer("heuristic-v1", HEURISTIC_V1_DIGEST), ShardPlayer("uniform", UNIFORM_DIGEST)
    tables = {1: (NET, OTHER), 20: (heuristic, OTHER), 300: (uniform, NET), 4000: (OTHER, heuristic)}
    for hour, (evaluations, players) in enumerate(tables.items()):
        played = games(count=8, seed=hour + 1)
        shard(tmp_path, played, hour=hour, players=players, evaluations=evaluations)
    window = build_window(tmp_path)
    assert window.evaluations_total == 4001
    assert [it.searched_by_net for it in window.shards] == [True, False, False, True]  # the newest first


def test_the_digest_depends_on_the_shards_only(tmp_path):
    """Not on the folders' names and order, nor on which of them has a shard; on what was refused it does."""
    first, second = tmp_path / "a", tmp_path / "b"
    for seed, folder in ((1, first), (2, second), (3, second), (4, first)):
        shard(folder, games(count=8, seed=seed), hour=seed)
    damaged(second)
    foreign(first).with_suffix(".npz").unlink()
    (second / f"{'0' * 16}.json").write_text("{")
    one = build_window(first, second)
    assert len(one.refused) == 3
    assert build_window(second, first).sha256 == one.sha256
    moved = tmp_path / "elsewhere"
    shutil.copytree(second, moved)
    shutil.copytree(first, moved, dirs_exist_ok=True, ignore=lambda _folder, names: set(names) & set(files(one)))
    assert build_window(moved, first, second).shards == one.shards
    for path in first.iterdir():
        if not (moved / path.name).exists():
            shutil.copy(path, moved)
    assert {it.reason for it in build_window(moved).refused} <= {it.reason for it in one.refused}
    assert build_window(moved).shards == one.shards


def test_copies_of_a_shard_count_once_and_a_sound_one_is_read(tmp_path):
    """A copy that another host wrote, with another date; the first folder's copy is damaged."""
    shard(tmp_path / "b", hour=-3, host="there")
    spoiled = damaged(tmp_path / "a")
    window, turned = build_window(tmp_path / "a", tmp_path / "b"), build_window(tmp_path / "b", tmp_path / "a")
    assert (files(window), window.refused) == ([spoiled.name], ())
    assert window.newest_at == NOON - timedelta(hours=3)
    assert window.sha256 == turned.sha256
    assert len(ShardReader((tmp_path / "a", tmp_path / "b")).read(window.shards[0])) == window.game_count


def test_a_window_is_read_as_it_was_written(tmp_path):
    shard(tmp_path, hour=-1)
    shard(tmp_path, [*games(count=4), games(seed=2)[0]], hour=-2)
    damaged(tmp_path)
    window = build_window(tmp_path)
    (tmp_path / "w.json").write_bytes(window.to_json())
    again = read_window(tmp_path / "w.json")
    assert again == window
    assert again.sha256 == window.sha256


def garbage(window: ReplayWindow) -> dict[str, str]:
    form = json.loads(window.to_json())
    entry = form["shards"][0]
    entries: dict[str, dict[str, object]] = {
        "no_games": {"games": 0},
        "no_samples": {"samples": 0},
        "many_games": {"games": 10**9},
        "duplicate": {"duplicates": [entry["games"]]},
        "negative": {"duplicates": [-1]},
        "digest": {"sha256": "../../x"},
        "text": {"samples": "12"},
    }
    spoiled: dict[str, dict[str, object]] = {
        "form": {"form": "ringrift.window/3"},
        "no_shards": {"shards": []},
        "unknown": {"x": 1},
        "large": {"rows_total": 10**400},
        "date": {"newest_at": "yesterday"},
        "twice": {"shards": [entry, entry]},
        **{name: {"shards": [{**entry, **change}]} for name, change in entries.items()},
    }
    texts = {"empty": "", "list": "[]", "null": "null", "deep": "[" * 100_000, "half": json.dumps(form)[:-1]}
    return texts | {name: json.dumps({**form, **change}) for name, change in spoiled.items()}


def test_what_is_no_window_is_refused(tmp_path):
    shard(tmp_path)
    window, path = build_window(tmp_path), tmp_path / "window.json"
    for name, text in garbage(window).items():
        path.write_text(text)
        with pytest.raises(StorageError, match=r"window\.json: not a valid window"):
            print(name, read_window(path))  # which one was taken, if any
    path.write_bytes(b"\xff\x00" + window.to_json())
    with pytest.raises(StorageError, match="not a valid window"):
        read_window(path)
    with pytest.raises(StorageError, match="this file does not exist"):
        read_window(tmp_path / "nowhere.json")


def test_a_window_carries_the_rules_it_was_made_by(tmp_path):
    shard(tmp_path)
    assert build_window(tmp_path).rules_digest == Game.RULES_DIGEST


def test_the_next_window_replays_only_its_new_shards(tmp_path, monkeypatch):
    monkeypatch.setenv("RINGRIFT_CACHE_DIR", str(tmp_path / "cache"))
    shard(tmp_path, games(count=8, seed=1))
    build_window(tmp_path)
    new_shard = shard(tmp_path, games(count=8, seed=2))

    def refuse(_replayer):
        raise StorageError("replayed")

    monkeypatch.setattr("ringrift_core.selfplay.shard_replay.ShardReplayer.check_all_games", refuse)
    for _ in range(2):  # a shard that has failed is not remembered
        assert reasons(build_window(tmp_path)) == {new_shard.name: "replayed"}
