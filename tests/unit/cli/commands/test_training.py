"""Which games, folders and options `ringrift train`, `curve` and `shards` work with."""

from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A
from tests.unit.cli.harness import model_row, write_file

FOLDER = NodeFolder(Path("node"))


@pytest.fixture
def runs(stub):
    stub("ringrift_core.commands.train.usable_cores", 12)
    return stub("ringrift_core.commands.train.run_train_command", 0)


def store_games(*games):
    write_file(FOLDER.node_state)
    FOLDER.fetched.mkdir(exist_ok=True)
    for game in games:
        write_file(FOLDER.shards(game) / "shard.json")
        write_file(FOLDER.results(game) / "match.json")


def test_set_overrides_the_other_options_of_a_run(cli, runs, compiled):
    cli("train shards --processes 2")
    cli("train shards --steps 5 --set training.steps=7 --root-share 0 --threads 1")
    default, chosen = (run.options for run in runs)
    assert (default["data"], default["threads"], default["parent"]) == ((Path("shards"),), 3, None)
    assert not default.keys() & {"root_share", "net_version"}
    assert (chosen["steps"], chosen["root_share"], chosen["threads"]) == (7, 0, 1)
    assert compiled


def test_a_failed_run_fails_the_command(cli, stub):
    stub("ringrift_core.commands.train.run_train_command", 1)
    cli("train shards", 1)


@pytest.mark.parametrize("line", ["train", "curve results --data-dir node", "shards check"])
def test_exactly_one_source_of_games_is_required(cli, line):
    assert "either the folders to read" in cli(line, 2).stderr


def test_the_game_is_the_only_stored_one_or_the_only_one_that_is_still_trained(cli, node, runs):
    store_games(OTHER_GAME)
    cli("train --data-dir node")
    store_games("hex8_3p")
    node.train("hex8_3p", GAME)
    cli("train --data-dir node")
    cli(f"train --data-dir node --game {OTHER_GAME}")
    assert [run.options["game"] for run in runs] == [OTHER_GAME, "hex8_3p", OTHER_GAME]
    assert runs[0].options["data"][0].is_relative_to("runs/1"), "the node may delete its own shards meanwhile"

    node.train("hex8_3p", OTHER_GAME)
    assert "specify which game" in cli("train --data-dir node", 2).stderr


def test_the_parent_may_be_a_net_of_the_cluster(cli, node, runs):
    store_games(GAME)
    node.train(GAME, nets=[model_row(A, role="champion")])
    file = write_file(FOLDER.net(A))
    cli("train --data-dir node --parent champion")
    assert runs[0].options["parent"] == file.absolute()


def test_a_user_who_leaves_out_the_fetched_games_is_told(cli, runs):
    store_games(GAME)
    assert cli("train node/data/shards").stderr == ""
    FOLDER.fetched_shards(GAME).mkdir(parents=True)
    assert "leaves out the games of other nodes" in cli("train node/data/shards").stderr
    assert cli("train node/data/shards node/data/fetched").stderr == ""
    assert cli("train node/other").stderr == ""


def test_the_curve_of_a_node_is_that_of_its_trained_game(cli, node, patch_function):
    patch_function("ringrift_core.commands.learning_curve.show_learning_curve", lambda paths, *_, **__: paths[0])
    store_games(OTHER_GAME)
    assert cli("curve --data-dir node").stdout == f"{FOLDER.results(OTHER_GAME)}\n"
    store_games(GAME)
    node.train(GAME)
    assert cli("curve --data-dir node").stdout == f"{FOLDER.results(GAME)}\n"
    assert cli("curve --data-dir node --game Square8_2P").stdout == f"{FOLDER.results(OTHER_GAME)}\n"
    assert cli("curve matches").stdout == "matches\n"


def test_a_shard_is_found_by_its_name_in_any_folder_of_a_node(cli, patch_function, compiled):
    patch_function("ringrift_core.commands.inspect_shards.show_shard", lambda file, _, echo, **__: echo(file))
    store_games(OTHER_GAME, GAME)
    file = write_file(FOLDER.shards(GAME) / "abc.npz")
    assert cli("shards show abc --data-dir node").stdout == f"{file}\n"
    assert compiled
