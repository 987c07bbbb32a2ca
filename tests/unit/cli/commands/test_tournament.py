"""Which players, games and folders `ringrift tournament` chooses."""

from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from ringrift_core.commands.tournament import TournamentArguments
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A
from tests.unit.cli.harness import model_row, write_file

MODULE = "ringrift_core.commands.tournament"


@pytest.fixture
def played(patch_function):
    """The tournaments by their folder. Two games have nets."""
    by_folder = {}
    nets = {GAME: ("hex.pth",), OTHER_GAME: ("square.pth",)}
    patch_function(f"{MODULE}.run_tournament_command", lambda arguments, out, _: by_folder.update({out: arguments}))
    patch_function(f"{MODULE}.format_standings", lambda game, _, as_json: f"standings of {game}")
    patch_function(f"{MODULE}.champion_and_newest_nets", lambda _, game: nets.get(game, ()))
    return by_folder


def test_the_standings_follow_the_games_unless_only_they_are_wanted(cli, played, compiled):
    assert cli("tournament --leaderboard-only").stdout == f"standings of {GAME}\n"
    assert (played, compiled) == ({}, [])

    assert cli("tournament --agents greedy --games 4 --seed 9 --out here").stdout == f"standings of {GAME}\n"
    assert played == {Path("here"): TournamentArguments(GAME, "greedy", 4, 9, baselines=True)}
    assert compiled


def test_a_node_plays_every_game_that_has_nets_and_keeps_the_results(cli, played, tmp_path):
    assert "either --data-dir or --out" in cli("tournament --data-dir . --out here", 2).stderr
    cli("tournament --data-dir .")
    results = NodeFolder(tmp_path).results
    assert played.keys() == {results(GAME), results(OTHER_GAME)}
    assert played[results(GAME)].nets == ("hex.pth",)


def test_named_players_are_resolved_in_the_cluster(cli, node, played, tmp_path):
    node.train(GAME, nets=[model_row(A, name="mine")], cluster_id="abc")
    file = write_file(NodeFolder(tmp_path).net(A))
    cli(f"tournament --data-dir . --game {GAME} --agents mine:8,greedy")
    (arguments,) = played.values()
    assert (arguments.agents, arguments.nets) == ("", (f"{file}:8", "greedy", "hex.pth"))
