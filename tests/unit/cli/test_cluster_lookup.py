"""How commands find the games, nets and schema of a running or stopped cluster."""

import pytest

from managers.machine.node_folder import NodeFolder
from managers.promotion.net_resolver import UnknownNetError
from p2p.cli.cluster_lookup import ClusterLookup
from p2p.cli.target_node import NodeTarget
from p2p.client.node_http import NodeHttp
from p2p.transport.client.errors import NodeNotRunningError
from ringrift_core.errors import InvalidArgumentError, StorageError
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A, B
from tests.support.builders.settings import build_settings
from tests.unit.cli.harness import URL, model_row, write_file


@pytest.fixture
def lookup(node, tmp_path):
    return lambda settings=None: ClusterLookup(NodeTarget(data_dir=tmp_path), settings)


def test_a_stopped_cluster_trains_the_games_of_its_learners_unless_settings_name_others(lookup, stopped_cluster):
    assert lookup().games == (GAME,)
    stopped_cluster.force_promote(A, game=OTHER_GAME)
    assert lookup().games == (OTHER_GAME,)
    assert lookup(build_settings("hex8_4p")).games == ("hex8_4p",)

    stopped_cluster.configure({"seed": 2})
    assert lookup().games == (GAME,)
    assert lookup().games_with_champion == (OTHER_GAME,)


def test_the_local_folder_never_stands_in_for_a_remote_node(node, tmp_path):
    with pytest.raises(NodeNotRunningError):
        ClusterLookup(NodeTarget(NodeHttp(URL), tmp_path)).choose_game(None)


def test_missing_game_options_are_filled_in_from_the_trained_games(lookup, node):
    assert str(lookup().choose_game(None, "square8", 2)) == "square8_2p"
    assert node.requests == []

    node.train("square8_3p", GAME, "square19_4p", "hexagonal_4p")
    choose = lookup().choose_game
    assert str(choose(None)) == GAME
    assert str(choose("hex8_4p")) == "hex8_4p"
    assert str(choose(None, "square8")) == "square8_3p"
    assert str(choose(None, None, 3)) == "square8_3p"
    with pytest.raises(InvalidArgumentError, match="trains square19_4p, hexagonal_4p; choose one"):
        choose(None, None, 4)

    node.train(GAME)
    assert str(lookup().choose_game(None, "square8")) == "square8_2p"


def test_a_net_is_searched_on_the_node_only_if_its_list_is_truncated(lookup, node, monkeypatch):
    node.train(GAME, nets=[model_row(A, version=1), model_row(B, version=1, game=OTHER_GAME)])
    cluster = lookup()
    assert cluster.find_net("v1").sha256 == A
    assert cluster.find_net("v1", OTHER_GAME).sha256 == B
    assert node.requests == ["GET /status", "GET /models"]

    monkeypatch.setattr("p2p.cli.cluster_lookup.MODELS_MAX", 2)
    node.train(GAME, nets=[model_row(B, name="old")])
    assert cluster.find_net("old").sha256 == B


def test_a_stopped_node_offers_only_the_files_that_it_has(lookup, stopped_cluster, tmp_path, monkeypatch):
    monkeypatch.setattr("p2p.cli.cluster_lookup.MODELS_MAX", 1)
    stopped_cluster.force_promote(A)
    with pytest.raises(StorageError, match="start the node"):
        lookup().localize_player("champion", GAME)
    file = write_file(NodeFolder(tmp_path).net(A))
    assert lookup().localize_player("champion:16", GAME) == f"{file}:16"


def test_only_the_clusters_own_nets_are_replaced_by_files(lookup, node, tmp_path):
    node.train(GAME, nets=[model_row(A, name="mine")])
    node.responses[f"POST /models/{A}/fetch"] = {"done": True}
    cluster = lookup()
    for player in ("heuristic:64", str(write_file(tmp_path / "weights"))):
        assert cluster.localize_player(player, GAME) == player
    assert node.requests == []
    for player in ("expert:8", "missing.pth", "level:novice"):
        assert cluster.localize_player(player, GAME) == player
    with pytest.raises(UnknownNetError):
        cluster.localize_player("yours", GAME)

    assert cluster.localize_player("mine", GAME) == str(NodeFolder(tmp_path).net(A))
    assert node.requests[-1] == f"POST /models/{A}/fetch"
