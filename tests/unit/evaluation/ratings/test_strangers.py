"""The strangers are frozen, unrelated to the bundled nets, and measured against them."""

import hashlib

import numpy as np
import pytest

from ringrift_core.evaluation.ratings.strangers import find_bundled_strength, list_strangers
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.players.factory import load_named_checkpoint
from ringrift_core.players.names import EXPERT_V2, NEWEST_EXPERT, OUTSIDER, outsider_net_path


@pytest.mark.parametrize("key", CONFIG_KEYS, ids=str)
def test_the_newest_bundled_net_has_met_the_strangers_of_each_game(key):
    assert find_bundled_strength(str(key)).vs_strangers.strangers == list_strangers(str(key))


@pytest.mark.parametrize(("game", "digest"), [("square8_2p", "7b85ebe720940000"), ("hex8_2p", "4d924305b49fc497")])
def test_the_outsider_never_changes(game, digest):
    assert hashlib.sha256(outsider_net_path(ConfigKey.parse(game)).read_bytes()).hexdigest()[:16] == digest


@pytest.mark.parametrize("game", ["square8_2p", "square19_3p", "hex8_2p", "hex8_4p"])
def test_the_outsider_shares_no_weights_with_the_bundled_net_while_its_ancestor_does(game):
    def read_first_convolution(name):
        weights = load_named_checkpoint(name, ConfigKey.parse(game)).net.state_dict()
        return next(
            tensor for name, tensor in weights.items() if name.startswith("blocks") and tensor.dim() > 1
        ).flatten()

    def correlate(name):
        return abs(np.corrcoef(read_first_convolution(name), read_first_convolution(NEWEST_EXPERT))[0, 1])

    assert correlate(OUTSIDER) < 0.1
    assert correlate(EXPERT_V2) > 0.3
