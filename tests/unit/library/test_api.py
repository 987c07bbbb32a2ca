"""The names of `ringrift`, its players and its nets."""

import subprocess
import sys

import numpy as np
import pytest
import torch

import ringrift
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.baselines import to_evaluator_input


def test_every_public_name_is_documented():
    assert all(getattr(ringrift, name).__doc__ for name in ringrift.__all__)
    assert not hasattr(ringrift, "Gmae")


@pytest.mark.parametrize(
    ("imports", "file", "use"),
    [
        # Loading the names takes seconds. Two cases that do it cover both orders and both kinds of module.
        ("config, ringrift", "config.py", "pass"),
        ("ringrift, config", "config/__init__.py", "pass"),
        ("config, p2p.client", "config/__init__.py", "ringrift.Cluster, ringrift.load_samples"),
        ("p2p.client, config", "config.py", "ringrift.Cluster, ringrift.load_samples"),
    ],
)
def test_a_program_keeps_its_own_config_module(tmp_path, imports, file, use):
    (tmp_path / file).parent.mkdir(exist_ok=True)
    (tmp_path / file).write_text("version = 7")
    script = f"import {imports}, ringrift; {use}\nimport config; assert config.version == 7"
    subprocess.run([sys.executable, "-c", script], cwd=tmp_path, check=True)


def test_a_saved_net_predicts_what_the_search_sees(tmp_path):
    net, game = ringrift.load_net("expert", "hex8_3p"), ringrift.Game.start("hex8_3p")
    player = ringrift.load_player("random", "hex8_3p")
    while game.turn < 8:
        game.decide(ringrift.choose_action(player, game))
    assert game.player == 2
    ringrift.save_net(net, tmp_path / "net.pth")
    prediction = ringrift.evaluate(ringrift.load_net(tmp_path / "net.pth"), game)
    expected = NetEvaluator(net).evaluate(to_evaluator_input(ringrift.GameBatch.of(game), np.array([0])))
    assert prediction.win == pytest.approx(expected.values[0], abs=1e-3)
    assert max(prediction.policy, key=prediction.policy.get) == game.legal_decisions()[expected.logits.argmax()]
    for other in ("hex8_2p", "square8_3p"):
        with pytest.raises(ringrift.RulesError, match="another game"):
            ringrift.evaluate(net, ringrift.Game.start(other))


def test_a_wrapped_net_is_saved_without_its_wrapper(tmp_path):
    net = ringrift.new_net("hex8_2p", "1x16")
    ringrift.save_net(torch.nn.DataParallel(net), tmp_path / "net.pth")
    assert torch.equal(ringrift.load_net(tmp_path / "net.pth").hidden.weight, net.hidden.weight.cpu())
    with pytest.raises(ringrift.RingriftError, match="has 0"):
        ringrift.save_net(torch.nn.Identity(), tmp_path / "net.pth")


def test_a_match_is_reproducible_and_the_last_player_fills_the_seats():
    first, second = (ringrift.play_match(["heuristic", "random"], "Hex8 3p", games=5) for _ in range(2))
    assert first == second
    assert (first.names[1:], len(first.games)) == (("random", "random"), 6)


@pytest.mark.parametrize(("players", "games"), [("random", 2), (["random"], 2), (["random", "random"], 0)])
def test_a_match_needs_two_players_and_a_game(players, games):
    with pytest.raises(ringrift.RulesError, match="a match needs"):
        ringrift.play_match(players, "hex8_2p", games=games)


def test_the_expert_needs_a_game():
    with pytest.raises(ringrift.RulesError, match="its own expert"):
        ringrift.load_net("expert")


def test_a_finished_game_has_no_action_or_evaluation():
    game = ringrift.Game.start("hex8_2p")
    rng = np.random.default_rng(1)
    while not game.over:
        game.decide(rng.choice(game.legal_decisions()))
    for function in (ringrift.choose_action, ringrift.evaluate):
        with pytest.raises(ringrift.RulesError, match="the game is over"):
            function(None, game)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"batch_games": 0}, "at least 1"),
        ({"max_games": 0}, "at least 1"),
        ({}, "several games"),
        ({"game": "hex8_2p"}, "has no games"),
    ],
)
def test_samples_need_valid_limits_and_a_game_that_the_folder_has(tmp_path, options, message):
    (tmp_path / "arrays.npz").touch()
    with pytest.raises(ringrift.RingriftError, match=message):
        list(ringrift.iter_samples(tmp_path, **options))
