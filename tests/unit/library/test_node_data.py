"""Scripts and commands see all games of a node: its own and those that it has fetched."""

import json
import shutil
from collections import Counter

import numpy as np
import pytest

import ringrift
from managers.machine.node_folder import NodeFolder
from ringrift_core.commands.shard_links import SNAPSHOT, hardlink_shards
from ringrift_core.commands.shard_statistics import describe_shards
from ringrift_core.selfplay.shard_io import read_shard
from ringrift_core.training.run_files.run_folder import WINDOW_FILE
from tests.support.builders.training_shards import build_window, count_samples, games, shard
from tests.support.system.cli_runner import run_cli

GAME = "square8_2p"  # not the commands' default


@pytest.fixture
def node(tmp_path):
    return NodeFolder(tmp_path / "node-1")


@pytest.fixture(autouse=True)
def shards(node):
    """The newer one first."""
    fetched = shard(node.fetched_shards(GAME), games(GAME)[10:], key=GAME, hour=1)
    return fetched, shard(node.shards(GAME), games(GAME)[:10], key=GAME)


def test_each_game_is_loaded_once_newest_first(node, shards):
    shard(node.shards(GAME), games(GAME)[5:15], key=GAME, hour=-1)
    samples, parts = ringrift.load_samples(node.root), [read_shard(path).samples() for path in shards]
    assert np.array_equal(samples.cells, np.concatenate([part.cells for part in parts]))
    assert np.array_equal(samples.legal[len(parts[0])], parts[1].legal[0])
    assert samples.legal.is_valid()
    assert set(samples.row_of[:, 0]) == set(range(24))
    batches = ringrift.iter_samples(node.root, max_games=17, batch_games=8)
    assert [len(set(batch.row_of[:, 0])) for batch in batches] == [8, 6, 3]


@pytest.mark.parametrize("index", [-1, slice(3, 9, 2), [7, 0, 7], slice(0)])
def test_samples_can_be_sliced_and_shuffled(node, index):
    samples = ringrift.load_samples(node.root, max_games=1)
    rows = np.atleast_1d(np.arange(len(samples))[index])
    part = samples[index]
    assert part.legal.is_valid()
    assert np.array_equal(part.cells, samples.cells[rows])
    policies = np.split(samples.policy, samples.legal.offsets[1:-1])
    assert part.policy.tolist() == [share for row in rows for share in policies[row]]
    assert [part.legal[i].tolist() for i in range(len(part))] == [samples.legal[row].tolist() for row in rows]


def test_a_net_plays_without_a_file_and_stays_trainable():
    net = ringrift.load_net("expert", GAME).train()
    match = ringrift.play_match([ringrift.create_player(net, sims=2), "random"], GAME, games=2)
    assert match.wins == (2, 0)
    assert net.training
    assert all(parameter.requires_grad for parameter in net.parameters())


def test_the_statistics_count_each_game_once_and_skip_a_damaged_shard(node, capsys):
    shard(node.shards(GAME), games(GAME)[5:15], key=GAME, hour=-1)
    shard(node.shards(GAME), games(GAME)[:2], key=GAME).write_bytes(b"")
    folders = [node.shards(GAME), node.fetched_shards(GAME)]
    report = json.loads(describe_shards(folders, as_json=True))[GAME]
    endings = [game.ending for game in games(GAME)]
    assert report["games"] == len(endings)
    assert report["wins_by_seat"] == [sum(ending.winner == seat for ending in endings) for seat in (1, 2)]
    assert report["endings"] == Counter(ending.reason for ending in endings)
    assert report["plies"]["max"] == max(ending.plies for ending in endings)
    assert report["distinct_openings"] == len({tuple(game.choices[:4]) for game in games(GAME)})
    assert "truncated" in capsys.readouterr().err
    assert "wins      seat 1 " in describe_shards(folders, as_json=False)


def test_games_that_are_merged_during_loading_are_not_lost(node, shards):
    expected, batches = count_samples(*shards), ringrift.iter_samples(node.root)
    first = next(batches)
    shutil.rmtree(node.shards(GAME))
    shard(node.shards(GAME), key=GAME)
    assert len(first) + sum(map(len, batches)) == expected


def test_a_damaged_shard_is_skipped_with_a_warning(node, shards):
    shards[0].write_bytes(b"")
    with pytest.warns(UserWarning, match=f"{shards[0].name}: truncated"):
        assert len(ringrift.load_samples(node.root)) == count_samples(shards[1])


def test_shard_commands_find_both_folders(node, shards):
    for command in ("ls", "check"):
        assert "shards=2 games=24" in run_cli("shards", command, "--data-dir", node.root).stdout
    assert "won by" in run_cli("shards", "show", shards[0].stem, 0, "--data-dir", node.root).stdout


def test_curve_finds_the_matches(node, tmp_path):
    ringrift.save_net(ringrift.new_net(GAME), tmp_path / "a.pth")
    run_cli(
        "tournament", f"--game={GAME}", f"--agents={tmp_path}/a.pth:0,random", "--games=2", "--out", node.results(GAME)
    )
    assert json.loads(run_cli("curve", "--data-dir", node.root, "--json").stdout)["games"] == 6  # with the heuristic


def test_training_uses_all_games_and_the_settings(node, shards, tmp_path):
    settings = "size=nano steps=2 batch_size=8 weight_decay=1e-3 ema_decay=0.5 max_age_hours=0 precision=fp32"
    options = [f"--set=training.{setting}" for setting in settings.split()]
    result = run_cli("train", "--data-dir", node.root, "--out", tmp_path / "run", "--json", *options)
    assert json.loads(result.stdout)["window"]["rows"] == count_samples(*shards)
    spec = json.loads((tmp_path / "run/run.json").read_text())["spec"]
    assert (spec["weight_decay"], spec["ema"], spec["batch"]) == (0.001, 0.5, 8)
    assert not (tmp_path / "run" / SNAPSHOT).exists()


def test_a_stopped_run_keeps_shards_that_the_node_deletes(node, shards, tmp_path):
    with hardlink_shards([path.parent for path in shards], tmp_path, print):
        (tmp_path / WINDOW_FILE).touch()
    shutil.rmtree(node.shards(GAME))
    with hardlink_shards([shards[0].parent], tmp_path, print) as folders:
        assert build_window(*folders, key=GAME).game_count == 24


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("train", "specify either"),
        ("shards ls . --data-dir node-1", "specify either"),
        ("shards ls --data-dir missing", "not the data folder"),
        ("curve --data-dir node-1", "no matches yet"),
        ("train --data-dir node-1 --game hex8_2p", f"only of {GAME}"),
        ("train --data-dir node-1 --set training.machines=2", "not a setting of a single training run"),
        ("train --data-dir node-1 --set training.steps=auto", "works only in a node"),
        ("train --data-dir node-1 --size nano --set training.weight_decay=7", "weight_decay"),
        (f"train node-1/data/shards --game {GAME}", "leaves out the games of other nodes"),
    ],
)
def test_mistakes_are_explained(tmp_path, monkeypatch, command, message):
    monkeypatch.chdir(tmp_path)
    result = run_cli(*command.split())
    assert result.returncode == 2
    assert message in result.stderr
