"""The players for people who are learning the game."""

import itertools

import numpy as np
import pytest

from ringrift_core.errors import RulesError
from ringrift_core.evaluation.elo_conversion import to_multiplayer_win_rate
from ringrift_core.evaluation.matches.runner import play_match
from ringrift_core.evaluation.openings import random_openings
from ringrift_core.game.batch import RaggedIds
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.nn.weight_transfer import adapt_net_to_game
from ringrift_core.players.baselines import ArgmaxPolicyPlayer
from ringrift_core.players.difficulty_levels import LEVELS
from ringrift_core.players.factory import build_player, load_agent
from ringrift_core.players.ladder import EXPERT_ELOS
from ringrift_core.players.names import expert_net_path
from ringrift_core.players.policy_player import sample_plausible

KEY = ConfigKey.parse("hex8_2p")


def test_each_player_beats_the_one_below():
    names = ["random", "beginner", "casual", "heuristic"]
    for weaker, stronger in itertools.pairwise(names):
        players = [build_player(name, KEY, np.random.default_rng(seat)) for seat, name in enumerate((stronger, weaker))]
        assert play_match(KEY, players, random_openings(KEY, 60, 7)).share(0)[1] > 0.5, (stronger, weaker)


def test_they_have_no_search():
    with pytest.raises(RulesError, match="beginner has no search"):
        build_player("beginner:64", KEY, np.random.default_rng(0))


SMALLER = {"square19_4p": "square8_4p", "hexagonal_4p": "hex8_4p"}  # a few games of four players prove nothing
OPENINGS = {"hex8_3p": 300, "hex8_4p": 300}  # fewer games would leave these results to chance


@pytest.mark.parametrize("game", EXPERT_ELOS)
def test_the_expert_beats_the_heuristic(game):
    own, key = ConfigKey.parse(game), ConfigKey.parse(SMALLER.get(game, game))
    net = adapt_net_to_game(load_checkpoint(expert_net_path(own), own).net, key)
    # in fp32: otherwise the precision is chosen by timing, and the games differ from run to run
    expert = ArgmaxPolicyPlayer("expert", NetEvaluator(net), np.random.default_rng(1))
    others = [build_player("heuristic", key, np.random.default_rng(1)) for _ in range(key.players - 1)]
    openings = random_openings(key, OPENINGS.get(game, 30 if key.board_type in ("hex8", "square8") else 2), 7)
    assert play_match(key, [expert, *others], openings).share(0)[0] > to_multiplayer_win_rate(0.65, key.players)


def test_the_expert_is_found_by_its_name_as_people_type_it():
    assert load_agent("Expert : 0", KEY, device="cpu", deterministic=True).identity.name == "expert:0"


@pytest.mark.parametrize(("game", "digest"), [("hex8_2p", "a7a94dbf2f8d2989"), ("square8_2p", "868615af8ba7e16c")])
def test_levels_keep_the_released_net_when_the_expert_gets_a_stronger_one(game, digest):
    key = ConfigKey.parse(game)
    level, released, expert = (
        load_agent(name, key, device="cpu", deterministic=True).evaluator
        for name in ("level:novice", "Expert-V1", "expert")
    )
    assert level.sha256[:16] == released.sha256[:16] == digest != expert.sha256[:16]


def test_every_game_has_an_expert():
    assert (
        {str(key) for key in CONFIG_KEYS if expert_net_path(key).exists()}
        == set(map(str, CONFIG_KEYS))
        == {*EXPERT_ELOS}
    )


def test_a_level_errs_only_among_the_decisions_that_the_net_finds_plausible():
    draws, priors = 4000, np.array([0.8, 0.2, 0.001], np.float32)
    legal = RaggedIds(np.tile(np.arange(3, dtype=np.uint16), draws), 3 * np.arange(draws + 1))
    for temperature, second in ((0.0, 0.0), (1.0, 0.2), (2.0, 1 / 3), (1000.0, 0.5)):
        chosen = sample_plausible(legal, np.tile(np.log(priors), draws), temperature, np.random.default_rng(1))
        assert chosen.max() <= 1
        assert chosen.mean() == pytest.approx(second, abs=0.03)


def test_a_higher_level_beats_a_lower_one():
    key = ConfigKey.parse("square8_2p")
    players = [build_player(it, key, np.random.default_rng(1)) for it in ("Level : Intermediate", "level:beginner")]
    assert [it.name for it in players] == ["level:intermediate", "level:beginner"]
    assert play_match(key, players, random_openings(key, 30, 7)).share(0)[1] > 0.5


@pytest.mark.parametrize("game", LEVELS)
def test_levels_are_listed_from_the_weakest_to_the_strongest(game):
    elos = [level.elo for level in LEVELS[game]]
    assert elos == sorted(elos)


@pytest.mark.parametrize(
    ("name", "message"), [("level:hard", "choose beginner, novice"), ("level:beginner:8", "fixed strength")]
)
def test_a_wrong_level_is_explained(name, message):
    with pytest.raises(RulesError, match=message):
        build_player(name, KEY, np.random.default_rng(0))
