"""Which net and game `ringrift promote` means, in a folder and on a remote node."""

from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from managers.promotion.net_importer import model_path_for_digest
from p2p.cli.promotion.target import choose_rollback_game
from ringrift_core.errors import PreconditionError
from tests.support.builders.cluster_state import GAME, KEY, OTHER_GAME, A, B, C
from tests.unit.cli.harness import URL, model_row, write_file

COMMAND = "p2p.cli.promotion.command"
THREE = "square8_3p"
NETS = [model_row(A, game=THREE, role="champion", name="mine"), model_row(B, role="champion", name="expert")]


@pytest.fixture
def locate(cli, node, stub):
    node.train(THREE, nets=NETS)
    promotions = stub(f"{COMMAND}.promote_net", 0)

    def run(options):
        cli(f"promote --model {options}")
        request = promotions[-1].request
        return request.model_path, str(request.config_key)

    return run


def test_a_name_means_a_file_of_the_nodes_folder(cli, locate, tmp_path, compiled):
    mine, named_expert = (str(write_file(NodeFolder(tmp_path).net(net))) for net in (A, B))
    assert locate("champion") == (mine, THREE)
    assert locate(f"champion --game {GAME}") == locate("expert") == (named_expert, GAME)
    assert locate("models") == ("models", GAME), "the promotion reports that this is a folder"
    assert "typo" in cli("promote --model typo", 2).stderr
    assert compiled


def test_a_remote_node_prefers_its_nets_then_its_files(cli, stub, locate, compiled):
    stub("p2p.client.nets.NetClient.node_has_net_file", True)
    assert locate(f"champion --num-players 3 --url {URL}") == (model_path_for_digest(A), THREE)
    assert locate(f"champion --game {GAME} --url {URL}") == (model_path_for_digest(B), GAME)
    assert locate(f"expert --url {URL}") == ("expert", THREE)
    assert locate(f"new.pth --url {URL}") == ("new.pth", THREE)
    write_file(Path("new.pth"))
    assert "using new.pth on the node" in cli(f"promote --model new.pth --url {URL}").stderr
    assert compiled == []


def test_a_file_that_the_remote_node_lacks_is_uploaded(cli, node, locate):
    assert "does not exist, here or in models/" in cli(f"promote --model new.pth --url {URL}", 2).stderr
    write_file(Path("new.pth"), "net")
    node.accept_upload(model_row(C, game="hex8_4p"))
    assert locate(f"new.pth --url {URL}") == ("incoming/1.pth", "hex8_4p")


@pytest.mark.parametrize(
    ("options", "target"),
    [
        ("--to-version V3", (THREE, 3, None)),
        ("--to-version mine --num-players 3", (THREE, None, A)),
        ("--to-version abcdef12 --board-type square8", (THREE, None, "abcdef12")),
        ("--board-type hex8 --num-players 4", ("hex8_4p", None, None)),
        ("--game hex8_4p", ("hex8_4p", None, None)),
    ],
)
def test_a_rollback_is_for_the_trained_game_unless_another_is_named(cli, node, stub, options, target):
    node.train(THREE, nets=NETS)
    rollbacks = stub(f"{COMMAND}.run_rollback_command", 0)
    cli(f"promote --rollback {options}")
    request = rollbacks[0].request
    assert (request.game, request.to_version, request.to_sha256) == target


@pytest.mark.parametrize(("board_type", "players"), [("square8", None), (None, 3)])
def test_a_rollback_never_takes_a_game_that_the_options_exclude(board_type, players):
    with pytest.raises(PreconditionError, match=f"only {GAME} has one"):
        choose_rollback_game([GAME], board_type, players, KEY)


def test_a_rollback_among_several_trained_games_says_which_it_takes(cli, node, stub):
    node.train(THREE, OTHER_GAME, nets=NETS)
    stub(f"{COMMAND}.run_rollback_command", 0)
    assert f"rolling back {GAME}" in cli("promote --rollback").stderr
