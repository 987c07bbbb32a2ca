"""A net begins on another board or with more players with what it has learned."""

import pytest
import torch
from torch import nn

from ringrift_core.errors import RulesError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules.observation import CELL_FIELDS
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.nn.weight_transfer import adapt_net_to_game
from tests.unit.nn.positions import encoded, random_positions


def noisy_net(key: str) -> Net:
    net = Net(ConfigKey.parse(key), "nano", version=2)
    for weight in net.parameters():
        nn.init.normal_(weight, std=0.05)
    return net


@pytest.mark.parametrize(("small", "large"), [("hex8_2p", "hexagonal_2p"), ("square8_3p", "square19_3p")])
def test_a_net_of_a_small_board_begins_on_the_large_one_with_all_its_weights(small, large):
    net = noisy_net(small)
    larger = adapt_net_to_game(net, ConfigKey.parse(large))
    known = ("block", "policy", "win", "score", "ownership")
    same = {name: it for name, it in net.state_dict().items() if name.startswith(known)}
    assert same
    assert all(torch.equal(it, larger.state_dict()[name]) for name, it in same.items())
    assert NetEvaluator(larger).evaluate(random_positions(large, 4, 60)).logits.std() > 0


@torch.no_grad()
def test_to_a_net_for_two_players_every_other_player_is_the_opponent():
    net = adapt_net_to_game(noisy_net("hex8_2p"), ConfigKey.parse("hex8_4p"))
    inputs = encoded(random_positions("hex8_4p", 5, 60))
    seats = net(inputs, auxiliary=True)
    for own, other in ((seats.win[:, 1], seats.win[:, 3]), (seats.score[:, 1], seats.score[:, 2])):
        assert own.std() > 0
        torch.testing.assert_close(own, other)
    for field in map(CELL_FIELDS.index, ("controller", "marker", "collapsed", "second", "bottom")):
        stones = inputs.cells[:, field]
        assert (stones > 2).any()
        stones.clamp_(max=2)
    torch.testing.assert_close(net(inputs).logits, seats.logits)


def test_a_net_for_two_players_comes_back_from_four_unchanged():
    net = noisy_net("square8_2p")
    back = adapt_net_to_game(adapt_net_to_game(net, ConfigKey.parse("square8_4p")), ConfigKey.parse("square8_2p"))
    inputs = encoded(random_positions("square8_2p", 5, 60))
    torch.testing.assert_close(back(inputs).logits, net(inputs).logits)


def test_a_board_of_another_shape_is_refused():
    with pytest.raises(RulesError, match="a different shape"):
        adapt_net_to_game(noisy_net("hex8_2p"), ConfigKey.parse("square8_2p"))
